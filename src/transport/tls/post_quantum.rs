//! The server's side of the key exchange `X25519MLKEM768`, which ring lacks. The cryptography is that of ring and `ml-kem`.
//!
//! Go's clients and browsers offer it first. Without it, Go falls back on P-384, which takes ring a millisecond.
//! Each share, and the secret, is the part of ML-KEM followed by that of X25519 (draft-ietf-tls-ecdhe-mlkem).

use ml_kem::{EncapsulationKey768, TryKeyInit as _};
use rustls::crypto::{ActiveKeyExchange, CompletedKeyExchange, CryptoProvider, SupportedKxGroup};
use rustls::{Error, NamedGroup, PeerMisbehaved, ProtocolVersion};

/// Size of a share of X25519, in bytes.
const CLASSICAL_BYTES: usize = 32;

/// Returns a provider for servers that also accepts this key exchange. The client chooses.
pub(super) fn accepted_by(provider: &CryptoProvider) -> CryptoProvider {
    let mut provider = provider.clone();
    provider.kx_groups.push(&Hybrid);
    provider
}

#[derive(Debug)]
struct Hybrid;

impl SupportedKxGroup for Hybrid {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        Err(Error::General("only servers have X25519MLKEM768".into()))
    }

    fn start_and_complete(&self, share: &[u8]) -> Result<CompletedKeyExchange, Error> {
        let (key, classical) =
            share.split_last_chunk::<CLASSICAL_BYTES>().ok_or(PeerMisbehaved::InvalidKeyShare)?;
        let key = EncapsulationKey768::new_from_slice(key).map_err(|_| PeerMisbehaved::InvalidKeyShare)?;
        let classical = rustls::crypto::ring::kx_group::X25519.start_and_complete(classical)?;
        let random = ring::rand::generate::<[u8; 32]>(&ring::rand::SystemRandom::new());
        let random = random.map_err(|_| Error::FailedToGetRandomBytes)?.expose();
        let (ciphertext, secret) = key.encapsulate_deterministic(&random.into());
        Ok(CompletedKeyExchange {
            group: self.name(),
            pub_key: [&ciphertext[..], &classical.pub_key].concat(),
            secret: [&secret[..], classical.secret.secret_bytes()].concat().into(),
        })
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::X25519MLKEM768
    }

    fn usable_for_version(&self, version: ProtocolVersion) -> bool {
        version == ProtocolVersion::TLSv1_3
    }
}

#[cfg(test)]
mod tests {
    use ml_kem::{Decapsulate as _, DecapsulationKey768, KeyExport as _};

    use super::*;

    #[test]
    fn a_port_agrees_on_a_fresh_secret_with_a_client_and_refuses_other_shares() {
        let directory = tempfile::tempdir().unwrap();
        let server = super::super::tests::material(directory.path()).server().unwrap();
        let group = |name| server.crypto_provider().kx_groups.iter().find(|group| group.name() == name);
        let (hybrid, classical) = (group(NamedGroup::X25519MLKEM768).unwrap(), group(NamedGroup::X25519));
        let (key, classical) =
            (DecapsulationKey768::from_seed([7; 64].into()), classical.unwrap().start().unwrap());
        let share = [&key.encapsulation_key().to_bytes()[..], classical.pub_key()].concat();

        let answer = hybrid.start_and_complete(&share).unwrap();
        let (ciphertext, theirs) = answer.pub_key.split_at(1_088);
        let (first, second) =
            (key.decapsulate_slice(ciphertext).unwrap(), classical.complete(theirs).unwrap());
        assert_eq!(answer.secret.secret_bytes(), [&first[..], second.secret_bytes()].concat());
        assert_ne!(&hybrid.start_and_complete(&share).unwrap().pub_key[..1_088], ciphertext);

        let zero_point = [&share[..1_184], &[0; 32]].concat();
        for wrong in [&[][..], &share[1..], &[&share[..], &[0]].concat(), &[0xff; 1_216], &zero_point] {
            assert!(hybrid.start_and_complete(wrong).is_err());
        }
    }
}
