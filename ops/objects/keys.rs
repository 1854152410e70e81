//! The user's keys. The first encrypts, and all decrypt. No message shows a part of one.

use std::{fmt, io};

use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use data_encoding::HEXLOWER_PERMISSIVE;

use crate::StoreRefusal;

const KEY_BYTES: usize = 32;
const KEYS_MAX: usize = 100;

/// Names a key, and tells nothing about it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyId(pub(crate) [u8; 8]);

impl fmt::Display for KeyId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:016x}", self.number())
    }
}

impl KeyId {
    pub(crate) fn number(self) -> u64 {
        u64::from_be_bytes(self.0)
    }
}

/// See the module. It has at least one key.
pub struct KeyRing(Vec<(KeyId, hmac::Key)>);

impl KeyRing {
    /// Reads a file with one key a line, in hexadecimal or Base64. `#` begins a comment.
    ///
    /// # Errors
    /// [`StoreRefusal::Invalid`].
    pub fn read(path: &str) -> Result<KeyRing, StoreRefusal> {
        let text = crate::read_text(path).map_err(|error| error.to_string());
        // Somebody may give the key in the place of its file.
        let shown = if decoded(path).is_some() {
            "with that name"
        } else {
            path
        };
        text.and_then(|text| KeyRing::parse(&text))
            .map_err(|why| StoreRefusal::Invalid(format!("cannot use the key file {shown}: {why}")))
    }

    pub(crate) fn parse(text: &str) -> Result<KeyRing, String> {
        const REMEDY: &str = "make one with `openssl rand -hex 32`";
        let mut keys = Vec::new();
        for (line, number) in text.lines().zip(1..) {
            let word = line.split('#').next().unwrap_or_default().trim();
            if word.is_empty() {
                continue;
            }
            let bytes = decoded(word.trim_matches(['"', '\'']))
                .ok_or_else(|| format!("line {number} is no key of 32 bytes; {REMEDY}"))?;
            let key = hmac::Key::new(hmac::HMAC_SHA256, &bytes);
            let sum = hmac::sign(&key, b"id");
            keys.push((KeyId(std::array::from_fn(|at| sum.as_ref()[at])), key));
        }
        match keys.len() {
            0 => Err(format!("it has no key; {REMEDY}")),
            1..=KEYS_MAX => Ok(KeyRing(keys)),
            _ => Err(format!("it has more than {KEYS_MAX} keys")),
        }
    }

    /// The key of new files.
    pub fn newest(&self) -> KeyId {
        self.0[0].0
    }

    /// The place of a key in its file, from 1 on.
    pub fn place_of(&self, id: KeyId) -> Option<usize> {
        Some(self.0.iter().position(|it| it.0 == id)? + 1)
    }

    pub(crate) fn find(&self, id: KeyId) -> io::Result<&hmac::Key> {
        let found = self.0.iter().find(|it| it.0 == id);
        found.map(|it| &it.1).ok_or_else(|| lacking(id, Some(self)))
    }
}

fn decoded(word: &str) -> Option<[u8; KEY_BYTES]> {
    let bytes = if word.len() == 2 * KEY_BYTES {
        HEXLOWER_PERMISSIVE.decode(word.as_bytes()).ok()
    } else {
        STANDARD.decode(word).ok()
    };
    bytes?.try_into().ok()
}

pub(crate) fn lacking(id: KeyId, given: Option<&KeyRing>) -> io::Error {
    let message = match given {
        None => format!("it is encrypted with key {id}; give the key file"),
        Some(KeyRing(keys)) => {
            let ids: Vec<_> = keys.iter().map(|it| it.0.to_string()).collect();
            format!(
                "wrong key: it is encrypted with key {id}, and the key file has only {}; add that key",
                ids.join(", ")
            )
        }
    };
    io::Error::new(io::ErrorKind::PermissionDenied, message)
}
