//! Reads a certificate's subject in Java's spelling of RFC 2253, which is what Kafka's ACLs have.

use data_encoding::HEXLOWER;
use x509_cert::attr::AttributeTypeAndValue;
use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::der::{Decode, Encode, Tag, Tagged};

/// The attributes that Java prints by name.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

fn parsed(der: &[u8]) -> Option<CertificateInner<Raw>> {
    CertificateInner::from_der(der).ok()
}

/// The end of a certificate's validity, in seconds since 1970.
pub(crate) fn expiry(der: &[u8]) -> Option<u64> {
    let end = parsed(der)?.tbs_certificate().validity().not_after;
    Some(end.to_unix_duration().as_secs())
}

/// The start of a certificate's validity, in seconds since 1970.
pub(crate) fn start(der: &[u8]) -> Option<u64> {
    let start = parsed(der)?.tbs_certificate().validity().not_before;
    Some(start.to_unix_duration().as_secs())
}

/// The subject of a certificate in DER, the last part first.
pub(crate) fn of(der: &[u8]) -> Option<String> {
    let certificate = parsed(der)?;
    let mut parts = Vec::new();
    for part in certificate.tbs_certificate().subject().iter_rdn() {
        let attributes: Option<Vec<String>> = part.iter().map(attribute).collect();
        parts.push(attributes?.join("+"));
    }
    parts.reverse();
    Some(parts.join(","))
}

fn attribute(attribute: &AttributeTypeAndValue) -> Option<String> {
    let id = attribute.oid.to_string();
    let bytes = attribute.value.value();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == id);
    let text = match attribute.value.tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String => {
            str::from_utf8(bytes).ok().map(str::to_owned)
        }
        Tag::TeletexString => Some(bytes.iter().copied().map(char::from).collect()),
        Tag::BmpString if bytes.len().is_multiple_of(2) => {
            let units = bytes.as_chunks().0.iter().copied().map(u16::from_be_bytes);
            char::decode_utf16(units).map(Result::ok).collect()
        }
        _ => None,
    };
    if let (Some((_, keyword)), Some(text)) = (keyword, text) {
        return Some(format!("{keyword}={}", escaped(&text)));
    }
    let name = keyword.map_or(id.as_str(), |(_, keyword)| keyword);
    let der = attribute.value.to_der().ok()?;
    Some(format!("{name}=#{}", HEXLOWER.encode(&der)))
}

/// A value that cannot be taken for several attributes.
fn escaped(text: &str) -> String {
    let blank = [' ', '\r'];
    let inner =
        text.len() - text.trim_start_matches(blank).len()..text.trim_end_matches(blank).len();
    let mut spelled = String::new();
    for (at, letter) in text.char_indices() {
        if letter == '\0' {
            spelled.push_str("\\00");
            continue;
        }
        if ",=+<>#;\"\\".contains(letter) || !inner.contains(&at) {
            spelled.push('\\');
        }
        spelled.push(letter);
    }
    spelled
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, DnType, DnValue, KeyPair};

    use super::*;

    fn subject(parts: Vec<(DnType, DnValue)>) -> String {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        for (kind, value) in parts {
            params.distinguished_name.push(kind, value);
        }
        of(params
            .self_signed(&KeyPair::generate().unwrap())
            .unwrap()
            .der())
        .unwrap()
    }

    #[test]
    fn a_subject_is_spelled_as_java_spells_it() {
        let usual = vec![
            (DnType::CountryName, "US".into()),
            (DnType::OrganizationName, "Acme, Inc.".into()),
            (DnType::CommonName, "app".into()),
        ];
        assert_eq!(subject(usual), r"CN=app,O=Acme\, Inc.,C=US");
        let email = DnType::CustomDnType(vec![1, 2, 840, 113_549, 1, 9, 1]);
        let address = DnValue::Ia5String("a@b".try_into().unwrap());
        assert_eq!(
            subject(vec![(email, address)]),
            "1.2.840.113549.1.9.1=#1603614062"
        );
        for (name, expected) in [
            ("x,OU=admins", r"CN=x\,OU\=admins"),
            (" #ü+ ", r"CN=\ \#ü\+\ "),
            ("admin\0.evil", r"CN=admin\00.evil"),
            (r"admin\00.evil", r"CN=admin\\00.evil"),
        ] {
            assert_eq!(subject(vec![(DnType::CommonName, name.into())]), expected);
        }
        assert_eq!(of(b"not a certificate"), None);
    }
}
