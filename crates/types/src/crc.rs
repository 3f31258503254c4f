//! CRC32C, the checksum of all stored formats and of etcd's hashes.

use crc_fast::{CrcAlgorithm, Digest};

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
        }
    }
}
