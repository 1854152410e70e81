//! Encrypts the records of TLS 1.3 with AES-GCM from where their text lies.
//!
//! rustls first copies the text. For records from a broker's memory, that copy waits for each line
//! of the cache, which the cipher fetches while it computes. All else stays with rustls.

use std::sync::LazyLock;

use aws_lc_rs::aead::{self, Aad, Algorithm, TlsProtocolId, TlsRecordSealingKey};
use rustls::crypto::aws_lc_rs::cipher_suite::{TLS13_AES_128_GCM_SHA256, TLS13_AES_256_GCM_SHA384};
use rustls::crypto::cipher::{
    AeadKey, Iv, MessageDecrypter, MessageEncrypter, Nonce, OutboundChunks, OutboundOpaqueMessage,
    OutboundPlainMessage, PrefixedPayload, Tls13AeadAlgorithm, UnsupportedOperationError,
    make_tls13_aad,
};
use rustls::{
    CipherSuiteCommon, ConnectionTrafficSecrets, ContentType, Error, ProtocolVersion,
    SupportedCipherSuite, Tls13CipherSuite,
};

/// The record's type and the tag follow its text.
const TRAILER_BYTES: usize = 1 + 16;
static ZEROS: [u8; 1 << 10] = [0; 1 << 10];

static CIPHERS: [Direct; 2] = [
    Direct(&TLS13_AES_128_GCM_SHA256, &aead::AES_128_GCM),
    Direct(&TLS13_AES_256_GCM_SHA384, &aead::AES_256_GCM),
];
static SUITES: LazyLock<[Tls13CipherSuite; 2]> = LazyLock::new(|| {
    CIPHERS.each_ref().map(|cipher| Tls13CipherSuite {
        common: CipherSuiteCommon {
            ..cipher.usual().common
        },
        aead_alg: cipher,
        ..*cipher.usual()
    })
});

/// The same suite without the copy, if there is one.
pub(crate) fn direct(suite: SupportedCipherSuite) -> SupportedCipherSuite {
    let same = SUITES.iter().find(|own| own.common.suite == suite.suite());
    same.map_or(suite, SupportedCipherSuite::Tls13)
}

struct Direct(&'static SupportedCipherSuite, &'static Algorithm);

impl Direct {
    fn usual(&self) -> &'static Tls13CipherSuite {
        self.0.tls13().expect("a suite of TLS 1.3")
    }
}

impl Tls13AeadAlgorithm for Direct {
    fn encrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageEncrypter> {
        // Such a key refuses a nonce that it has used.
        let key = TlsRecordSealingKey::new(self.1, TlsProtocolId::TLS13, key.as_ref());
        Box::new(Sealer(key.expect("it has `key_len` bytes"), iv))
    }

    fn decrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageDecrypter> {
        self.usual().aead_alg.decrypter(key, iv)
    }

    fn key_len(&self) -> usize {
        self.1.key_len()
    }

    fn extract_keys(
        &self,
        key: AeadKey,
        iv: Iv,
    ) -> Result<ConnectionTrafficSecrets, UnsupportedOperationError> {
        self.usual().aead_alg.extract_keys(key, iv)
    }
}

struct Sealer(TlsRecordSealingKey, Iv);

impl MessageEncrypter for Sealer {
    fn encrypt(
        &mut self,
        message: OutboundPlainMessage<'_>,
        sequence: u64,
    ) -> Result<OutboundOpaqueMessage, Error> {
        let text_bytes = message.payload.len();
        let kind = message.typ.to_array();
        let total = self.encrypted_payload_len(text_bytes);
        let nonce = aead::Nonce::assume_unique_for_key(Nonce::new(&self.1, sequence).0);
        let aad = Aad::from(make_tls13_aad(total));
        let mut record = PrefixedPayload::with_capacity(total);
        let sealed = if let Some(text) = in_one_piece(&message.payload) {
            for at in (0..total).step_by(ZEROS.len()) {
                record.extend_from_slice(&ZEROS[..ZEROS.len().min(total - at)]);
            }
            let (body, trailer) = record.as_mut().split_at_mut(text_bytes);
            self.0
                .seal_out_of_place_scatter(nonce, aad, text, body, &kind, trailer)
        } else {
            record.extend_from_chunks(&message.payload);
            record.extend_from_slice(&kind);
            self.0.seal_in_place_append_tag(nonce, aad, &mut record)
        };
        sealed.map_err(|_| Error::EncryptError)?;
        // On the wire, each record of TLS 1.3 looks like data of TLS 1.2.
        let kind = ContentType::ApplicationData;
        let version = ProtocolVersion::TLSv1_2;
        Ok(OutboundOpaqueMessage::new(kind, version, record))
    }

    fn encrypted_payload_len(&self, text_bytes: usize) -> usize {
        text_bytes + TRAILER_BYTES
    }
}

fn in_one_piece<'a>(text: &OutboundChunks<'a>) -> Option<&'a [u8]> {
    match *text {
        OutboundChunks::Single(piece) => Some(piece),
        OutboundChunks::Multiple { chunks, start, end } => {
            let mut before = 0;
            for chunk in chunks {
                if start < before + chunk.len() {
                    return chunk.get(start - before..end - before);
                }
                before += chunk.len();
            }
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_record_equals_that_of_rustls() {
        let text: Vec<u8> = (1..=251).cycle().take(3_000).collect();
        let chunks = [&text[..10], &[], &text[10..2_500], &text[2_500..]];
        let whole = OutboundChunks::new(&chunks);
        // Only a key of 256 bits can be made outside of rustls. All suites share the code.
        let direct = &CIPHERS[1];
        let mut both = [direct, direct.usual().aead_alg]
            .map(|cipher| cipher.encrypter([7; 32].into(), [9; 12].into()));
        let bounds = [0, 1, 9, 10, 11, 1_017, 2_499, 2_500, 2_501, 3_000];
        let ranges = bounds.map(|start| bounds.map(|end| (start.min(end), start.max(end))));
        for (sequence, (start, end)) in (0..).zip(ranges.concat()) {
            let payload = whole.split_at(end).0.split_at(start).1;
            for (sequence, payload) in (2 * sequence..).zip([payload, text[start..end].into()]) {
                let [own, usual] = both.each_mut().map(|sealer| {
                    let message = OutboundPlainMessage {
                        typ: ContentType::Alert,
                        version: ProtocolVersion::TLSv1_3,
                        payload: payload.clone(),
                    };
                    sealer.encrypt(message, sequence).unwrap().encode()
                });
                assert!(own == usual, "{start}..{end}");
            }
        }
    }
}
