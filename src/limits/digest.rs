//! Limits of the digest of the content.

/// Bytes of keys and values after which a step of the verification ends. Writes wait for a step.
pub(crate) const VERIFY_STEP_BYTES: u64 = 256 << 10;
