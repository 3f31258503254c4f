//! These tests only create clients, which makes no request.

use super::*;

const KEYS: [(&str, &str); 2] = [("AWS_ACCESS_KEY_ID", "x"), ("AWS_SECRET_ACCESS_KEY", "y")];
const ACCOUNT: (&str, &str) = ("AZURE_STORAGE_ACCOUNT_NAME", "x");

fn make(cloud: Cloud, pairs: &[(&str, &str)]) -> Result<(), String> {
    let variables = pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    client(cloud, &variables, "bucket").map(drop)
}

/// Without credentials there is no client, so nothing asks a metadata service for them.
#[test]
fn missing_credentials_are_told_before_any_request() {
    for (cloud, named, variable) in [
        (Cloud::Amazon, "AWS_ACCESS_KEY_ID", ("AWS_REGION", "eu-west-1")),
        (Cloud::Google, "GOOGLE_APPLICATION_CREDENTIALS", KEYS[0]),
        (Cloud::Azure, "AZURE_STORAGE_ACCOUNT_KEY", ACCOUNT),
    ] {
        let error = make(cloud, &[variable]).unwrap_err();
        assert!(error.contains("there are no credentials") && error.contains(named), "{error}");
    }
}

#[test]
fn the_usual_variables_are_enough() {
    make(Cloud::Amazon, &[KEYS[0], KEYS[1], ("AWS_UNKNOWN", "z")]).unwrap();
    make(Cloud::Amazon, &[("AWS_WEB_IDENTITY_TOKEN_FILE", "/token"), ("AWS_ROLE_ARN", "arn:x")]).unwrap();
    make(Cloud::Google, &[("GOOGLE_BEARER_TOKEN", "x")]).unwrap();
    make(Cloud::Azure, &[ACCOUNT, ("AZURE_STORAGE_ACCOUNT_KEY", "eA==")]).unwrap();
}

#[test]
#[ignore = "slow"]
fn every_spelling_of_a_switch_is_read() {
    let plain = ("AWS_ENDPOINT", "http://127.0.0.1:9");
    for (cloud, name, others, while_off) in [
        (Cloud::Amazon, "AWS_SKIP_SIGNATURE", &[][..], "there are no credentials"),
        (Cloud::Amazon, "AWS_ALLOW_HTTP", &[KEYS[0], KEYS[1], plain], "set AWS_ALLOW_HTTP=true"),
        (Cloud::Google, "GOOGLE_SKIP_SIGNATURE", &[], "there are no credentials"),
        (Cloud::Azure, "AZURE_SKIP_SIGNATURE", &[ACCOUNT], "there are no credentials"),
        (Cloud::Azure, "AZURE_STORAGE_USE_EMULATOR", &[ACCOUNT], "there are no credentials"),
    ] {
        let with = |value| make(cloud, &[others, &[(name, value)]].concat());
        for on in ["1", "true", "True", "ON", "yes", "y"] {
            assert_eq!(with(on), Ok(()), "{name}={on}");
        }
        for off in ["0", "false", "FALSE", "off", "No", "n"] {
            assert!(with(off).is_err_and(|said| said.contains(while_off)), "{name}={off}");
        }
        assert_eq!(with("maybe"), Err(format!("{name} is \"maybe\"; use true or false")));
    }
}

#[test]
fn the_bucket_gets_into_the_host_name_once() {
    for (endpoint, expected) in [
        ("https://s3.example", "https://backups.s3.example"),
        ("http://s3.example:9000/", "http://backups.s3.example:9000"),
        ("https://backups-eu.example/s3", "https://backups.backups-eu.example/s3"),
        // These have the bucket already.
        ("https://backups.s3.example/", "https://backups.s3.example"),
        ("https://backups", "https://backups"),
        ("http://127.0.0.1:9000/backups", "http://127.0.0.1:9000/backups"),
    ] {
        assert_eq!(with_bucket(endpoint.parse().unwrap(), "backups").as_deref(), Ok(expected));
    }
    for address in ["http://127.0.0.1:9000", "http://[::1]:9000"] {
        assert!(
            with_bucket(address.parse().unwrap(), "backups").is_err_and(|said| said.contains("host name"))
        );
    }
}

#[test]
fn the_client_has_the_bucket_in_its_host_name() {
    for name in ["AWS_ENDPOINT", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"] {
        let pairs =
            [KEYS[0], KEYS[1], (name, "https://s3.example"), ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "1")];
        let variables = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
        let made = format!("{:?}", client(Cloud::Amazon, &variables, "backups").unwrap());
        assert!(made.contains("bucket_endpoint: \"https://backups.s3.example\""), "{name}");
    }
}

/// `object_store` would panic at the first request.
#[test]
fn what_makes_no_request_is_refused() {
    for wrong in [
        ("AWS_ENDPOINT", "minio:9000"),
        ("AWS_ENDPOINT", "https://a b"),
        ("AWS_ENDPOINT", "https://a\n"),
        ("AWS_ACCESS_KEY_ID", "x\n"),
        ("AWS_REGION", "eu-west-1\n"),
    ] {
        let said = make(Cloud::Amazon, &[KEYS[0], KEYS[1], wrong]).unwrap_err();
        assert!(said.contains(wrong.0), "{said}");
    }
    assert!(client(Cloud::Amazon, &Vec::new(), "a b").is_err_and(|said| said.contains("name of a bucket")));
}

#[test]
fn a_file_with_credentials_has_a_limit() {
    let file = tempfile::NamedTempFile::new().unwrap();
    file.as_file().set_len(limits::BACKUP_CREDENTIALS_BYTES + 1).unwrap();
    for (cloud, variable) in [
        (Cloud::Amazon, "AWS_WEB_IDENTITY_TOKEN_FILE"),
        (Cloud::Amazon, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
        (Cloud::Google, "GOOGLE_SERVICE_ACCOUNT"),
        (Cloud::Google, "GOOGLE_APPLICATION_CREDENTIALS"),
        (Cloud::Azure, "AZURE_FEDERATED_TOKEN_FILE"),
    ] {
        let error = make(cloud, &[(variable, file.path().to_str().unwrap())]).unwrap_err();
        assert!(error.contains("more than the limit of 1048576 bytes"), "{variable}: {error}");
    }
}
