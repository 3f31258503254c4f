//! CRC32C, the checksum of all stored formats and of etcd's hashes.

use std::sync::LazyLock;

use crc_fast::{CrcAlgorithm, Digest};

/// The polynomial, with the coefficient of x⁰ in the highest bit.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// The factors that append zeros: at `[place][digit]`, that for `digit` × 256 ^ `place` bytes.
static ZEROS: LazyLock<[[u32; 256]; size_of::<usize>()]> = LazyLock::new(|| {
    let (one, mut unit) = (1 << 31, 1 << (31 - 8));
    std::array::from_fn(|_| {
        let mut factor = one;
        let place = std::array::from_fn(|_| {
            let next = multiply(factor, unit);
            std::mem::replace(&mut factor, next)
        });
        unit = factor;
        place
    })
});

/// Returns the checksum of `bytes`.
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

/// Returns the checksum of the bytes that gave `crc`, followed by `bytes`.
pub fn crc32c_append(crc: u32, bytes: &[u8]) -> u32 {
    let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, (!crc).into());
    digest.update(bytes);
    digest.finalize() as u32
}

/// Returns the checksum of two byte strings in a row, from that of each. `length` is that of the second one.
///
/// The library's function for this builds its factors in each call, which takes as long as reading 150 KiB.
pub fn crc32c_combine(first: u32, second: u32, length: usize) -> u32 {
    let digits = ZEROS.iter().zip(length.to_le_bytes()).filter(|(_, digit)| *digit > 0);
    let factors = digits.filter_map(|(place, digit)| place.get(usize::from(digit)).copied());
    second ^ factors.fold(first, multiply)
}

/// Returns the product of two polynomials, modulo [`POLYNOMIAL`].
fn multiply(one: u32, mut other: u32) -> u32 {
    let mut product = 0;
    for bit in (0..u32::BITS).rev() {
        product ^= other * ((one >> bit) & 1);
        other = (other >> 1) ^ (POLYNOMIAL * (other & 1));
    }
    product
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_the_standards_checksum_wherever_the_bytes_are_split() {
        assert_eq!((crc32c(b""), crc32c(b"123456789")), (0, 0xe306_9283));
        let bytes: Vec<u8> = (0..3_000_u32).map(|number| (number * number / 7) as u8).collect();
        let bitwise = |crc: u32, byte: &u8| {
            (0..8).fold(crc ^ u32::from(*byte), |crc, _| (crc >> 1) ^ ((crc & 1) * 0x82f6_3b78))
        };
        let expected = !bytes.iter().fold(u32::MAX, bitwise);
        for (first, rest) in (0..=bytes.len()).map(|at| bytes.split_at(at)) {
            assert_eq!(crc32c_append(crc32c(first), rest), expected, "{}", first.len());
            assert_eq!(crc32c_combine(crc32c(first), crc32c(rest), rest.len()), expected, "{}", first.len());
        }
    }

    #[test]
    fn checksums_of_any_length_combine_as_in_the_library() {
        let mut length = 1_usize;
        while let Some(next) = length.checked_mul(3) {
            length = next + 1;
            let (first, second) = (crc32c(&length.to_le_bytes()), length as u32);
            let expected = crc_fast::checksum_combine(
                CrcAlgorithm::Crc32Iscsi,
                first.into(),
                second.into(),
                length as u64,
            );
            assert_eq!(u64::from(crc32c_combine(first, second, length)), expected, "{length}");
        }
    }
}
