//! Values that a seed decides.

use setstone_types::hash::mix;

/// Returns `length` bytes that do not compress. Different seeds give different bytes.
pub fn noise(seed: u64, length: usize) -> bytes::Bytes {
    let (seed, mut bytes) = (mix(seed), Vec::with_capacity(length + 8));
    while bytes.len() < length {
        bytes.extend_from_slice(&mix(seed ^ (bytes.len() / 8) as u64).to_le_bytes());
    }
    bytes.truncate(length);
    bytes.into()
}

/// Returns `length` bytes that shrink to about a third. Different seeds give different bytes.
pub fn text(seed: u64, length: usize) -> bytes::Bytes {
    let line = |number: u64| format!("name: team-{:06x}-ready\n", mix(mix(seed) ^ number) >> 40).into_bytes();
    (0..).flat_map(line).take(length).collect()
}
