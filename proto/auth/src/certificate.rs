//! What a certificate says about itself. Nothing here checks a signature.

use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer, UnixTime};
use x509_cert::certificate::{CertificateInner, Raw, TbsCertificateInner, Version};
use x509_cert::der::oid::{AssociatedOid, ObjectIdentifier};
use x509_cert::der::{Decode, Encode};
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, NameConstraints, SubjectAltName};

pub(crate) const SERVER_AUTH: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.1");
pub(crate) const CLIENT_AUTH: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.2");

/// A certificate of any version of X.509.
pub(crate) struct Certificate(CertificateInner<Raw>);

impl Certificate {
    pub(crate) fn read(der: &[u8]) -> Option<Certificate> {
        CertificateInner::from_der(der).ok().map(Certificate)
    }

    fn body(&self) -> &TbsCertificateInner<Raw> {
        self.0.tbs_certificate()
    }

    fn has<T: AssociatedOid>(&self) -> bool {
        let mut extensions = self.body().extensions().into_iter().flatten();
        extensions.any(|one| one.extn_id == T::OID)
    }

    pub(crate) fn is_version_3(&self) -> bool {
        self.body().version() == Version::V3
    }

    pub(crate) fn is_issued_by(&self, other: &Certificate) -> bool {
        self.body().issuer() == other.body().subject()
    }

    pub(crate) fn limits_names(&self) -> bool {
        self.has::<NameConstraints>()
    }

    /// Whether it may sign others. Old roots do not say so.
    pub(crate) fn is_authority(&self) -> bool {
        match self.body().get_extension::<BasicConstraints>() {
            Ok(Some((_, constraints))) => constraints.ca,
            _ => self.is_issued_by(self),
        }
    }

    /// The name, in DER, by which a server asks for it or for those that it has signed.
    pub(crate) fn hint(&self) -> Option<Vec<u8>> {
        let name = if self.is_authority() {
            self.body().subject()
        } else {
            self.body().issuer()
        };
        name.to_der().ok()
    }

    pub(crate) fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'static>> {
        Some(self.body().subject_public_key_info().to_der().ok()?.into())
    }

    /// Its CN, if it names its host in no other way.
    pub(crate) fn only_name(&self) -> Option<String> {
        let name = self.body().subject().common_name().ok()??;
        (!self.has::<SubjectAltName>()).then(|| name.into())
    }

    /// Checks its dates, and that it is meant for this end of a connection.
    pub(crate) fn check_use(
        &self,
        purpose: ObjectIdentifier,
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let validity = self.body().validity();
        if now.as_secs() < validity.not_before.to_unix_duration().as_secs() {
            return Err(CertificateError::NotValidYet);
        }
        if now.as_secs() > validity.not_after.to_unix_duration().as_secs() {
            return Err(CertificateError::Expired);
        }
        match self.body().get_extension::<ExtendedKeyUsage>() {
            Ok(usage)
                if usage
                    .as_ref()
                    .is_none_or(|(_, all)| all.0.contains(&purpose)) =>
            {
                Ok(())
            }
            _ => Err(CertificateError::InvalidPurpose),
        }
    }
}

/// Puts the certificate of a key first, and each issuer behind what it has signed. `None` if no
/// certificate has the key.
pub(crate) fn in_order(
    mut rest: Vec<CertificateDer<'static>>,
    key: &SubjectPublicKeyInfoDer<'_>,
) -> Option<Vec<CertificateDer<'static>>> {
    let mut take = |fits: &dyn Fn(Certificate) -> bool| {
        let at = rest
            .iter()
            .position(|one| Certificate::read(one).is_some_and(fits))?;
        Some(rest.remove(at))
    };
    let mut chain = vec![take(&|one| {
        one.public_key().is_some_and(|own| own[..] == key[..])
    })?];
    while let Some(last) = chain.last().and_then(|last| Certificate::read(last))
        && let Some(issuer) = take(&|one| last.is_issued_by(&one))
    {
        chain.push(issuer);
    }
    chain.extend(rest);
    Some(chain)
}
