//! `ls`, `export` and `import` on a real etcd.

use harness::command::{assert_fails, command, etcd_directory, run_with_input, stdout, succeeds};

use crate::etcd::Etcd;
use crate::support::measured_binary;

#[tokio::test]
#[ignore = "slow: needs etcd"]
async fn keys_are_imported_listed_and_exported_on_etcd() {
    let etcd = Etcd::start_with(&etcd_directory(), &["--max-txn-ops=20", "--max-request-bytes=50000"]).await;
    let endpoints = format!("--endpoints={}", etcd.address);
    let ours = |words: &[&str]| command(measured_binary(), &[words, &[endpoints.as_str()]].concat());
    let line =
        |n: usize| format!("{{\"key\":\"p/{}/{n:03}\",\"value\":\"{}\"}}\n", n / 100, "v".repeat(n * 20));
    let text = (0..300).map(line).collect::<String>() + "{\"key_hex\":\"702fff\",\"value_hex\":\"00ff\"}\n";

    let done = run_with_input(&mut ours(&["import", "-"]), &text);
    assert!(stdout(&done).starts_with("Imported 301 of 301 keys: 301 missing\n"), "{done:?}");
    assert!(succeeds(&mut ours(&["export", "p/"])).lines().eq(text.lines()));
    assert_eq!(succeeds(&mut ours(&["ls", "p/"])).trim_end(), "p/0/\np/1/\np/2/\np/\\xff");

    let theirs = succeeds(&mut command(
        etcd_directory().join("etcdctl"),
        &[&endpoints, "get", "p/0/001", "-w", "json"],
    ));
    assert_fails(&run_with_input(&mut ours(&["import", "-"]), theirs), 1, "use `setstone export PREFIX`");
}
