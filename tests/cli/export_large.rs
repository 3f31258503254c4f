//! Memory of `export`, `import`, `cp` and the restore of a prefix with a million keys. `SETSTONE_BIN` names an optimized binary.

use std::fs::File;
use std::io::{BufRead as _, BufReader, BufWriter};

use super::*;

const KEYS: u64 = 1_000_000;
const ALLOWED: u64 = 128 << 20;

/// The keys alone are larger than the allowed memory.
fn line(number: u64) -> String {
    format!(r#"{{"key":"/app/{number:0135}","value":"{number:0100}"}}"#)
}

/// Runs a command between two files, and checks its memory.
fn within_memory(member: &Member, arguments: &[&str], input: &Path, output: &Path) {
    let (begin, mut highest) = (Instant::now(), 0);
    let mut process =
        Process::start_with(setstone(arguments).args(["--endpoints", &member.endpoint]), |command| {
            command.stdin(File::open(input).unwrap()).stdout(File::create(output).unwrap())
        });
    let status = retry(Duration::from_mins(30), || {
        highest = harness::usage::peak(process.id()).unwrap_or(0).max(highest);
        process.status().ok_or("the command ends")
    });
    println!("{}: {} MiB, {:.1?}", arguments.join(" "), highest >> 20, begin.elapsed());
    assert!(status.success() && (1..=ALLOWED).contains(&highest), "{}", process.log());
}

#[test]
#[ignore = "weekly large"]
fn a_million_keys_are_exported_and_imported_in_128_mib() {
    let directory = tempfile::tempdir().unwrap();
    let [array, exported, report] = ["array", "exported", "report"].map(|name| directory.path().join(name));
    let mut file = BufWriter::new(File::create(&array).unwrap());
    for number in 0..KEYS {
        // A prime factor shuffles the keys.
        write!(file, "{}{}", if number == 0 { '[' } else { ',' }, line(number * 7_919 % KEYS)).unwrap();
    }
    file.write_all(b"]").and_then(|()| file.flush()).unwrap();
    // First one unsorted array from standard input, then the file that its export has written.
    for source in ["-", exported.to_str().unwrap()] {
        let data = tempfile::tempdir().unwrap();
        let member = Member::start(&["--data-dir", data.path().to_str().unwrap()]);
        within_memory(&member, &["import", source], &array, &report);
        within_memory(&member, &["export", "/app/"], &array, &exported);
        let lines = BufReader::new(File::open(&exported).unwrap()).lines().map(Result::unwrap);
        assert!(lines.eq((0..KEYS).map(line)));
        if source == "-" {
            continue;
        }
        let backup = directory.path().join("backup.db").display().to_string();
        member.must(&format!("snapshot save {backup}"));
        for command in
            [&["cp", "/app/", "/copy/"][..], &["snapshot", "restore", &backup, "--prefix", "/app/"]]
        {
            within_memory(&member, &[command, &["--prune", "--yes"]].concat(), &array, &report);
        }
    }
}
