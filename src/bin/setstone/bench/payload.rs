//! Keys and values of a load. The same seed gives the same keys and values.

use bytes::Bytes;
use setstone_types::hash::mix;

use super::options::Plan;

/// Number of positions in the slab at which a value can start.
const SLAB_EXTRA: usize = 8_191;

/// Random number generator (`SplitMix64`). It shares no state, and a number takes about a nanosecond.
#[derive(Clone, Debug)]
pub(super) struct Rng(u64);

impl Rng {
    /// Creates a generator. Generators with the same seed and different `stream` return unrelated numbers: their
    /// states are random, because neighbouring states are neighbours in one sequence.
    pub fn new(seed: u64, stream: u64) -> Self {
        Self(mix(mix(seed) ^ mix(!stream)))
    }

    /// Returns the next number.
    pub fn next(&mut self) -> u64 {
        let number = mix(self.0);
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        number
    }

    /// Returns a number below `bound`, which must not be 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        ((u128::from(self.next()) * u128::from(bound)) >> 64) as u64
    }
}

/// Source of keys and values. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Payload {
    prefix: Bytes,
    key_size: usize,
    value_size: usize,
    /// Random bytes from which values are cut. They do not compress, and a value costs no time to generate.
    slab: Bytes,
}

impl Payload {
    /// Creates the payload for a plan.
    pub fn new(plan: &Plan) -> Self {
        let mut rng = Rng::new(plan.seed, u64::MAX);
        let mut slab = Vec::with_capacity(plan.value_size + SLAB_EXTRA + 8);
        while slab.len() < plan.value_size + SLAB_EXTRA {
            slab.extend_from_slice(&rng.next().to_le_bytes());
        }
        Self {
            prefix: Bytes::copy_from_slice(plan.key_prefix.as_bytes()),
            key_size: plan.key_size,
            value_size: plan.value_size,
            slab: slab.into(),
        }
    }

    /// Returns the key for a number: the prefix, then the number with leading zeros.
    pub fn key(&self, mut number: u64) -> Bytes {
        let mut key = Vec::with_capacity(self.key_size);
        key.extend_from_slice(&self.prefix);
        key.resize(self.key_size, b'0');
        for digit in key.iter_mut().rev().take(self.key_size - self.prefix.len()) {
            if number == 0 {
                break;
            }
            *digit = b'0' + (number % 10) as u8;
            number /= 10;
        }
        key.into()
    }

    /// Returns a random value.
    pub fn value(&self, rng: &mut Rng) -> Bytes {
        let start = rng.below(SLAB_EXTRA as u64) as usize;
        self.slab.slice(start..start + self.value_size)
    }

    /// Returns the first key after all keys of this payload.
    pub fn end(&self) -> Bytes {
        setstone::client::prefix_end(&self.prefix)
    }
}
