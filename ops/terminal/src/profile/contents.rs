//! A profile with the contents of its files, for a node that connects in its name.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use streambus_auth::SaslMechanism::{self, BuiltIn, Gssapi};
use streambus_auth::files::read_secret;
use streambus_client::security::Mechanism;

use super::{ProfileError, ProfileFault, ProfileFile, path_of};

/// What a profile and its files say. It has no `Debug`, because it holds secrets.
#[derive(Default)]
pub struct ProfileContents {
    /// The addresses of some brokers.
    pub bootstrap: Option<String>,
    /// Whether it uses TLS.
    pub tls: bool,
    /// The authorities, as PEM.
    pub ca_pem: Option<String>,
    /// The client's certificate.
    pub certificate_pem: Option<String>,
    /// Its key.
    pub key_pem: Option<String>,
    /// The mechanism of the login.
    pub mechanism: Option<SaslMechanism>,
    /// The user, unless it logs in with a token.
    pub user: Option<String>,
    /// The password or the token.
    pub password: Option<String>,
    /// A keytab with only the user's keys.
    pub keytab_base64: Option<String>,
    /// The service in the principals of the brokers.
    pub service_name: Option<String>,
}

impl ProfileContents {
    /// Reads a profile by its name or path.
    ///
    /// # Errors
    /// [`ProfileError`] with what is wrong.
    pub fn load(name: &str) -> Result<ProfileContents, ProfileError> {
        let path = path_of(name)?;
        let loaded = ProfileFile::read(&path).and_then(|file| ProfileContents::of(&file));
        loaded.map_err(|reason| ProfileError(format!("profile {}: {reason}", path.display())))
    }

    fn of(file: &ProfileFile) -> Result<ProfileContents, ProfileFault> {
        let bootstrap = file.profile()?.bootstrap;
        let tls = file.has_tls();
        let pem = |part| {
            let found = if tls { file.pem(part)? } else { None };
            Ok::<_, ProfileFault>(found.map(|pem| String::from_utf8_lossy(&pem.bytes).into_owned()))
        };
        let mechanism = file.mechanism()?;
        let mut keytab_base64 = None;
        let mut service_name = None;
        let (user, password) = match mechanism {
            None => (None, None),
            Some(Gssapi) => {
                let keytab = file.keytab()?.ok_or_else(|| ProfileFault::Value {
                    key: "keytab_file".to_owned(),
                    rule: "be set, because the nodes get their own tickets",
                })?;
                keytab_base64 = Some(STANDARD.encode(keytab.to_bytes()));
                service_name = file.text("service_name").map(str::to_owned);
                (Some(keytab.first_principal().to_owned()), None)
            }
            Some(BuiltIn(Mechanism::OAuthBearer)) => {
                let token = file.path("token_file")?.map(|path| read_secret(&path));
                (None, token.transpose()?)
            }
            Some(BuiltIn(mechanism)) => {
                let (user, password) = file.password(mechanism)?;
                (Some(user.to_owned()), Some(password))
            }
        };
        Ok(ProfileContents {
            bootstrap,
            tls,
            ca_pem: pem("ca")?,
            certificate_pem: pem("cert")?,
            key_pem: pem("key")?,
            mechanism,
            user,
            password,
            keytab_base64,
            service_name,
        })
    }
}
