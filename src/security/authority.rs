//! A small certificate authority, for clusters that have none.

use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use streambus_auth::tls::{self, PemError};

/// The value of `cluster.tls_node_subjects` for the nodes of such an authority.
pub const NODE_SUBJECTS: &str = "CN=[^,]*,OU=StreamBus nodes";
const NODE_UNIT: &str = "StreamBus nodes";
const AUTHORITY_DAYS: u32 = 3_650;
/// Certificates begin a little earlier, because clocks differ.
const SKEW: Duration = Duration::from_hours(1);

/// A certificate and its key, as PEM.
pub struct PemPair {
    /// The certificate.
    pub certificate: String,
    /// The key.
    pub key: String,
}

/// Signs certificates.
pub struct Authority(Issuer<'static, KeyPair>);

/// Why an authority can't sign.
#[derive(Debug, thiserror::Error)]
pub enum AuthorityError {
    /// Its key can't be decoded.
    #[error("its key is not PEM")]
    Key,
    /// Its certificate can't be decoded.
    #[error(transparent)]
    Certificate(#[from] PemError),
    /// [`Authority::create`] has not made this pair.
    #[error("its certificate and key are not a pair that StreamBus has made")]
    Foreign,
    /// The library refuses a name, or fails.
    #[error(transparent)]
    Signing(#[from] rcgen::Error),
}

fn parameters(
    name: &str,
    unit: Option<&str>,
    hosts: &[String],
    days: u32,
) -> Result<CertificateParams, AuthorityError> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    if let Some(unit) = unit {
        params
            .distinguished_name
            .push(DnType::OrganizationalUnitName, unit);
    }
    params.distinguished_name.push(DnType::CommonName, name);
    let now = time::OffsetDateTime::from(SystemTime::now());
    params.not_before = now - SKEW;
    params.not_after = now + Duration::from_hours(24) * days;
    Ok(params)
}

/// The name follows from the key, so that the key alone can sign again later.
fn own_parameters(key: &KeyPair) -> Result<CertificateParams, AuthorityError> {
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, key.public_key_raw());
    let id = u32::from_be_bytes(*digest.as_ref().first_chunk().expect("it has 32 bytes"));
    let mut params = parameters(
        &format!("StreamBus authority {id:08x}"),
        None,
        &[],
        AUTHORITY_DAYS,
    )?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(params)
}

impl Authority {
    /// Makes a new authority. Returns its certificate and key.
    ///
    /// # Errors
    /// Only if the library fails.
    pub fn create() -> Result<PemPair, AuthorityError> {
        let key = new_key()?;
        let certificate = own_parameters(&key)?.self_signed(&key);
        Ok(PemPair {
            certificate: certificate?.pem(),
            key: key.serialize_pem(),
        })
    }

    /// The authority that [`Authority::create`] has made.
    ///
    /// # Errors
    /// If the pair is of another authority, or does not belong together.
    pub fn open(pair: &PemPair) -> Result<Authority, AuthorityError> {
        let key = KeyPair::from_pem(&pair.key).map_err(|_| AuthorityError::Key)?;
        let params = own_parameters(&key)?;
        let expected = params.self_signed(&key)?;
        let found = tls::certificates(pair.certificate.as_bytes())?;
        if !found
            .iter()
            .any(|one| crate::subject::of(one) == crate::subject::of(expected.der()))
        {
            return Err(AuthorityError::Foreign);
        }
        Ok(Authority(Issuer::new(params, key)))
    }

    /// The certificate of a node, as a server for all `hosts` and as a client of other nodes.
    ///
    /// # Errors
    /// If a host is neither a name nor an address.
    pub fn node(&self, name: &str, hosts: &[String], days: u32) -> Result<PemPair, AuthorityError> {
        let mut params = parameters(name, Some(NODE_UNIT), hosts, days)?;
        params
            .extended_key_usages
            .push(ExtendedKeyUsagePurpose::ServerAuth);
        self.sign(params)
    }

    /// The certificate of a client, with the subject `CN=name`.
    ///
    /// # Errors
    /// Only if the library fails.
    pub fn client(&self, name: &str, days: u32) -> Result<PemPair, AuthorityError> {
        self.sign(parameters(name, None, &[], days)?)
    }

    fn sign(&self, mut params: CertificateParams) -> Result<PemPair, AuthorityError> {
        params
            .extended_key_usages
            .push(ExtendedKeyUsagePurpose::ClientAuth);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        let key = new_key()?;
        let certificate = params.signed_by(&key, &self.0);
        Ok(PemPair {
            certificate: certificate?.pem(),
            key: key.serialize_pem(),
        })
    }
}

/// Every client knows P-256, and its handshakes are the fastest.
fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}
