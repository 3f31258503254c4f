//! Keys for the server-side encryption of S3. A key has no effect unless another variable selects its kind.

use super::Place;

const KIND: &str = "AWS_SERVER_SIDE_ENCRYPTION";
/// The variable of each key, and how the kind that uses it begins.
const KEYS: [(&str, &str); 2] = [("AWS_SSE_CUSTOMER_KEY_BASE64", "sse-c"), ("AWS_SSE_KMS_KEY_ID", "aws:kms")];

/// Returns a message if these variables have a key that no upload would use.
pub(super) fn unused_key(variables: &[(String, String)]) -> Option<String> {
    let value =
        |wanted: &str| variables.iter().find(|(name, _)| name == wanted).map_or("", |(_, it)| it.trim());
    let mut given = KEYS.into_iter().filter(|(key, _)| !value(key).is_empty());
    let (key, kind) = given.clone().next()?;
    let is_used = given.any(|(_, kind)| value(KIND).starts_with(kind));
    (!is_used).then(|| format!("{key} has no effect without {KIND}={kind}"))
}

impl Place {
    /// Returns a message if these variables have a key for this place that no upload would use.
    pub fn unused_key(&self, variables: &[(String, String)]) -> Option<String> {
        let is_s3 = self.with_encryption(false).to_string().starts_with("s3://");
        unused_key(variables).filter(|_| is_s3)
    }
}
