//! Turns a PKCS#12 store into PEM. AWS-LC, the library behind our TLS, reads such stores, but has
//! no safe interface for that.

use std::ffi::{CStr, CString};
use std::ptr::{null, null_mut};

use aws_lc_sys as lc;

/// Why a store can't be read. The message follows the name of its file, and shows no secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// It has Java's own format.
    #[error(
        "is a JKS store; convert it with `keytool -importkeystore -srckeystore FILE -destkeystore FILE.p12 -deststoretype PKCS12`"
    )]
    Jks,
    /// The password in this setting is wrong or missing.
    #[error("is a PKCS#12 store, and its password is wrong or missing; check {0}")]
    Password(String),
    /// The library refuses it for this reason.
    #[error(
        "is a PKCS#12 store that can't be read ({0}); it must be whole and have a password and at most one key; or convert it with `openssl pkcs12 -in FILE -nodes -out FILE.pem`"
    )]
    Unreadable(String),
    /// It should list authorities, but has a key with a chain.
    #[error(
        "is a key store; import the authorities into a trust store with `keytool -importcert`, or name their PEM file"
    )]
    NoTrustStore,
}

/// As [`to_pem`], for the authorities to trust.
///
/// # Errors
/// Also for a key beside several certificates. Java does not trust the issuers in a key's chain,
/// and the library does not tell them from trusted entries.
pub fn to_trusted_pem(
    content: &[u8],
    password: &str,
    setting: &str,
) -> Result<Vec<u8>, StoreError> {
    let pem = to_pem(content, password, setting)?;
    let count = |marker: &str| String::from_utf8_lossy(&pem).matches(marker).count();
    if pem != content && count("BEGIN PRIVATE KEY") > 0 && count("BEGIN CERTIFICATE") > 1 {
        return Err(StoreError::NoTrustStore);
    }
    Ok(pem)
}

/// The certificates and the key of a store. Any other content is returned as it is. `setting` is
/// what errors call the password.
///
/// # Errors
/// What is wrong with the store.
pub fn to_pem(content: &[u8], password: &str, setting: &str) -> Result<Vec<u8>, StoreError> {
    let in_sequence = match content {
        [0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] => return Err(StoreError::Jks),
        [0x30, length, rest @ ..] => rest.get(usize::from(length.saturating_sub(0x80))..),
        _ => None,
    };
    // A store begins with its version, 3.
    if !in_sequence.is_some_and(|rest| rest.starts_with(&[2, 1, 3])) {
        return Ok(content.to_vec());
    }
    let wrong = || StoreError::Password(setting.to_owned());
    let password = CString::new(password).map_err(|_| wrong())?;
    Conversion::new().run(content, &password).ok_or_else(|| {
        // SAFETY: the call takes no pointer.
        let code = unsafe { lc::ERR_get_error() };
        if lc::ERR_GET_REASON(code) == lc::PKCS8_R_INCORRECT_PASSWORD {
            return wrong();
        }
        // SAFETY: the call returns a static string, also for an unknown code.
        let reason = unsafe { CStr::from_ptr(lc::ERR_reason_error_string(code)) };
        StoreError::Unreadable(reason.to_string_lossy().into_owned())
    })
}

/// Owns the objects of the library. Only the key may be null.
struct Conversion {
    key: *mut lc::EVP_PKEY,
    certificates: *mut lc::OPENSSL_STACK,
    pem: *mut lc::BIO,
}

impl Conversion {
    fn new() -> Conversion {
        lc::init();
        // SAFETY: the call takes no pointer.
        unsafe { lc::ERR_clear_error() };
        // SAFETY: both calls only allocate.
        let (certificates, pem) =
            unsafe { (lc::OPENSSL_sk_new_null(), lc::BIO_new(lc::BIO_s_mem())) };
        assert!(!certificates.is_null() && !pem.is_null(), "out of memory");
        Conversion {
            key: null_mut(),
            certificates,
            pem,
        }
    }

    fn certificates(&self) -> impl Iterator<Item = *mut lc::X509> {
        // SAFETY: the stack is live.
        let count = unsafe { lc::OPENSSL_sk_num(self.certificates) };
        // SAFETY: the index is within it.
        (0..count).map(|index| unsafe { lc::OPENSSL_sk_value(self.certificates, index) }.cast())
    }

    fn run(mut self, store: &[u8], password: &CStr) -> Option<Vec<u8>> {
        let succeeded = |status| (status == 1).then_some(());
        let mut input = lc::CBS {
            data: store.as_ptr(),
            len: store.len(),
        };
        let (key, stack) = (&raw mut self.key, self.certificates.cast());
        // SAFETY: all arguments outlive the call. After a failure it leaves no key or certificate.
        succeeded(unsafe {
            lc::PKCS12_get_key_and_certs(key, stack, &raw mut input, password.as_ptr())
        })?;
        for certificate in self.certificates() {
            // SAFETY: both are live.
            succeeded(unsafe { lc::PEM_write_bio_X509(self.pem, certificate) })?;
        }
        if !self.key.is_null() {
            // SAFETY: both are live. Without a cipher, the other arguments are not used.
            succeeded(unsafe {
                lc::PEM_write_bio_PrivateKey(
                    self.pem,
                    self.key,
                    null(),
                    null(),
                    0,
                    None,
                    null_mut(),
                )
            })?;
        }
        let (mut bytes, mut length) = (null(), 0);
        // SAFETY: the buffer is live.
        succeeded(unsafe { lc::BIO_mem_contents(self.pem, &raw mut bytes, &raw mut length) })?;
        if length == 0 {
            return Some(Vec::new());
        }
        // SAFETY: the buffer has this many bytes.
        Some(unsafe { std::slice::from_raw_parts(bytes, length) }.to_vec())
    }
}

impl Drop for Conversion {
    fn drop(&mut self) {
        // SAFETY: each object has no other owner, and is freed once. A null key is allowed.
        unsafe {
            self.certificates().for_each(|it| lc::X509_free(it));
            lc::OPENSSL_sk_free(self.certificates);
            lc::EVP_PKEY_free(self.key);
            lc::BIO_free(self.pem);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A self-signed certificate and its key, from `openssl pkcs12 -export -passout pass:first`.
    const STORE: &[u8] = include_bytes!("sample.p12");

    #[test]
    fn a_store_opens_only_with_its_password() {
        let pem = String::from_utf8(to_pem(STORE, "first", "it").unwrap()).unwrap();
        let markers: Vec<_> = pem
            .lines()
            .filter_map(|it| it.strip_prefix("-----BEGIN "))
            .collect();
        assert_eq!(markers, ["CERTIFICATE-----", "PRIVATE KEY-----"]);
        assert_eq!(to_pem(pem.as_bytes(), "", "it").unwrap(), pem.as_bytes());
        for wrong in ["", "second", "first\0"] {
            assert_eq!(
                to_pem(STORE, wrong, "it"),
                Err(StoreError::Password("it".to_owned()))
            );
        }
        assert!(matches!(
            to_pem(&STORE[..99], "first", "it"),
            Err(StoreError::Unreadable(_))
        ));
        assert_eq!(to_pem(b"\xfe\xed\xfe\xed", "", "it"), Err(StoreError::Jks));
    }

    #[test]
    fn no_bytes_give_another_key() {
        let sound = to_pem(STORE, "first", "it").unwrap();
        streambus_shards::sim::mutated(&[STORE.to_vec()], |bytes| {
            if let Ok(pem) = to_pem(bytes, "first", "it") {
                assert!(pem == sound || pem == *bytes);
            }
        });
    }
}
