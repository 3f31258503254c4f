//! Key type of the index. Small keys are stored inline, so that most lookups follow no pointer and most keys
//! need no allocation. A key owns its bytes, because a slice of a network buffer would keep the whole buffer
//! alive.

use std::borrow::Borrow;
use std::cmp::Ordering;

/// Bound of a block. There are few of them, and each lookup compares a dozen, so even keys of Kubernetes fit
/// without an allocation.
pub(crate) type BlockBound = Key<62>;

/// An owned key, ordered by its bytes. `INLINE` bytes fit without an allocation; the default makes the type three
/// words long.
#[derive(Clone, Debug)]
pub(crate) enum Key<const INLINE: usize = 22> {
    Inline { length: u8, bytes: [u8; INLINE] },
    Heap(Box<[u8]>),
}

impl<const INLINE: usize> Key<INLINE> {
    pub(crate) fn as_slice(&self) -> &[u8] {
        match self {
            Self::Inline { length, bytes } => bytes.get(..usize::from(*length)).unwrap_or_default(),
            Self::Heap(bytes) => bytes,
        }
    }
}

impl<const INLINE: usize> From<&[u8]> for Key<INLINE> {
    fn from(key: &[u8]) -> Self {
        let mut bytes = [0; INLINE];
        match bytes.get_mut(..key.len()) {
            Some(space) => {
                space.copy_from_slice(key);
                Self::Inline { length: key.len() as u8, bytes }
            }
            None => Self::Heap(key.into()),
        }
    }
}

impl<const INLINE: usize> Borrow<[u8]> for Key<INLINE> {
    fn borrow(&self) -> &[u8] {
        self.as_slice()
    }
}

impl<const INLINE: usize> PartialEq for Key<INLINE> {
    fn eq(&self, other: &Self) -> bool {
        self.as_slice() == other.as_slice()
    }
}

impl<const INLINE: usize> Eq for Key<INLINE> {}

impl<const INLINE: usize> PartialOrd for Key<INLINE> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<const INLINE: usize> Ord for Key<INLINE> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_slice().cmp(other.as_slice())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_three_words_and_keep_their_bytes() {
        assert_eq!(size_of::<Key>(), 24);
        assert_eq!(size_of::<BlockBound>(), 64);
        for length in [0, 1, 21, 22, 23, 61, 62, 63, 5_000] {
            let bytes = vec![7; length];
            assert_eq!(<Key>::from(bytes.as_slice()).as_slice(), bytes);
            assert_eq!(BlockBound::from(bytes.as_slice()).as_slice(), bytes);
        }
    }
}
