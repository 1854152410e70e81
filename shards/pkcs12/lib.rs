//! Turns a PKCS#12 store or an encrypted key into plain PEM. AWS-LC, the library behind our TLS,
//! reads them, but has no safe interface for that.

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
    /// It is PEM, and the password in this setting does not open its key.
    #[error(
        "has a key that its password does not open; check {0}, or remove the passphrase with `openssl pkey -in FILE -out NEW`"
    )]
    Passphrase(String),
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
    let pem = open(content, password, setting, false)?;
    let count = |marker: &str| String::from_utf8_lossy(&pem).matches(marker).count();
    if pem != content && count("BEGIN PRIVATE KEY") > 0 && count("BEGIN CERTIFICATE") > 1 {
        return Err(StoreError::NoTrustStore);
    }
    Ok(pem)
}

/// The key of a store with its chain, or all certificates of a store without a key. PEM is returned
/// whole, with its key decrypted if there is a password. `setting` is what errors call that.
///
/// # Errors
/// What is wrong with the store.
pub fn to_pem(content: &[u8], password: &str, setting: &str) -> Result<Vec<u8>, StoreError> {
    let text = String::from_utf8_lossy(content);
    let encrypted = ["-----BEGIN ENCRYPTED PRIVATE KEY", "Proc-Type: 4,ENCRYPTED"];
    if password.is_empty() || !encrypted.iter().any(|marker| text.contains(marker)) {
        return open(content, password, setting, true);
    }
    let blocks = text
        .split("-----BEGIN ")
        .skip(1)
        .map(|block| format!("-----BEGIN {block}\n"));
    let (keys, others): (Vec<_>, Vec<_>) = blocks.partition(|it| it.contains("PRIVATE KEY-----"));
    let key = Conversion::new().decrypt(&keys.concat(), password);
    let key = key.ok_or_else(|| StoreError::Passphrase(setting.to_owned()))?;
    Ok([others.concat().into_bytes(), key].concat())
}

fn open(
    content: &[u8],
    password: &str,
    setting: &str,
    only_chain: bool,
) -> Result<Vec<u8>, StoreError> {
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
    Conversion::new()
        .run(content, &password, only_chain)
        .ok_or_else(|| {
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

fn succeeded(status: i32) -> Option<()> {
    (status == 1).then_some(())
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

    /// The certificate of the key, and each issuer behind what it has signed. The library does not
    /// tell them from trusted entries, such as an earlier certificate of the same key or authority.
    /// So among several, the one that ends last counts.
    fn chain(&self) -> Vec<*mut lc::X509> {
        let end = |certificate| {
            let mut seconds = 0;
            // SAFETY: the certificate is live, and has an end.
            unsafe {
                lc::ASN1_TIME_to_posix(lc::X509_get0_notAfter(certificate), &raw mut seconds)
            };
            seconds
        };
        // SAFETY: both are live and have names. The key is checked for null.
        let has_signed = |issuer: *mut lc::X509, signed: *mut lc::X509| unsafe {
            let name = lc::X509_get_subject_name(issuer);
            let key = lc::X509_get0_pubkey(issuer);
            lc::X509_NAME_cmp(name, lc::X509_get_issuer_name(signed)) == 0
                && !key.is_null()
                && lc::X509_verify(signed, key) == 1
        };
        // SAFETY: both are live, because the caller has checked the key.
        let has_key =
            |it: &*mut lc::X509| unsafe { lc::X509_check_private_key(*it, self.key) == 1 };
        let own = self.certificates().filter(has_key);
        let mut chain = Vec::from_iter(own.max_by_key(|it| (!has_signed(*it, *it), end(*it))));
        while let Some(last) = chain.last().copied().filter(|it| !has_signed(*it, *it)) {
            let issuers = self
                .certificates()
                .filter(|it| !chain.contains(it) && has_signed(*it, last));
            let Some(issuer) = issuers.max_by_key(|it| end(*it)) else {
                break;
            };
            chain.push(issuer);
        }
        chain
    }

    fn decrypt(mut self, pem: &str, password: &str) -> Option<Vec<u8>> {
        // People paste keys indented, or with spaces for the line breaks.
        let parts = pem.split("-----").map(|part| match part.trim() {
            marker if marker.ends_with("PRIVATE KEY") => format!("-----{marker}-----\n"),
            body if body.contains(':') => format!("{body}\n"),
            body => body
                .split_whitespace()
                .flat_map(|line| [line, "\n"])
                .collect(),
        });
        let pem = parts.collect::<String>();
        let password = CString::new(password).ok()?;
        // SAFETY: the text outlives the reader, which is freed once. The password is only read.
        unsafe {
            let reader = lc::BIO_new_mem_buf(pem.as_ptr().cast(), pem.len().try_into().ok()?);
            assert!(!reader.is_null(), "out of memory");
            let password = password.as_ptr().cast_mut().cast();
            self.key = lc::PEM_read_bio_PrivateKey(reader, null_mut(), None, password);
            lc::BIO_free(reader);
        }
        succeeded((!self.key.is_null()).into())?;
        self.with_key()
    }

    fn run(mut self, store: &[u8], password: &CStr, only_chain: bool) -> Option<Vec<u8>> {
        let mut input = lc::CBS {
            data: store.as_ptr(),
            len: store.len(),
        };
        let key = &raw mut self.key;
        let stack = self.certificates.cast();
        // SAFETY: all arguments outlive the call. After a failure it leaves no key or certificate.
        succeeded(unsafe {
            lc::PKCS12_get_key_and_certs(key, stack, &raw mut input, password.as_ptr())
        })?;
        let chain = (only_chain && !self.key.is_null()).then(|| self.chain());
        let chain = chain.filter(|it| !it.is_empty());
        for certificate in chain.unwrap_or_else(|| self.certificates().collect()) {
            // SAFETY: both are live.
            succeeded(unsafe { lc::PEM_write_bio_X509(self.pem, certificate) })?;
        }
        self.with_key()
    }

    /// The text so far, and then the key.
    fn with_key(self) -> Option<Vec<u8>> {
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
        let mut bytes = null();
        let mut length = 0;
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
    fn a_key_store_gives_only_the_chain_of_its_key() {
        // Before the key's entry, it trusts a stranger and an expired root with the issuer's name.
        let pem = to_pem(include_bytes!("crowded.p12"), "second", "it").unwrap();
        let pem = String::from_utf8(pem).unwrap();
        let (chain, _) = pem.split_once("-----BEGIN PRIVATE").unwrap();
        assert_eq!(chain, include_str!("crowded-chain.pem"));
    }

    #[test]
    fn an_encrypted_key_opens_with_its_password() {
        // The key of the sample, from `openssl pkcs12 -passout pass:second`.
        let text = include_str!("encrypted.pem");
        let plain = to_pem(STORE, "first", "it").unwrap();
        let words = |pem: &[u8]| {
            String::from_utf8_lossy(pem)
                .split_whitespace()
                .collect::<String>()
        };
        for pem in [text, &text.replace('\n', " ")] {
            assert_eq!(
                words(&to_pem(pem.as_bytes(), "second", "it").unwrap()),
                words(&plain)
            );
        }
        let wrong = to_pem(text.as_bytes(), "first", "it");
        assert_eq!(wrong, Err(StoreError::Passphrase("it".to_owned())));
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
