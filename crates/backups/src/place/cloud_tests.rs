use super::*;
use crate::place::Spool;
use crate::place::mock::{Mock, Request, error};
use crate::place::tests::{
    OnDisk, backup, bytes, content, gzip, holds_folders, place, save, whole, with_variables,
};

const OBJECT: &str = "s3://backups/daily/a";
/// Two parts.
const LARGE: usize = limits::BACKUP_PART_BYTES + 5;
/// 32 bytes in Base64.
const KEY: &str = "MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5MDE=";

fn small() -> Bytes {
    Bytes::from_static(b"small")
}

/// Returns a fault that answers the first `count` requests with this status.
fn first(mut count: usize, status: u16) -> impl FnMut(&Request) -> Option<(u16, String)> {
    move |_| {
        count = count.checked_sub(1)?;
        Some(error(status, "Refused", "Not now"))
    }
}

#[test]
fn a_location_is_a_bucket_and_a_key() {
    let at = Location::new("s3", "bucket/daily/a.snapshot").unwrap();
    assert_eq!((at.bucket.as_str(), at.key.as_str()), ("bucket", "daily/a.snapshot"));
    assert_eq!(Location::new("gs", "bucket/daily/").unwrap().join("b").to_string(), "gs://bucket/daily/b");
    assert_eq!(Location::new("az", "bucket").unwrap().join("b").to_string(), "az://bucket/b");
    assert!(Location::new("s3", "").is_err());
    assert!(Location::new("s3", "/a").is_err());
    assert!(Location::new("s3", "bucket/a//b").is_err());
    for folder in ["bucket", "bucket/daily/"] {
        assert!(Location::new("s3", folder).unwrap().object(&place("s3://bucket")).is_err(), "{folder}");
        assert!(Location::new("s3", &format!("{folder}#object")).is_err(), "{folder}");
    }
}

#[tokio::test]
async fn an_object_appears_when_its_last_part_has_come() {
    let mock = Mock::start().await;
    let (places, all) = (mock.places(&[]), vec![7; LARGE]);
    let mut broken = places.create(&place(OBJECT), 0).await.unwrap();
    broken.write(&all).await.unwrap();
    broken.abort().await;
    assert!(mock.state.lock().uploads.is_empty());
    let mut upload = places.create(&place(OBJECT), 0).await.unwrap();
    upload.write(&all).await.unwrap();
    let missing = content(&places, &place(OBJECT)).await.unwrap_err();
    assert_eq!(missing.remedy, Remedy::Change);
    assert_eq!(missing.to_string(), format!("{OBJECT}: there is no such bucket or object (No such key)"));
    upload.finish().await.unwrap();
    assert!(content(&places, &place(OBJECT)).await.unwrap() == all);
}

#[test]
fn a_large_backup_has_larger_parts_not_more() {
    assert_eq!(part_bytes(0), limits::BACKUP_PART_BYTES);
    assert!((1_u64 << 40).div_ceil(part_bytes(1 << 40) as u64) <= BACKUP_PARTS + 1);
}

/// The server has neither `HEAD` nor `DeleteObjects`, and short pages.
#[tokio::test]
async fn a_bucket_holds_folders() {
    let mock = Mock::start().await;
    // A console marks a folder with an empty object.
    mock.insert("daily/", b"");
    mock.insert("daily-too/x", b"");
    holds_folders(&mock.places(&[]), &place("s3://backups/daily")).await;
    let requests = mock.requests();
    assert!(requests.iter().any(|it| it.query.get("start-after").is_some_and(|it| it == "daily/a/b/2")));
    for folder in ["s3://backups", "s3://backups/daily/"] {
        assert_eq!(mock.places(&[]).is_folder(&place(folder)).await, Ok(true));
    }
    assert!(mock.requests().is_empty());
    assert_eq!(
        mock.places(&[]).contents(&place("s3://backups")).await.unwrap().folders,
        ["daily", "daily-too"]
    );
}

/// The XML protocol of Google has the same requests.
#[tokio::test]
async fn a_bucket_of_google_holds_folders() {
    let mock = Mock::start().await;
    let places = with_variables(&[
        ("GOOGLE_BASE_URL", &mock.url),
        ("GOOGLE_ALLOW_HTTP", "on"),
        ("GOOGLE_SKIP_SIGNATURE", "1"),
    ]);
    holds_folders(&places, &place("gs://backups/daily")).await;
}

#[tokio::test]
async fn small_objects_take_one_request_each_on_one_connection_with_one_token() {
    let (mock, issuer, disk) = (Mock::start().await, Mock::start().await, OnDisk::new());
    let token =
        r#"{"AccessKeyId":"POD","SecretAccessKey":"s","Token":"t","Expiration":"2999-01-01T00:00:00Z"}"#;
    issuer.insert("token", token.as_bytes());
    let places = with_variables(&[
        ("AWS_ENDPOINT", &mock.url),
        ("AWS_ALLOW_HTTP", "yes"),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &format!("{}/backups/token", issuer.url)),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", &disk.write("token", b"t").to_string()),
    ]);
    for number in 0..20 {
        places.clone().put(&place(&format!("{OBJECT}/{number}")), small()).await.unwrap();
    }
    let requests = mock.requests();
    assert!(requests.iter().all(|request| request.method == "PUT" && request.query.is_empty()));
    assert_eq!((requests.len(), issuer.requests().len()), (20, 1));
    // A request may begin before the connection of the last one is back in the pool.
    assert!(mock.state.lock().connections <= 2);
    // A revoked token is not used again.
    mock.fail(first(1, 403));
    assert_eq!(places.put(&place(OBJECT), small()).await.unwrap_err().remedy, Remedy::Change);
    places.put(&place(OBJECT), small()).await.unwrap();
    assert_eq!(issuer.requests().len(), 1);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_folder_that_cannot_be_listed_is_not_empty() {
    let mock = Mock::start().await;
    let places = mock.places(&[]);
    let fails = async |folder: &str, said: &str| {
        let folder = place(folder);
        for error in [
            places.contents(&folder).await.unwrap_err(),
            places.contents(&folder).await.unwrap_err(),
            places.list_after(&folder, "a").await.unwrap_err(),
            places.remove_folder(&folder).await.unwrap_err(),
        ] {
            assert!(error.reason.contains(said), "{error}");
        }
    };
    fails("s3://missing/daily", "there is no such bucket").await;
    for (status, body, said) in [
        (403, "<Error><Code>AccessDenied</Code></Error>", "the credentials do not permit this"),
        (200, "<!doctype html><html><body>Sign in</body></html>", "a web page"),
        (200, "", "a web page or a text"),
        (200, "<ListAllMyBucketsResult><Buckets/></ListAllMyBucketsResult>", "listed its buckets"),
        (200, "<Error><Code>InternalError</Code></Error>", "an error instead of a list"),
        (200, "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>", "only a part"),
    ] {
        mock.fail(move |_| Some((status, body.to_owned())));
        fails("s3://backups/daily", said).await;
    }
    for name in 0..5 {
        mock.insert(&format!("daily/b{name}"), b"");
    }
    mock.fail(|request| request.query.contains_key("continuation-token").then(|| error(400, "Late", "Late")));
    fails("s3://backups/daily", "Late").await;
}

#[tokio::test]
async fn a_refused_name_is_a_folder_only_if_it_has_content() {
    let mock = Mock::start().await;
    let (places, folder) = (mock.places(&[]), place("s3://backups/daily"));
    mock.fail(|request| request.query.is_empty().then(|| error(403, "AccessDenied", "No")));
    assert!(places.is_folder(&folder).await.unwrap_err().reason.contains("end its name with /"));
    mock.insert("daily/a", b"");
    assert_eq!(places.is_folder(&folder).await, Ok(true));
    mock.fail(first(1, 400));
    assert!(places.is_folder(&folder).await.is_err());
}

#[tokio::test]
async fn an_empty_object_is_a_folder_only_if_objects_lie_below_it() {
    let mock = Mock::start().await;
    let (places, folder) = (mock.places(&[]), place("s3://backups/daily"));
    mock.insert("daily", b"");
    assert_eq!(places.is_folder(&folder).await, Ok(false));
    mock.insert("daily/a", b"");
    assert_eq!(places.is_folder(&folder).await, Ok(true));
    mock.fail(|request| (!request.query.is_empty()).then(|| error(403, "AccessDenied", "No")));
    assert!(places.is_folder(&folder).await.is_err(), "a failed list is no empty one");
    mock.insert("daily", b"a backup");
    assert_eq!(places.is_folder(&folder).await, Ok(false), "a file needs no right to list");
}

#[tokio::test]
async fn the_folder_of_a_member_is_one_whatever_has_its_name() {
    let mock = Mock::start().await;
    let places = mock.places(&[]).with_own_folder(Some(place("s3://backups/daily/").with_encryption(true)));
    let (own, other) = (place("s3://backups/daily"), place("s3://backups/dayly"));
    for content in [&b"a backup"[..], b""] {
        mock.insert("daily", content);
        assert_eq!(places.is_folder(&own).await, Ok(true));
    }
    mock.fail(|request| request.query.is_empty().then(|| error(403, "AccessDenied", "No")));
    assert_eq!(places.is_folder(&own).await, Ok(true));
    assert!(places.is_folder(&other).await.is_err());
}

/// Returns the file that a manual backup becomes.
async fn file_for(mock: &Mock, name: &str) -> Result<String, PlaceError> {
    Ok(mock.places(&[]).file_for(&place(name), 1_769_839_200_250).await?.to_string())
}

#[tokio::test]
async fn a_save_to_a_folder_gets_a_dated_name() {
    let mock = Mock::start().await;
    for key in ["full/a", "deep/a/b", "marked/a", "marked"] {
        mock.insert(key, b"");
    }
    mock.insert("file", b"a backup");
    for (name, file) in [
        ("", "manual-20260131T060000.250Z.db"),
        ("new/", "new/manual-20260131T060000.250Z.db"),
        ("full", "full/manual-20260131T060000.250Z.db"),
        ("deep", "deep/manual-20260131T060000.250Z.db"),
        ("marked", "marked/manual-20260131T060000.250Z.db"),
        ("file/", "file/manual-20260131T060000.250Z.db"),
        ("new", "new"),
        ("ful", "ful"),
        ("file", "file"),
    ] {
        assert_eq!(
            file_for(&mock, &format!("s3://backups/{name}")).await,
            Ok(format!("s3://backups/{file}"))
        );
    }
    mock.fail(|_| Some(error(403, "AccessDenied", "No")));
    assert_eq!(file_for(&mock, "s3://backups/new").await.unwrap(), "s3://backups/new", "it only writes");
}

#[tokio::test]
async fn a_name_of_both_a_folder_and_an_object_is_refused_with_a_name_for_each() {
    let mock = Mock::start().await;
    let (places, both) = (mock.places(&[]), "s3://backups/daily");
    mock.insert("daily", b"a backup");
    for name in 0..9 {
        mock.insert(&format!("daily/{name}"), b"");
    }
    let refusal = places.is_folder(&place(both)).await.unwrap_err();
    assert_eq!(mock.requests().len(), 2, "the first page tells");
    assert_eq!(file_for(&mock, both).await.as_ref(), Err(&refusal));
    let named: Vec<Place> =
        refusal.reason.split(' ').filter(|word| word.starts_with(both)).map(place).collect();
    let [folder, object] = &named[..] else { panic!("{refusal}") };
    assert_eq!((places.is_folder(folder).await, places.is_folder(object).await), (Ok(true), Ok(false)));
    assert_eq!(content(&places, object).await.unwrap(), b"a backup");
    assert_eq!(places.file_for(object, 0).await.as_ref(), Ok(object));
    assert!(!object.may_be_folder() && !places.with_own_folder(Some(place(both))).is_own_folder(object));
}

#[tokio::test]
async fn a_failed_removal_of_a_folder_leaves_its_first_names() {
    let mock = Mock::start().await;
    for name in 0..8 {
        mock.insert(&format!("chain/{name}"), b"");
    }
    mock.fail(|request| match request.path.as_str() {
        "/backups/chain/3" => Some(error(403, "AccessDenied", "No")),
        _ => None,
    });
    let failure = mock.places(&[]).remove_folder(&place("s3://backups/chain")).await.unwrap_err();
    assert_eq!(failure.place, "s3://backups/chain/3");
    assert!(mock.state.lock().objects.keys().eq(["chain/0", "chain/1", "chain/2", "chain/3"]));
}

#[tokio::test]
async fn a_bucket_with_object_lock_gets_checksums_and_no_other_does() {
    let has_checksum = |request: &Request| request.headers.contains_key("x-amz-checksum-sha256");
    let mock = Mock::start().await;
    let all = vec![7; LARGE];
    save(&mock.places(&[]), &place(OBJECT), b"plain").await.unwrap();
    mock.places(&[]).put(&place(OBJECT), small()).await.unwrap();
    assert!(!mock.requests().iter().any(has_checksum));
    // The words of Amazon S3.
    let said = "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Part requests with Object Lock parameters";
    mock.fail(move |it| {
        (it.method == "PUT" && !has_checksum(it)).then(|| error(400, "InvalidRequest", said))
    });
    mock.places(&[]).put(&place(OBJECT), small()).await.unwrap();
    mock.requests();
    let places = mock.places(&[]);
    save(&places, &place(OBJECT), &all).await.unwrap();
    assert!(mock.state.lock().objects["daily/a"] == all && mock.state.lock().uploads.is_empty());
    let begun = mock.requests().into_iter().rfind(|request| request.query.contains_key("uploads")).unwrap();
    assert_eq!(begun.headers["x-amz-checksum-algorithm"], "SHA256");
    places.put(&place(OBJECT), small()).await.unwrap();
    assert_eq!(mock.requests().len(), 1, "the demand is remembered");
    // A server that accepts no checksum either ends the attempts.
    mock.fail(move |request| (request.method == "PUT").then(|| error(400, "InvalidRequest", said)));
    assert_eq!(save(&mock.places(&[]), &place(OBJECT), b"x").await.unwrap_err().reason, said);
    assert_eq!(mock.places(&[]).put(&place(OBJECT), "other".into()).await.unwrap_err().reason, said);
    assert!(mock.state.lock().uploads.is_empty());
}

#[tokio::test]
async fn the_encryption_reaches_the_object_store() {
    const KIND: &str = "AWS_SERVER_SIDE_ENCRYPTION";
    type Pairs = &'static [(&'static str, &'static str)];
    let cases: [(Pairs, Pairs); 3] = [
        (&[(KIND, "AES256")], &[("", "AES256")]),
        (
            &[(KIND, "aws:kms"), ("AWS_SSE_KMS_KEY_ID", "alias/a"), ("AWS_SSE_BUCKET_KEY_ENABLED", "1")],
            &[("", "aws:kms"), ("-aws-kms-key-id", "alias/a"), ("-bucket-key-enabled", "true")],
        ),
        (&[(KIND, "sse-c"), ("AWS_SSE_CUSTOMER_KEY_BASE64", KEY)], &[("-customer-key", KEY)]),
    ];
    let mock = Mock::start().await;
    for (variables, headers) in cases {
        let places = mock.places(variables);
        save(&places, &place(OBJECT), &vec![7; LARGE]).await.unwrap();
        places.put(&place(OBJECT), small()).await.unwrap();
        places.get(&place(OBJECT), 9).await.unwrap();
        let requests = mock.requests();
        let [begin, one, two, _, put, get] = &requests[..] else { panic!("{requests:?}") };
        // S3 wants a key of the customer with every part and every read, and refuses the other settings there.
        let is_always = variables[0].1 == "sse-c";
        for (request, has) in
            [(begin, true), (put, true), (one, is_always), (two, is_always), (get, is_always)]
        {
            for (suffix, value) in headers {
                let sent = request.headers.get(&format!("x-amz-server-side-encryption{suffix}"));
                assert_eq!(sent.map(String::as_str), has.then_some(*value), "{request:?}");
            }
        }
    }
    assert!(mock.places(&[(KIND, "rot13")]).put(&place(OBJECT), small()).await.is_err());
    assert!(mock.requests().is_empty(), "nothing is written without the encryption");
}

#[tokio::test]
async fn the_key_of_a_customer_completes_an_upload_under_object_lock() {
    let mock = Mock::start().await;
    mock.fail(|request| {
        let lacks_checksum =
            request.method == "PUT" && !request.headers.contains_key("x-amz-checksum-sha256");
        lacks_checksum.then(|| error(400, "InvalidRequest", "A checksum is required"))
    });
    let places =
        mock.places(&[("AWS_SERVER_SIDE_ENCRYPTION", "sse-c"), ("AWS_SSE_CUSTOMER_KEY_BASE64", KEY)]);
    save(&places, &place(OBJECT), b"large").await.unwrap();
    places.remove(&place(OBJECT)).await.unwrap();
    let requests = mock.requests();
    let [begin, .., complete, remove] = &requests[..] else { panic!("{requests:?}") };
    for suffix in ["algorithm", "key", "key-md5"] {
        let name = format!("x-amz-server-side-encryption-customer-{suffix}");
        assert_eq!(complete.headers.get(&name), Some(&begin.headers[&name]));
        assert!(complete.headers["authorization"].contains(&name), "{name} is not signed");
        assert!(!remove.headers.contains_key(&name));
    }
}

/// Azure's writes are plain PUTs, which the server of S3 accepts.
#[tokio::test]
async fn the_key_of_a_customer_reaches_azure() {
    let mock = Mock::start().await;
    let places = with_variables(&[
        ("AZURE_STORAGE_ENDPOINT", &mock.url),
        ("AZURE_ALLOW_HTTP", "1"),
        ("AZURE_STORAGE_ACCOUNT_NAME", "x"),
        ("AZURE_STORAGE_ACCOUNT_KEY", "eA=="),
        ("AZURE_STORAGE_ENCRYPTION_KEY", KEY),
    ]);
    save(&places, &place("az://backups/a"), b"large").await.unwrap();
    places.put(&place("az://backups/b"), small()).await.unwrap();
    let keys: Vec<String> =
        mock.requests().iter().map(|it| it.headers["x-ms-encryption-key"].clone()).collect();
    assert_eq!(keys, [KEY; 3]);
}

#[tokio::test]
#[ignore = "slow"]
async fn too_many_requests_are_repeated_and_may_pass_later() {
    let mock = Mock::start().await;
    let places = mock.places(&[]);
    let mut is_refused = false;
    mock.fail(move |_| {
        is_refused = !is_refused;
        is_refused.then(|| (429, String::new()))
    });
    save(&places, &place(OBJECT), b"large").await.unwrap();
    places.put(&place(OBJECT), small()).await.unwrap();
    assert_eq!(places.get(&place(OBJECT), 9).await.unwrap(), small());
    let web = place(&format!("{}/backups/daily/a", mock.url));
    assert_eq!(places.get(&web, 9).await.unwrap(), small());
}

#[tokio::test]
#[ignore = "slow"]
async fn a_lasting_refusal_of_too_many_requests_needs_no_change() {
    let mock = Mock::start().await;
    mock.fail(first(usize::MAX, 429));
    assert_eq!(mock.places(&[]).put(&place(OBJECT), small()).await.unwrap_err().remedy, Remedy::Wait);
    assert_eq!(mock.requests().len(), 1 + limits::BACKUP_RETRIES);
}

/// `object_store` gives up after some errors, as it does after a minute.
#[tokio::test]
#[ignore = "slow"]
async fn a_part_is_sent_again_after_the_client_has_given_it_up() {
    let (mock, mut fault) = (Mock::start().await, first(1 + limits::BACKUP_RETRIES, 503));
    mock.fail(move |request| request.query.get("partNumber").and_then(|_| fault(request)));
    let places = mock.places(&[]);
    save(&places, &place(OBJECT), &small()).await.unwrap();
    assert_eq!(places.get(&place(OBJECT), 9).await.unwrap(), small());
}

/// `object_store` gives up after some breaks, as it does after a minute.
#[tokio::test]
#[ignore = "slow"]
async fn a_download_continues_for_as_long_as_it_gets_on() {
    let mock = Mock::start().await;
    mock.insert("daily/a", &bytes(10_000));
    mock.state.lock().breaks = [1_000; limits::BACKUP_RETRIES + 2].into();
    assert!(content(&mock.places(&[]), &place(OBJECT)).await.unwrap() == bytes(10_000));
    assert_eq!(mock.requests().len(), limits::BACKUP_RETRIES + 3);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_download_does_not_continue_with_another_object() {
    let mock = Mock::start().await;
    mock.insert("daily/a", &[1; 10_000]);
    mock.state.lock().breaks = [1_000].into();
    let stream = mock.places(&[]).read(&place(OBJECT)).await.unwrap();
    mock.insert("daily/a", &[2; 10_000]);
    let mut parts: Vec<_> = stream.collect().await;
    assert!(parts.pop().unwrap().unwrap_err().reason.contains("was replaced while it was read"));
    assert!(parts.into_iter().flat_map(Result::unwrap).all(|byte| byte == 1));
}

#[tokio::test]
async fn gzip_is_unpacked_from_object_stores_and_web_servers() {
    let mock = Mock::start().await;
    mock.insert("daily/a", &gzip(&backup(5_000)));
    for from in [OBJECT, &format!("{}/backups/daily/a", mock.url)] {
        let fetched = mock.places(&[]).fetch(&place(from), &Spool::temporary()).await.unwrap();
        assert!(whole(&fetched) == backup(5_000));
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn only_an_object_may_be_larger_than_the_limit_of_answers() {
    let mock = Mock::start().await;
    let (places, large) = (mock.places(&[]), "x".repeat(limits::BACKUP_ANSWER_BYTES + 9));
    mock.insert("daily/a", large.as_bytes());
    mock.state.lock().breaks.push_back(1);
    assert!(content(&places, &place(OBJECT)).await.unwrap() == large.as_bytes());
    assert_eq!(places.is_folder(&place(OBJECT)).await, Ok(false));
    let google = with_variables(&[
        ("GOOGLE_BASE_URL", &mock.url),
        ("GOOGLE_ALLOW_HTTP", "on"),
        ("GOOGLE_SKIP_SIGNATURE", "1"),
    ]);
    assert!(content(&google, &place("gs://backups/daily/a")).await.unwrap() == large.as_bytes());
    let azure = with_variables(&[
        ("AZURE_STORAGE_ACCOUNT_NAME", "account"),
        ("AZURE_STORAGE_ENDPOINT", &mock.url),
        ("AZURE_ALLOW_HTTP", "on"),
        ("AZURE_SKIP_SIGNATURE", "1"),
    ]);
    assert!(content(&azure, &place("az://backups/daily/a")).await.unwrap() == large.as_bytes());

    let page = format!("<ListBucketResult><Name>{large}</Name></ListBucketResult>");
    mock.fail(move |_| Some((200, page.clone())));
    let refused = places.contents(&place("s3://backups/daily")).await.unwrap_err();
    assert!(refused.reason.contains("more than the limit of 16777216 bytes"), "{refused}");
    mock.fail(move |_| Some((403, large.clone())));
    let refused = content(&places, &place(OBJECT)).await.map(drop).unwrap_err();
    assert!(refused.reason.starts_with("the credentials do not permit this") && refused.reason.len() < 5_000);
}

#[tokio::test]
async fn a_list_ends_at_its_limit_of_bytes() {
    let mock = Mock::start().await;
    (0..10).for_each(|number| mock.insert(&format!("daily/{number}"), b""));
    let (places, folder) = (mock.places(&[]), place("s3://backups/daily"));
    let location = Location::new("s3", "backups/daily").unwrap();
    let (access, needed) = (location.open(&places.buckets, &folder), 10 * (size_of::<Found>() + 1));
    assert_eq!(access.list_within("", needed, |_| false).await.unwrap().files.len(), 10);
    assert!(
        access
            .list_within("", needed - 1, |_| false)
            .await
            .unwrap_err()
            .reason
            .contains("use a smaller folder")
    );
}

#[tokio::test]
async fn line_ends_after_variables_are_ignored() {
    let mock = Mock::start().await;
    let places = with_variables(&[
        ("AWS_ENDPOINT", &format!("{}\n", mock.url)),
        ("AWS_ALLOW_HTTP", "true\r\n"),
        ("AWS_ACCESS_KEY_ID", "key\n"),
        ("AWS_SECRET_ACCESS_KEY", "secret\n"),
        ("AWS_DEFAULT_REGION", "eu-west-1\n\n"),
        ("AWS_SESSION_TOKEN", "\n"),
    ]);
    places.put(&place(OBJECT), small()).await.unwrap();
    let headers = mock.requests().remove(0).headers;
    assert!(["Credential=key/", "/eu-west-1/"].iter().all(|part| headers["authorization"].contains(part)));
    assert!(!headers.contains_key("x-amz-security-token"));
}
