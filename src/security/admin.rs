//! The first admin, whose password is in a file on each node and never in the metadata.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use streambus_auth::files;
use streambus_auth::scram::{Credential, Hash};
use streambus_settings::security::SecurityConfig;

use crate::error::SecurityError;
use crate::watched::{Content, NamedFile, Watched};

#[derive(Debug)]
pub(crate) struct FirstAdmin {
    pub(crate) name: String,
    pub(crate) password: Watched<AdminPassword>,
}

pub(crate) struct AdminPassword {
    text: String,
    /// Random. It stands for this password in the sessions that began with it.
    pub(crate) stamp: [u8; 32],
    /// For SHA-256 and SHA-512, with the last salts that were used.
    hashed: [ArcSwapOption<Credential>; 2],
}

impl FirstAdmin {
    pub(crate) fn load(config: &SecurityConfig) -> Result<Option<FirstAdmin>, SecurityError> {
        let (Some(name), Some(path)) = (&config.admin_user, &config.admin_password_file) else {
            return Ok(None);
        };
        let file = NamedFile {
            setting: "security.admin_password_file".to_owned(),
            path: path.into(),
        };
        let make = |contents: &[Content<'_>]| {
            Ok(AdminPassword {
                text: contents[0].parse(files::secret)?,
                stamp: streambus_auth::random_bytes(),
                hashed: Default::default(),
            })
        };
        Ok(Some(FirstAdmin {
            name: name.clone(),
            password: Watched::load(vec![file], make)?,
        }))
    }
}

impl AdminPassword {
    fn slot(&self, hash: Hash) -> &ArcSwapOption<Credential> {
        &self.hashed[usize::from(hash == Hash::Sha512)]
    }

    /// The credential with the salt of `like`, if it was computed before.
    pub(crate) fn known(&self, like: &Credential) -> Option<Credential> {
        let known = self.slot(like.hash).load_full()?;
        (known.salt == like.salt && known.iterations == like.iterations).then(|| (*known).clone())
    }

    /// The credential with the salt of `like`. This may take milliseconds.
    pub(crate) fn credential(&self, like: &Credential) -> Credential {
        self.known(like).unwrap_or_else(|| {
            let credential = like.with_password(self.text.as_bytes());
            self.slot(like.hash)
                .store(Some(Arc::new(credential.clone())));
            credential
        })
    }
}
