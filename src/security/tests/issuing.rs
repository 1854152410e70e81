//! Makes certificates and keys in the shapes that OpenSSL's commands give them.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose,
    GeneralSubtree, IsCa, Issuer, KeyPair, NameConstraints, SanType, SigningKey,
};
use x509_cert::der::asn1::{Any, BitString};
use x509_cert::der::{Decode, Encode};

use super::*;

fn pem(label: &str, der: &[u8]) -> String {
    let lines: Vec<_> = der.chunks(48).map(|line| STANDARD.encode(line)).collect();
    let body = lines.join("\n");
    format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n")
}

/// `extensions` has the lines of OpenSSL's `-extfile`, with spaces between them.
fn parameters(common_name: &str, extensions: &str, days: i64) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params
        .distinguished_name
        .push(DnType::CommonName, common_name);
    params.not_before = SystemTime::now().into();
    params.not_after = params.not_before + time::Duration::days(days);
    params.use_authority_key_identifier_extension = true;
    for extension in extensions.split_whitespace() {
        match extension.rsplit_once([':', '=']).unwrap() {
            ("basicConstraints=CA", "TRUE") => {
                params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            }
            ("basicConstraints=CA", "FALSE") => params.is_ca = IsCa::ExplicitNoCa,
            ("subjectAltName=DNS", host) => {
                params.subject_alt_names = vec![SanType::DnsName(host.try_into().unwrap())];
            }
            ("extendedKeyUsage", "serverAuth") => {
                params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
            }
            ("extendedKeyUsage", "clientAuth") => {
                params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
            }
            ("nameConstraints=permitted;DNS", domain) => {
                params.name_constraints = Some(NameConstraints {
                    permitted_subtrees: vec![GeneralSubtree::DnsName(domain.to_owned())],
                    excluded_subtrees: Vec::new(),
                });
            }
            _ => panic!("{extension} is not known here"),
        }
    }
    params
}

/// A key in PKCS #1, as `openssl genrsa -traditional` writes it.
pub(super) fn traditional_rsa_key() -> String {
    let key = KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).unwrap();
    // PKCS #8 puts a version and an algorithm before it.
    let parts = Vec::<Any>::from_der(key.serialized_der()).unwrap();
    pem("RSA PRIVATE KEY", parts[2].value())
}

impl Folder {
    pub(super) fn text(&self, name: &str) -> String {
        fs::read_to_string(self.dir.path().join(name)).unwrap()
    }

    fn certificate(&self, name: &str) -> Vec<u8> {
        tls::certificates(self.text(&format!("{name}.pem")).as_bytes()).unwrap()[0].to_vec()
    }

    fn key(&self, name: &str) -> KeyPair {
        KeyPair::from_pem(&self.text(&format!("{name}.key"))).unwrap()
    }

    fn new_key(&self, name: &str) -> KeyPair {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        self.write(&format!("{name}.key"), &key.serialize_pem());
        key
    }

    /// As `openssl req -x509`: an authority that names localhost only in its subject.
    pub(super) fn sign_itself(&self, name: &str, days: i64) {
        let params = parameters("localhost", "basicConstraints=CA:TRUE", days);
        let certificate = params.self_signed(&self.new_key(name)).unwrap();
        self.write(&format!("{name}.pem"), &certificate.pem());
    }

    /// As `openssl x509 -req`, which signs even if the issuer is no authority.
    pub(super) fn sign(&self, name: &str, common_name: &str, issuer: &str, extensions: &str) {
        let subject = subject::of(&self.certificate(issuer)).unwrap();
        let of_issuer = parameters(subject.strip_prefix("CN=").unwrap(), "", 30);
        let issuer = Issuer::new(of_issuer, self.key(issuer));
        let params = parameters(common_name, extensions, 30);
        let certificate = params.signed_by(&self.new_key(name), &issuer).unwrap();
        self.write(&format!("{name}.pem"), &certificate.pem());
    }

    /// X.509 version 1, which OpenSSL before 3.2 writes without `-extfile`. rcgen has only 3.
    pub(super) fn sign_version_1(&self, name: &str, common_name: &str, issuer: &str) {
        self.sign(name, common_name, issuer, "");
        let mut parts = Vec::<Any>::from_der(&self.certificate(name)).unwrap();
        let fields = Vec::<Any>::from_der(&parts[0].to_der().unwrap()).unwrap();
        // These six fields lie between the version and the extensions.
        let content = fields[1..7].to_vec().to_der().unwrap();
        let signature = self.key(issuer).sign(&content).unwrap();
        parts[0] = Any::from_der(&content).unwrap();
        parts[2] = Any::encode_from(&BitString::from_bytes(&signature).unwrap()).unwrap();
        let certificate = pem("CERTIFICATE", &parts.to_der().unwrap());
        self.write(&format!("{name}.pem"), &certificate);
    }
}
