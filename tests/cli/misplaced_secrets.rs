//! No output quotes a secret that is malformed, or was given in place of its path.

use std::process::{Command, Stdio};

use harness::certificates::{Authority, Wanted};
use harness::command::said;
use harness::mock::{Server, read_request, write_head};
use serde_json::json;

use super::{Member, Process, free_address, run, setstone, until};

const SECRET: &str = "hunter2hunter2";

/// The variables that lead every cloud, and every metadata service, to the mock. The proxy takes all other hosts.
const TO_MOCK: &str = "AWS_ENDPOINT AWS_ENDPOINT_URL_STS AWS_METADATA_ENDPOINT AWS_CONTAINER_CREDENTIALS_FULL_URI \
    GOOGLE_BASE_URL AZURE_STORAGE_ENDPOINT AZURE_AUTHORITY_HOST AZURE_MSI_ENDPOINT HTTP_PROXY HTTPS_PROXY";

/// A working directory with a certificate, and a server that refuses everything.
struct Scene {
    directory: tempfile::TempDir,
    mock: Server,
    leaks: Vec<String>,
}

fn pem() -> String {
    format!("-----BEGIN PRIVATE KEY-----\n{SECRET}\n-----END PRIVATE KEY-----\n")
}

fn account(key: &str) -> String {
    json!({ "type": "service_account", "private_key": key, "private_key_id": "1", "client_email": "a" })
        .to_string()
}

impl Scene {
    fn new() -> Self {
        let mock = Server::start(|mut stream| {
            let _ =
                read_request(&mut stream).and_then(|_| write_head(&mut stream, "400 Bad Request", &[], 0));
        });
        let scene = Self { directory: tempfile::tempdir().unwrap(), mock, leaks: Vec::new() };
        let (certificate, key) = Authority::new("ca").sign(&Wanted::default());
        scene.write("cert", &certificate);
        scene.write("key", &key);
        scene.write("encrypted", "age-encryption.org/v1\n--- \n");
        // A key whose line breaks were escaped once too often.
        scene.write("broken", &format!("{}\n\0", pem().replace('\n', "\\n")));
        scene
    }

    fn write(&self, name: &str, content: &str) {
        std::fs::write(self.directory.path().join(name), content).unwrap();
    }

    /// Returns the command of a line in which `%` stands for `value`. A word that begins in upper case is a variable.
    fn command(&self, line: &str, value: &str) -> Command {
        let (mut command, mock) = (setstone(&[]), self.mock.address.to_string());
        command.current_dir(&self.directory).env_clear();
        command.envs(TO_MOCK.split(' ').map(|name| (name, format!("http://{mock}"))));
        command
            .envs(["GCE_METADATA_HOST", "GCE_METADATA_IP", "SETSTONE_ENDPOINTS"].map(|name| (name, &mock)));
        command.envs(["AWS", "GOOGLE", "AZURE"].map(|cloud| (format!("{cloud}_ALLOW_HTTP"), "true")));
        command.envs([
            ("SETSTONE_TIMEOUT", "50ms"),
            ("SETSTONE_LOG", "debug"),
            ("SETSTONE_EXIT_WITH_STDIN", "true"),
        ]);
        command.envs([("SSL_CERT_FILE", "cert"), ("AZURE_STORAGE_ACCOUNT_NAME", "a")]);
        for word in line.split_whitespace() {
            let text = word.replace('%', value).replace("MOCK", &mock);
            match text.split_once('=').filter(|_| word.starts_with(char::is_uppercase)) {
                Some((name, value)) => command.env(name, value),
                None => command.arg(text),
            };
        }
        command
    }

    /// Runs a line until it ends, or its member is ready or retries its seed. Returns its output.
    fn check(&mut self, line: &str, value: &str) -> String {
        let mut process =
            Process::start_with(&mut self.command(line, value), |command| command.stdin(Stdio::piped()));
        let goes_on = |log: &str| log.contains("ready to serve") || log.contains("trying again");
        until(line, || (process.status().is_some() || goes_on(&process.log())).then_some(()));
        let said = process.stdout() + &process.log();
        let as_list = format!("{:?}", SECRET.as_bytes());
        if [SECRET, as_list.trim_matches(['[', ']']), "panicked"].iter().any(|text| said.contains(text)) {
            self.leaks.push(format!("{line} with {value:?}: {said:.300}"));
        }
        said
    }

    /// Gives a line secrets in place of a path, and a malformed file.
    fn check_path(&mut self, line: &str) {
        let said = self.check(line, SECRET);
        if !said.contains("not shown") {
            self.leaks.push(format!("{line} fails for another reason: {said:.300}"));
        }
        self.check(line, &pem());
        self.check(line, "broken");
    }

    fn finish(self) {
        assert!(self.leaks.is_empty(), "{}", self.leaks.join("\n"));
    }
}

/// Returns the flags of a command that take a file, so that a new one is tested too.
fn file_flags(command: &str) -> Vec<String> {
    let help = said(&run(&mut setstone(&[command, "--help"])));
    let flags = help.lines().filter_map(|line| line.trim().strip_prefix("--")?.split_once(" <FILE>"));
    let flags: Vec<_> = flags.map(|(flag, _)| flag.to_owned()).collect();
    assert!(flags.len() >= 4, "{help}");
    flags
}

fn variable(prefix: &str, flag: &str) -> String {
    format!("{prefix}_{}", flag.to_uppercase().replace('-', "_"))
}

/// Returns the flags of `needed` other than `flag`, with sound files.
fn others(needed: &str, flag: &str) -> String {
    let file = |other: &str| format!(" --{other}={}", if other.contains("key") { "key" } else { "cert" });
    needed.split(' ').filter(|other| *other != flag).map(file).collect()
}

/// Returns the lines of `serve` and `etcd` on free ports.
fn members(scheme: &str) -> [String; 2] {
    let (client, peer) = (free_address(), free_address());
    [
        format!("serve --memory --listen-client={client} --listen-admin=none --peers={peer} --ordinal=0"),
        format!(
            "etcd --memory --log-level=debug --listen-client-urls={scheme}://{client} --listen-peer-urls={scheme}://{peer} \
             --advertise-client-urls={scheme}://{client} --initial-advertise-peer-urls={scheme}://{peer}"
        ),
    ]
}

#[test]
fn the_files_of_a_member() {
    const NEEDED: &str = "cert-file key-file trusted-ca-file peer-cert-file peer-key-file peer-trusted-ca-file \
        peer-client-cert-file peer-client-key-file";
    let (mut scene, [serve, etcd]) = (Scene::new(), members("https"));
    for flag in file_flags("serve") {
        let mut others = others(NEEDED, &flag);
        if ["backup-key-file", "seed-key-file"].contains(&&*flag) {
            others.push_str(" --seed=encrypted");
        }
        scene.check_path(&format!("{serve} {others} --{flag} %"));
        scene.check(&format!("{serve} {others} {}=%", variable("SETSTONE", &flag)), &pem());
        scene.write("toml", &format!("{flag} = {:?}", pem()));
        scene.check(&format!("{serve} {others} --config=toml"), "");
        let flag = flag.replace("config", "config-file");
        scene.check_path(&format!("{etcd} {others} {}=%", variable("ETCD", &flag)));
    }
    scene.finish();
}

#[test]
fn the_tokens_and_passwords_of_a_member() {
    let (mut scene, [serve, etcd]) = (Scene::new(), members("http"));
    for member in [&serve, &etcd] {
        for key in ["priv-key", "pub-key"] {
            scene.check_path(&format!("{member} --auth-token=jwt,sign-method=RS256,{key}=%"));
        }
        for token in [
            "%",
            "simple,%",
            "jwt,priv-key=%",
            "jwt,priv-key=a,%",
            "jwt,%=",
            "jwt,sign-method=HS256;priv-key=%",
        ] {
            scene.check(&format!("{member} --auth-token={token}"), SECRET);
        }
    }
    scene.check(&format!("{etcd} --discovery-token=%"), SECRET);
    let unused = "--discovery-user=a:% --discovery-password=% --discovery-key=% --client-key-file=% ETCD_ROOT_PASSWORD=%";
    assert!(scene.check(&format!("{etcd} {unused}"), SECRET).contains("has no effect"));
    scene.write("yaml", &format!("discovery-password: {SECRET}\nname: [a"));
    assert!(scene.check("etcd --config-file=yaml", "").contains("line 2"));
    scene.finish();
}

#[test]
fn the_files_and_passwords_of_client_commands() {
    let mut scene = Scene::new();
    for flag in file_flags("get") {
        let user = if flag == "password-file" { "--user=a:b" } else { "" };
        let get = format!("get k {user} {}", others("cert key", &flag));
        scene.check_path(&format!("{get} --{flag} %"));
        for prefix in ["SETSTONE", "ETCDCTL"] {
            scene.check(&format!("etcdctl {get} {}=%", variable(prefix, &flag)), &pem());
            scene.check(&format!("get --help {}=%", variable(prefix, &flag)), SECRET);
        }
    }
    scene.check_path("snapshot status encrypted --backup-key-file %");
    scene.check_path("snapshot save backup --encrypt SETSTONE_BACKUP_KEY_FILE=%");
    for (command, rest, side) in [("migrate", "--from=MOCK", "from"), ("make-mirror", "MOCK", "dest")] {
        for flag in file_flags(command).iter().filter(|flag| flag.starts_with(side)) {
            let others = others(&format!("{side}-cert {side}-key"), flag);
            scene.check_path(&format!("{command} {rest} {others} --{flag} %"));
            scene.check(&format!("{command} --help {}=%", variable("SETSTONE", flag)), SECRET);
        }
        scene.check(&format!("{command} {rest} --{side}-user=:%"), SECRET);
        scene.check(&format!("{command} {rest} --{side}-user=a --{side}-password --%"), SECRET);
    }
    scene.check_path("get k --endpoints=https://MOCK SSL_CERT_FILE=%");
    for line in [
        "get k --user=a:%",
        "get k --user=:%",
        "get k --password=%",
        "get k --user=a --password --%",
        "get k --auth-jwt-token=%",
        "get k --auth-jwt-token=%\x7f",
        "get --key=-----BEGIN private key----- %",
        "user add a:%",
        "user add a --new-user-password --%",
        "get --help ETCDCTL_USER=a:% ETCDCTL_PASSWORD=% ETCDCTL_AUTH_JWT_TOKEN=%",
        "migrate --help SETSTONE_USER=a:% SETSTONE_PASSWORD=% SETSTONE_FROM_USER=a:% SETSTONE_FROM_PASSWORD=%",
    ] {
        scene.check(line, SECRET);
    }
    scene.finish();
}

#[test]
fn a_private_key_as_a_stray_argument() {
    let (mut scene, [serve, etcd]) = (Scene::new(), members("http"));
    let key = format!("AGE-SECRET-KEY-1{SECRET}");
    for secret in [format!("# public key: age1a\n{key}\n"), key, pem()] {
        for line in [
            "%",
            "help %",
            "etcdctl -- %",
            "get a b -- %",
            "get k --prefix=%",
            "get k --timeout=%",
            "get k --endpoints=%:no-port",
            "check -- %",
            "import -- %",
            "snapshot status -- %",
            "snapshot list folder %",
            "snapshot export folder file --at=%",
            &format!("{serve} %"),
            &format!("{serve} --quota-backend-bytes=%"),
            &format!("{serve} --seed=%"),
            &format!("{serve} --backup-to=%"),
            &format!("{etcd} %"),
            &format!("{etcd} --heartbeat-interval %"),
        ] {
            scene.check(line, &secret);
        }
    }
    scene.finish();
}

#[test]
fn the_credentials_of_clouds() {
    let mut scene = Scene::new();
    let malformed =
        [pem(), account(&pem()), account(&pem().replace('\n', "\\n")), json!(account(&pem())).to_string()];
    for (scheme, variables) in [
        ("s3", "AWS_WEB_IDENTITY_TOKEN_FILE=% AWS_ROLE_ARN=a"),
        ("s3", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=%"),
        ("s3", "AWS_SECRET_ACCESS_KEY=% AWS_ACCESS_KEY_ID=a"),
        ("s3", "AWS_SESSION_TOKEN=% AWS_SECRET_ACCESS_KEY=a AWS_ACCESS_KEY_ID=a"),
        ("s3", "AWS_SSE_CUSTOMER_KEY_BASE64=% AWS_SERVER_SIDE_ENCRYPTION=sse-c"),
        ("gs", "GOOGLE_APPLICATION_CREDENTIALS=%"),
        ("gs", "GOOGLE_SERVICE_ACCOUNT=%"),
        ("gs", "GOOGLE_SERVICE_ACCOUNT_PATH=%"),
        ("gs", "GOOGLE_SERVICE_ACCOUNT_KEY=%"),
        ("gs", "GOOGLE_BEARER_TOKEN=%"),
        ("az", "AZURE_FEDERATED_TOKEN_FILE=% AZURE_CLIENT_ID=a AZURE_TENANT_ID=a"),
        ("az", "AZURE_CLIENT_SECRET=% AZURE_CLIENT_ID=a AZURE_TENANT_ID=a"),
        ("az", "AZURE_STORAGE_ACCOUNT_KEY=%"),
        ("az", "AZURE_STORAGE_TOKEN=%"),
        ("az", "AZURE_STORAGE_SAS_TOKEN=sig=%"),
        ("az", "AZURE_STORAGE_ENCRYPTION_KEY=%"),
    ] {
        let line = format!("snapshot status {scheme}://b/x {variables}");
        assert!(scene.check(&line, SECRET).contains("://b/x"), "{line}");
        for secret in malformed.iter().take(if scheme == "gs" { 4 } else { 1 }) {
            scene.check(&line, secret);
            scene.write("file", secret);
            scene.check(&line, "file");
        }
    }
    scene.finish();
}

#[test]
fn the_credentials_in_urls() {
    let (mut scene, [serve, etcd]) = (Scene::new(), members("http"));
    for url in
        ["http://a:%@MOCK", "http://MOCK/x?sv=1&sig=%", "http://MOCK/a b?X-Amz-Signature=%", "az://b/x?sig=%"]
    {
        for line in [
            "snapshot status %",
            "snapshot status s3://b/x AWS_SKIP_SIGNATURE=1 AWS_ENDPOINT=%",
            "snapshot status http://MOCK/x HTTP_PROXY=%",
            "get k --endpoints=%",
            "migrate --help SETSTONE_FROM=%",
            &format!("{serve} --seed=%"),
            &format!("{etcd} --backup-to=%"),
        ] {
            // A proxy must be the mock.
            if url.contains("MOCK") || !line.contains("PROXY") {
                scene.check(line, &url.replace('%', SECRET));
            }
        }
    }
    for line in [
        "snapshot status http://%@MOCK/x",
        "snapshot status gs://b/x GOOGLE_SKIP_SIGNATURE=1 GOOGLE_BASE_URL=http://a:%@MOCK",
        "snapshot status az://b/x AZURE_SKIP_SIGNATURE=1 AZURE_STORAGE_ENDPOINT=http://MOCK?sig=%",
        "snapshot status az://b/x AZURE_STORAGE_ENDPOINT=AccountName=a;AccountKey=%",
        "migrate --from=http://a:%@MOCK",
        "make-mirror http://a:%@MOCK",
    ] {
        scene.check(line, SECRET);
    }
    scene.finish();
}

#[test]
fn the_log_and_the_admin_port_of_a_member_whose_backups_fail() {
    let scene = Scene::new();
    let line = "serve --data-dir d --backup-to=gs://b/x GOOGLE_APPLICATION_CREDENTIALS=%";
    let member = Member::from(harness::Member::spawn(&mut scene.command(line, &account(&pem()))));
    let page = |path| member.process.http(path).body;
    let pages_with = |problem| {
        until(problem, || page("/status").contains(problem).then_some(()));
        ["/status", "/pods", "/events", "/metrics"].map(page).concat()
    };
    let waiting = pages_with("needs_operator");
    harness::command::succeeds(&mut scene.command("bootstrap --yes --data-dir d", ""));
    for said in [waiting, pages_with("backups_fail"), member.stop()] {
        assert!(
            said.contains("GOOGLE_APPLICATION_CREDENTIALS=<not shown") && !said.contains(SECRET),
            "{said}"
        );
    }
}

#[test]
fn a_password_after_a_name_is_hidden_and_ordinary_mistakes_are_named() {
    let mut scene = Scene::new();
    for (line, expected) in [
        ("user add ann %", "not shown"),
        ("user passwd ann %", "not shown"),
        ("get k --user root -w r", "possible values"),
        (
            "snapshot status gs://bucket/x GOOGLE_APPLICATION_CREDENTIALS=/unmounted/key.json",
            "/unmounted/key.json",
        ),
    ] {
        let said = scene.check(line, SECRET);
        assert!(said.contains(expected), "{line}: {said}");
    }
    scene.finish();
}
