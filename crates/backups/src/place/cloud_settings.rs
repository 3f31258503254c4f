//! The client of an object store, from the environment variables of its cloud, as `object_store` reads them.
//!
//! The metadata service of a machine gives credentials to every process that asks, so it is asked only if a variable
//! names it.
//!
//! A switch such as `AWS_SKIP_SIGNATURE` takes `true`, `1`, `on`, `yes`, `y` or their opposites, in any case.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::{HeaderMap, HeaderValue};
use md5::{Digest as _, Md5};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Aws};
use object_store::azure::{AzureConfigKey as Azure, MicrosoftAzureBuilder};
use object_store::client::{HttpClient, HttpConnector, StaticCredentialProvider};
use object_store::gcp::{GcpCredential, GoogleCloudStorageBuilder, GoogleConfigKey as Google};
use object_store::list::PaginatedListStore;
use object_store::{BackoffConfig, ClientConfigKey, ClientOptions, ObjectStore, RetryConfig};
use reqwest::Url;

use super::{cloud_http, sse, web};
use crate::env::Files as _;
use crate::env::real_files::{RealFiles, read_input, shown_key_path};
use crate::limits;
use setstone_client::internal::tls::CaBundle;
use setstone_client::internal::without_quotation;

/// A cloud with object storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cloud {
    Amazon,
    Google,
    Azure,
}

/// The client of one bucket.
pub trait Store: ObjectStore + PaginatedListStore {}

impl<T: ObjectStore + PaginatedListStore> Store for T {}

/// Names and values of environment variables.
pub(super) type Variables = Vec<(String, String)>;

/// Returns the variables of this process.
pub(super) fn variables() -> Variables {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}

/// Removes the line ends after the values, and then the empty variables. A Secret that was made from a file often ends with
/// a line break.
pub(super) fn trimmed(variables: Variables) -> Variables {
    variables
        .into_iter()
        .map(|(name, value)| (name, value.trim_end_matches(['\r', '\n']).to_owned()))
        .filter(|(_, value)| !value.is_empty())
        .collect()
}

/// Creates the client of a bucket. It makes no request.
pub(super) fn client(cloud: Cloud, variables: &Variables, bucket: &str) -> Result<Arc<dyn Store>, String> {
    // The name becomes a part of a URL as it is. Azure has containers such as `$root`.
    if !bucket.chars().all(|c| c.is_ascii_alphanumeric() || "-._$".contains(c)) {
        return Err(format!("{bucket:?} is not the name of a bucket"));
    }
    match cloud {
        Cloud::Amazon => amazon(variables, bucket, ClientOptions::new()),
        Cloud::Google => google(variables, bucket),
        Cloud::Azure => azure(variables, bucket),
    }
}

/// Returns the path that `object_store` gets for a file with credentials. Its errors quote the path, so a value that may
/// be the secret itself is replaced by a text that names no file either. That is no error yet: other credentials may come
/// first.
fn quotable_path(key: impl AsRef<str>, value: &str) -> String {
    match shown_key_path(value.as_ref()) {
        shown if shown == value => shown,
        hidden => format!("{}={hidden}", key.as_ref().to_uppercase()),
    }
}

/// Checks a value that becomes a header, because `object_store` would panic.
fn check_header(key: impl AsRef<str>, value: &str) -> Result<(), String> {
    if value.contains(char::is_control) {
        return Err(format!("{} contains a line break or a control character", key.as_ref().to_uppercase()));
    }
    Ok(())
}

/// Checks the sizes of the files with credentials that the variables name. `object_store` reads them without a limit.
fn check_files(paths: impl IntoIterator<Item = Option<String>>) -> Result<(), String> {
    let limit = limits::BACKUP_CREDENTIALS_BYTES;
    for path in paths.into_iter().flatten() {
        if RealFiles.about(path.as_ref()).is_ok_and(|about| about.bytes > limit) {
            return Err(format!(
                "{path} has more than the limit of {limit} bytes; name a file with credentials"
            ));
        }
    }
    Ok(())
}

/// Returns the authorities that `AWS_CA_BUNDLE` names. The variable may be meant for other tools, so the system's
/// authorities still serve if its file is unusable.
fn amazon_bundle(variables: &Variables) -> CaBundle {
    let Some((_, path)) = variables.iter().find(|(name, _)| name == "AWS_CA_BUNDLE") else {
        return CaBundle::default();
    };
    let file = read_input(path.as_ref(), limits::TLS_FILE_BYTES).map_err(|error| error.to_string());
    file.and_then(|file| CaBundle::parse(&file)).unwrap_or_else(|reason| {
        let path = shown_key_path(path.as_ref());
        tracing::warn!("AWS_CA_BUNDLE is not used, so only the system's CAs are trusted: {path}: {reason}");
        CaBundle::default()
    })
}

/// Makes the connections for `object_store`.
#[derive(Debug, Default)]
struct Connector(CaBundle);

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        is_on(
            "the variable that ends with _ALLOW_HTTP",
            options.get_config_value(&ClientConfigKey::AllowHttp),
        )
        .and_then(|allows_http| cloud_http::client(allows_http, &self.0))
        .map_err(|reason| object_store::Error::Generic { store: "HTTP", source: reason.into() })
    }
}

fn retries() -> RetryConfig {
    RetryConfig {
        backoff: BackoffConfig {
            init_backoff: limits::BACKUP_BACKOFF_MIN,
            max_backoff: limits::BACKUP_BACKOFF,
            ..BackoffConfig::default()
        },
        max_retries: limits::BACKUP_RETRIES,
        retry_timeout: limits::BACKUP_SILENCE,
    }
}

/// Returns the settings of a cloud: its variables without their prefix's case.
fn settings<'a, K: std::str::FromStr>(
    variables: &'a Variables,
    prefix: &'a str,
) -> impl Iterator<Item = (K, &'a str)> {
    variables
        .iter()
        .filter(move |(name, _)| name.starts_with(prefix))
        .filter_map(|(name, value)| Some((name.to_ascii_lowercase().parse().ok()?, value.as_str())))
}

fn is_set(variables: &Variables, wanted: &str) -> bool {
    variables.iter().any(|(name, _)| name == wanted)
}

/// Reads a switch as `object_store` does, which keeps its parser private.
fn is_on(name: &str, value: Option<String>) -> Result<bool, String> {
    let Some(value) = value else { return Ok(false) };
    match value.to_ascii_lowercase().as_str() {
        "1" | "true" | "on" | "yes" | "y" => Ok(true),
        "0" | "false" | "off" | "no" | "n" => Ok(false),
        _ => Err(format!("{name} is {value:?}; use true or false")),
    }
}

/// Returns an endpoint with the bucket in its host name, as the tools of AWS put it. One that has the bucket already,
/// as `object_store` expects it, stays as it is.
fn with_bucket(mut endpoint: Url, bucket: &str) -> Result<String, String> {
    let host = endpoint.domain().map(str::to_owned);
    let in_host = host.as_ref().is_some_and(|host| format!("{host}.").starts_with(&format!("{bucket}.")));
    let in_path = endpoint.path().trim_end_matches('/').ends_with(&format!("/{bucket}"));
    if !in_host
        && !in_path
        && host.is_none_or(|host| endpoint.set_host(Some(&format!("{bucket}.{host}"))).is_err())
    {
        return Err(
            "AWS_VIRTUAL_HOSTED_STYLE_REQUEST needs a host name in AWS_ENDPOINT, not an address".into()
        );
    }
    Ok(endpoint.as_str().trim_end_matches('/').to_owned())
}

/// Checks the endpoint of another server than Amazon's, and gives it the bucket if that belongs in its host name.
fn with_endpoint(builder: AmazonS3Builder, bucket: &str) -> Result<AmazonS3Builder, String> {
    let get = |key| builder.get_config_value(&key);
    let Some(text) = get(Aws::S3Endpoint).or_else(|| get(Aws::Endpoint)) else { return Ok(builder) };
    let url = text.parse::<Url>().ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let url = url.filter(|_| web::check(&text).is_ok()).ok_or_else(|| {
        format!("AWS_ENDPOINT is {:?}; use https://HOST or https://HOST:PORT", web::without_secrets(&text))
    })?;
    if url.scheme() == "http" && !is_on("AWS_ALLOW_HTTP", get(Aws::Client(ClientConfigKey::AllowHttp)))? {
        return Err("AWS_ENDPOINT has no TLS; use https://, or set AWS_ALLOW_HTTP=true".into());
    }
    if is_on("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", get(Aws::VirtualHostedStyleRequest))? {
        return Ok(builder.with_config(Aws::S3Endpoint, with_bucket(url, bucket)?));
    }
    Ok(builder)
}

/// Returns options that add the key of SSE-C to every request, if uploads have checksums. S3 then needs the key to complete
/// an upload in parts, and `object_store` leaves it out of that request.
pub(super) fn options_for_parts(variables: &Variables) -> Option<ClientOptions> {
    let get =
        |wanted: &str| variables.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.as_str());
    if get("AWS_SERVER_SIDE_ENCRYPTION")? != "sse-c" || !is_set(variables, "AWS_CHECKSUM_ALGORITHM") {
        return None;
    }
    let key = get("AWS_SSE_CUSTOMER_KEY_BASE64")?;
    let digest = BASE64_STANDARD.encode(Md5::digest(BASE64_STANDARD.decode(key).ok()?));
    let mut headers = HeaderMap::new();
    for (name, value) in [
        ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
        ("x-amz-server-side-encryption-customer-key", key),
        ("x-amz-server-side-encryption-customer-key-md5", digest.as_str()),
    ] {
        let mut value = HeaderValue::from_str(value).ok()?;
        value.set_sensitive(true);
        headers.insert(name, value);
    }
    Some(ClientOptions::new().with_default_headers(headers))
}

pub(super) fn amazon(
    variables: &Variables,
    bucket: &str,
    options: ClientOptions,
) -> Result<Arc<dyn Store>, String> {
    // Every store has the plain DELETE, and not all have DeleteObjects.
    let mut builder =
        AmazonS3Builder::new().with_client_options(options).with_config(Aws::DisableBulkDelete, "true");
    for (key, value) in settings(variables, "AWS_") {
        if matches!(key, Aws::AccessKeyId | Aws::Token | Aws::Region) {
            check_header(key, value)?;
        }
        let is_path = matches!(key, Aws::WebIdentityTokenFile | Aws::ContainerAuthorizationTokenFile);
        builder = builder.with_config(key, if is_path { quotable_path(key, value) } else { value.into() });
    }
    let builder = with_endpoint(builder, bucket)?;
    check_files(
        [Aws::WebIdentityTokenFile, Aws::ContainerAuthorizationTokenFile]
            .map(|key| builder.get_config_value(&key)),
    )?;
    if let Some(mistake) = sse::unused_key(variables) {
        return Err(mistake);
    }
    let is_anonymous = is_on("AWS_SKIP_SIGNATURE", builder.get_config_value(&Aws::SkipSignature))?;
    let has = |key| builder.get_config_value(&key).is_some();
    let precedes_token_file = has(Aws::AccessKeyId)
        || has(Aws::SecretAccessKey)
        || is_anonymous
        || has(Aws::WebIdentityTokenFile) && has(Aws::RoleArn)
        || has(Aws::ContainerCredentialsRelativeUri);
    // A pipe has no size, and can be read only once.
    if !precedes_token_file
        && has(Aws::ContainerCredentialsFullUri)
        && let Some(path) = builder.get_config_value(&Aws::ContainerAuthorizationTokenFile)
        && RealFiles.about(path.as_ref()).is_ok_and(|about| about.bytes > 0)
        && let Ok(token) = read_input(path.as_ref(), limits::BACKUP_CREDENTIALS_BYTES)
    {
        check_header(Aws::ContainerAuthorizationTokenFile, &String::from_utf8_lossy(&token))?;
    }
    let has_credentials = precedes_token_file
        || has(Aws::ContainerCredentialsFullUri) && has(Aws::ContainerAuthorizationTokenFile)
        || has(Aws::MetadataEndpoint);
    if !has_credentials {
        return Err(
            "there are no credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the pod's \
                    service account a role. To use the role of the machine, set AWS_METADATA_ENDPOINT"
                .into(),
        );
    }
    let connector = Connector(amazon_bundle(variables));
    let builder = builder.with_bucket_name(bucket).with_retry(retries()).with_http_connector(connector);
    Ok(Arc::new(builder.build().map_err(|error| web::causes(&error))?))
}

fn google(variables: &Variables, bucket: &str) -> Result<Arc<dyn Store>, String> {
    // As with S3, not every store has the requests for batches.
    let mut builder = GoogleCloudStorageBuilder::new().with_disable_bulk_delete(true);
    for (key, value) in settings(variables, "GOOGLE_") {
        if key == Google::BearerToken {
            check_header(key, value)?;
        }
        let is_path = matches!(key, Google::ServiceAccount | Google::ApplicationCredentials);
        builder = builder.with_config(key, if is_path { quotable_path(key, value) } else { value.into() });
    }
    let has = |key| builder.get_config_value(&key).is_some();
    check_files(
        [Google::ServiceAccount, Google::ApplicationCredentials].map(|key| builder.get_config_value(&key)),
    )?;
    let is_anonymous = is_on("GOOGLE_SKIP_SIGNATURE", builder.get_config_value(&Google::SkipSignature))?;
    let has_credentials = has(Google::ServiceAccount)
        || has(Google::ServiceAccountKey)
        || has(Google::ApplicationCredentials)
        || has(Google::BearerToken)
        || is_anonymous
        || is_set(variables, "GCE_METADATA_HOST");
    if !has_credentials {
        return Err(
            "there are no credentials; set GOOGLE_APPLICATION_CREDENTIALS to the file of a service account. \
                    To use the account of the machine or of the pod, set GCE_METADATA_HOST"
                .into(),
        );
    }
    if is_anonymous {
        // Otherwise uploads would ask the metadata service for a token all the same.
        let empty_token = StaticCredentialProvider::new(GcpCredential { bearer: String::new() });
        builder = builder.with_credentials(Arc::new(empty_token));
    }
    let builder =
        builder.with_bucket_name(bucket).with_retry(retries()).with_http_connector(Connector::default());
    // The parsers of JSON and PEM quote what they cannot read.
    Ok(Arc::new(builder.build().map_err(|error| without_quotation(&web::causes(&error)).to_owned())?))
}

fn azure(variables: &Variables, container: &str) -> Result<Arc<dyn Store>, String> {
    let mut builder = MicrosoftAzureBuilder::new();
    for (key, value) in settings(variables, "AZURE_") {
        if key == Azure::Token {
            check_header(key, value)?;
        }
        let is_path = key == Azure::FederatedTokenFile;
        builder = builder.with_config(key, if is_path { quotable_path(key, value) } else { value.into() });
    }
    let has = |key| builder.get_config_value(&key).is_some();
    check_files([builder.get_config_value(&Azure::FederatedTokenFile)])?;
    let is_application = has(Azure::ClientId) && has(Azure::AuthorityId);
    let has_credentials = has(Azure::AccessKey)
        || has(Azure::Token)
        || has(Azure::SasKey)
        || is_on("AZURE_SKIP_SIGNATURE", builder.get_config_value(&Azure::SkipSignature))?
        || is_on("AZURE_STORAGE_USE_EMULATOR", builder.get_config_value(&Azure::UseEmulator))?
        || has(Azure::MsiEndpoint)
        || is_application && (has(Azure::ClientSecret) || has(Azure::FederatedTokenFile));
    if !has_credentials {
        return Err("there are no credentials; set AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY, or \
                    give the pod a workload identity. To use the identity of the machine, set AZURE_MSI_ENDPOINT"
            .into());
    }
    let builder = builder
        .with_container_name(container)
        .with_retry(retries())
        .with_http_connector(Connector::default());
    Ok(Arc::new(builder.build().map_err(|error| web::causes(&error))?))
}

#[cfg(test)]
#[path = "cloud_settings_tests.rs"]
mod tests;
