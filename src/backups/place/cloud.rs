//! Backups in object stores: Amazon S3 and everything that speaks its protocol, Google Cloud Storage, and Azure
//! Blob Storage.
//!
//! The settings come from the environment variables of these clouds, as `object_store` reads them. The metadata
//! service of a machine gives credentials to every process that asks, so it is asked only if a variable names
//! it.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt as _;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Aws};
use object_store::azure::{AzureConfigKey as Azure, MicrosoftAzureBuilder};
use object_store::client::{HttpClient, HttpConnector, StaticCredentialProvider};
use object_store::gcp::{GcpCredential, GoogleCloudStorageBuilder, GoogleConfigKey as Google};
use object_store::path::Path;
use object_store::{
    BackoffConfig, ClientConfigKey, ClientOptions, MultipartUpload, ObjectStore, ObjectStoreExt as _,
    RetryConfig,
};

use super::{ByteStream, Found, Place, PlaceError, Remedy, web};
use crate::limits;

/// A cloud with object storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cloud {
    Amazon,
    Google,
    Azure,
}

/// An object or a folder in a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Location {
    cloud: Cloud,
    /// Azure calls it a container.
    bucket: String,
    key: String,
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = match self.cloud {
            Cloud::Amazon => "s3",
            Cloud::Google => "gs",
            Cloud::Azure => "az",
        };
        write!(f, "{scheme}://{}/{}", self.bucket, self.key)
    }
}

type Variables = Vec<(String, String)>;

fn variables() -> Variables {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .filter(|(_, value)| !value.is_empty())
        .collect()
}

impl Location {
    pub(super) fn new(scheme: &str, rest: &str) -> Result<Self, String> {
        let cloud = match scheme {
            "s3" => Cloud::Amazon,
            "gs" => Cloud::Google,
            _ => Cloud::Azure,
        };
        let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
        if bucket.contains(':') {
            return Err(format!(
                "{scheme}:// takes no password and no port; use {scheme}://BUCKET/NAME, and the variables of the cloud"
            ));
        }
        let key = Path::parse(key).map_err(|error| format!("{scheme}://{rest}: {error}"))?;
        if bucket.is_empty() {
            return Err(format!("{scheme}://{rest} names no bucket; use {scheme}://BUCKET/NAME"));
        }
        Ok(Self { cloud, bucket: bucket.to_owned(), key: key.to_string() })
    }

    pub(super) fn join(&self, name: &str) -> Self {
        let key = if self.key.is_empty() { name.to_owned() } else { format!("{}/{name}", self.key) };
        Self { key, ..self.clone() }
    }

    /// Returns the path of the object.
    fn object(&self, place: &Place) -> Result<Path, PlaceError> {
        let path = Path::parse(&self.key).map_err(|error| place.error(Remedy::Change, error))?;
        if path == Path::ROOT {
            return Err(place.error(Remedy::Change, "this is a whole bucket; add the name of the backup"));
        }
        Ok(path)
    }

    fn store(&self, place: &Place) -> Result<Arc<dyn ObjectStore>, PlaceError> {
        let variables = variables();
        match self.cloud {
            Cloud::Amazon => amazon(&variables, &self.bucket),
            Cloud::Google => google(&variables, &self.bucket),
            Cloud::Azure => azure(&variables, &self.bucket),
        }
        .map_err(|reason| place.error(Remedy::Change, reason))
    }

    /// Begins an upload of about `bytes` bytes.
    pub(super) async fn create(&self, place: &Place, bytes: u64) -> Result<Parts, PlaceError> {
        let object = self.object(place)?;
        Parts::begin(&*self.store(place)?, place, &object, bytes).await
    }

    pub(super) async fn read(&self, place: &Place) -> Result<ByteStream, PlaceError> {
        let object = self.object(place)?;
        let found = self.store(place)?.get(&object).await.map_err(|error| explain(place, &error))?;
        let place = place.clone();
        Ok(found.into_stream().map(move |part| part.map_err(|error| explain(&place, &error))).boxed())
    }

    pub(super) async fn list(&self, folder: &Place) -> Result<Vec<Found>, PlaceError> {
        let prefix = Path::parse(&self.key).map_err(|error| folder.error(Remedy::Change, error))?;
        let listed = self.store(folder)?.list_with_delimiter(Some(&prefix)).await;
        let mut found: Vec<Found> = listed
            .map_err(|error| explain(folder, &error))?
            .objects
            .into_iter()
            .filter_map(|object| {
                Some(Found {
                    name: object.location.filename()?.to_owned(),
                    bytes: object.size,
                    modified_millis: u64::try_from(object.last_modified.timestamp_millis()).unwrap_or(0),
                })
            })
            .collect();
        found.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(found)
    }

    pub(super) async fn remove(&self, place: &Place) -> Result<(), PlaceError> {
        let object = self.object(place)?;
        self.store(place)?.delete(&object).await.map_err(|error| explain(place, &error))
    }
}

/// The parts of an object that does not exist yet.
pub(super) struct Parts {
    upload: Box<dyn MultipartUpload>,
    size: usize,
}

impl Parts {
    async fn begin(
        store: &dyn ObjectStore,
        place: &Place,
        object: &Path,
        bytes: u64,
    ) -> Result<Self, PlaceError> {
        let upload = store.put_multipart(object).await.map_err(|error| explain(place, &error))?;
        let size = usize::try_from(bytes / limits::BACKUP_PARTS).unwrap_or(usize::MAX);
        Ok(Self { upload, size: size.max(limits::BACKUP_PART_BYTES) })
    }

    /// Returns the size of a part in bytes. All parts but the last must have it.
    pub(super) fn size(&self) -> usize {
        self.size
    }

    pub(super) async fn write(mut self, place: &Place, part: Bytes) -> Result<Self, PlaceError> {
        match self.upload.put_part(part.into()).await {
            Ok(()) => Ok(self),
            Err(error) => {
                self.abort().await;
                Err(explain(place, &error))
            }
        }
    }

    pub(super) async fn finish(mut self, place: &Place) -> Result<(), PlaceError> {
        match self.upload.complete().await {
            Ok(_) => Ok(()),
            Err(error) => {
                self.abort().await;
                Err(explain(place, &error))
            }
        }
    }

    pub(super) async fn abort(mut self) {
        if let Err(error) = self.upload.abort().await {
            let error = web::causes(&error);
            tracing::debug!(
                error,
                "the parts of a broken upload remain until the bucket's rules remove them"
            );
        }
    }
}

fn explain(place: &Place, error: &object_store::Error) -> PlaceError {
    use object_store::Error as E;
    let text = web::causes(error);
    let server = element(&text, "Message").or_else(|| element(&text, "Code")).unwrap_or(&text);
    let status = text.split_once("status code: ").and_then(|(_, rest)| rest.get(..3)).unwrap_or_default();
    match (error, status) {
        (E::NotFound { .. }, _) | (_, "404") => {
            place.error(Remedy::Change, format!("there is no such bucket or object ({server})"))
        }
        (E::PermissionDenied { .. } | E::Unauthenticated { .. }, _) | (_, "401" | "403") => {
            place.error(Remedy::Change, format!("the credentials do not permit this ({server})"))
        }
        // A wrong region, account or setting.
        _ if status.starts_with('4') || text.contains("redirect") => place.error(Remedy::Change, server),
        (E::Generic { .. } | E::JoinError { .. }, _) => place.error(Remedy::Wait, server),
        _ => place.error(Remedy::Change, server),
    }
}

/// Returns the content of an element in the server's XML.
fn element<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(&format!("<{name}>"))?;
    rest.split_once("</").map(|(content, _)| content)
}

/// Makes the connections for `object_store`.
#[derive(Debug)]
struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let allows_http = options.get_config_value(&ClientConfigKey::AllowHttp).as_deref() == Some("true");
        let client = web::client(allows_http)
            .map_err(|reason| object_store::Error::Generic { store: "HTTP", source: reason.into() })?;
        Ok(HttpClient::new(client))
    }
}

fn retries() -> RetryConfig {
    RetryConfig {
        backoff: BackoffConfig { max_backoff: limits::BACKUP_BACKOFF, ..BackoffConfig::default() },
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

fn amazon(variables: &Variables, bucket: &str) -> Result<Arc<dyn ObjectStore>, String> {
    let mut builder = AmazonS3Builder::new();
    for (key, value) in settings(variables, "AWS_") {
        builder = builder.with_config(key, value);
    }
    let has = |key| builder.get_config_value(&key).is_some_and(|value| value != "false");
    let has_credentials = has(Aws::AccessKeyId)
        || has(Aws::SecretAccessKey)
        || has(Aws::SkipSignature)
        || has(Aws::WebIdentityTokenFile) && has(Aws::RoleArn)
        || has(Aws::ContainerCredentialsRelativeUri)
        || has(Aws::ContainerCredentialsFullUri) && has(Aws::ContainerAuthorizationTokenFile)
        || has(Aws::MetadataEndpoint);
    if !has_credentials {
        return Err(
            "there are no credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the pod's \
                    service account a role. To use the role of the machine, set AWS_METADATA_ENDPOINT"
                .into(),
        );
    }
    let builder = builder.with_bucket_name(bucket).with_retry(retries()).with_http_connector(Connector);
    Ok(Arc::new(builder.build().map_err(|error| web::causes(&error))?))
}

fn google(variables: &Variables, bucket: &str) -> Result<Arc<dyn ObjectStore>, String> {
    let mut builder = GoogleCloudStorageBuilder::new();
    for (key, value) in settings(variables, "GOOGLE_") {
        builder = builder.with_config(key, value);
    }
    let has = |key| builder.get_config_value(&key).is_some_and(|value| value != "false");
    let has_credentials = has(Google::ServiceAccount)
        || has(Google::ServiceAccountKey)
        || has(Google::ApplicationCredentials)
        || has(Google::BearerToken)
        || has(Google::SkipSignature)
        || is_set(variables, "GCE_METADATA_HOST");
    if !has_credentials {
        return Err(
            "there are no credentials; set GOOGLE_APPLICATION_CREDENTIALS to the file of a service account. \
                    To use the account of the machine or of the pod, set GCE_METADATA_HOST"
                .into(),
        );
    }
    if has(Google::SkipSignature) {
        // Otherwise uploads would ask the metadata service for a token all the same.
        let nobody = StaticCredentialProvider::new(GcpCredential { bearer: String::new() });
        builder = builder.with_credentials(Arc::new(nobody));
    }
    let builder = builder.with_bucket_name(bucket).with_retry(retries()).with_http_connector(Connector);
    Ok(Arc::new(builder.build().map_err(|error| web::causes(&error))?))
}

fn azure(variables: &Variables, container: &str) -> Result<Arc<dyn ObjectStore>, String> {
    let mut builder = MicrosoftAzureBuilder::new();
    for (key, value) in settings(variables, "AZURE_") {
        builder = builder.with_config(key, value);
    }
    let has = |key| builder.get_config_value(&key).is_some_and(|value| value != "false");
    let is_application = has(Azure::ClientId) && has(Azure::AuthorityId);
    let has_credentials = has(Azure::AccessKey)
        || has(Azure::Token)
        || has(Azure::SasKey)
        || has(Azure::SkipSignature)
        || has(Azure::UseEmulator)
        || has(Azure::MsiEndpoint)
        || is_application && (has(Azure::ClientSecret) || has(Azure::FederatedTokenFile));
    if !has_credentials {
        return Err("there are no credentials; set AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY, or \
                    give the pod a workload identity. To use the identity of the machine, set AZURE_MSI_ENDPOINT"
            .into());
    }
    let builder = builder.with_container_name(container).with_retry(retries()).with_http_connector(Connector);
    Ok(Arc::new(builder.build().map_err(|error| web::causes(&error))?))
}

#[cfg(test)]
#[path = "cloud_tests.rs"]
mod tests;
