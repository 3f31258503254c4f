//! Stands in for `keys` without the feature `encryption`: no key file can be read.

use std::io::{self, Read};
use std::sync::Arc;

pub(super) enum Keys {}

impl Keys {
    pub(super) fn parse(_: &[u8]) -> Result<Self, String> {
        Err(super::WITHOUT_ENCRYPTION.into())
    }

    pub(super) fn with(&self, _: &Self) -> Arc<Self> {
        match *self {}
    }

    pub(super) fn names(&self) -> Vec<String> {
        match *self {}
    }

    pub(super) fn encrypt(&self) -> io::Result<Encrypting> {
        match *self {}
    }

    pub(super) fn decrypt(&self, _: impl Read) -> io::Result<Option<Box<dyn Read + Send>>> {
        match *self {}
    }

    pub(super) fn each_decrypts(&self, _: &[String], _: &[u8]) -> bool {
        match *self {}
    }
}

pub(super) enum Encrypting {}

impl Encrypting {
    pub(super) fn add(&mut self, _: &[u8]) -> io::Result<Vec<u8>> {
        match *self {}
    }

    pub(super) fn finish(self, _: &[u8]) -> io::Result<Vec<u8>> {
        match self {}
    }
}
