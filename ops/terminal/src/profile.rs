//! Profiles: files with the address of a cluster and the credentials for it.
//!
//! `--profile`, or else `STREAMBUS_PROFILE`, names one. Otherwise the one that `profile use` chose
//! counts.

mod contents;
mod fault;
mod kerberos;
mod properties;
mod providers;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::{Once, OnceLock};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use streambus_auth::SaslMechanism::{self, BuiltIn, Gssapi};
use streambus_auth::files::read_secret;
use streambus_auth::tls::{NamedPem, client_for_any_host, client_from_pem};
use streambus_client::security::{Hash, Login, Mechanism, Security};
use toml::Table;

use crate::files::{decode, expand_home};
pub use contents::ProfileContents;
pub use fault::ProfileFault;

const VARIABLE: &str = "STREAMBUS_PROFILE";
const FLAG: &str = "--profile";
/// The file with the name that `profile use` chose.
pub const CHOICE: &str = "current-profile";
/// The keys of a profile.
const KEYS: &[&str] = &[
    "bootstrap",
    "tls",
    "ca_file",
    "cert_file",
    "key_file",
    "ca_password_file",
    "key_password_file",
    "mechanism",
    "user",
    "password",
    "password_file",
    "token_file",
    "keytab_file",
    "ticket_cache",
    "service_name",
    "registry",
];

const ANY_HOST: &str = "warning: ssl.endpoint.identification.algorithm turns off the check of host names, so whoever has a certificate of the authority can pose as a broker; a link checks them anyway";

static ANY_HOST_WARNING: Once = Once::new();
static FLAGGED: OnceLock<String> = OnceLock::new();

/// Why a profile can't be used.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ProfileError(String);

/// Where a cluster is, and how to connect to it.
#[derive(Debug, Clone, Default)]
pub struct Profile {
    /// The addresses of some of its brokers.
    pub bootstrap: Option<String>,
    /// TLS and the login.
    pub security: Security,
}

/// Takes `--profile NAME` from anywhere in a command line, and makes it the current profile. This
/// comes before the parser, because the profile has the default of `--bootstrap`.
pub fn take_flag(arguments: &mut Vec<OsString>) {
    let words = arguments
        .iter()
        .map(|word| word.to_string_lossy().into_owned());
    let words: Vec<String> = words.take_while(|word| word != "--").collect();
    for (at, word) in words.iter().enumerate() {
        let (name, count) = match word.strip_prefix(FLAG) {
            Some("") => (words.get(at + 1).map(String::as_str), 2),
            rest => (rest.and_then(|rest| rest.strip_prefix('=')), 1),
        };
        if let Some(name) = name {
            FLAGGED.get_or_init(|| name.to_owned());
            arguments.drain(at..at + count);
            return;
        }
    }
}

/// The folder of the profiles and of [`CHOICE`].
///
/// # Errors
/// If the environment names none.
pub fn folder() -> Result<PathBuf, ProfileError> {
    let set = |name| {
        std::env::var_os(name)
            .filter(|value| !value.is_empty())
            .map(PathBuf::from)
    };
    let base = set("XDG_CONFIG_HOME").or_else(|| Some(set("HOME")?.join(".config")));
    let unknown =
        "profiles have no folder: set HOME or XDG_CONFIG_HOME, or name a profile by its path";
    Ok(base
        .ok_or_else(|| ProfileError(unknown.to_owned()))?
        .join("streambus"))
}

/// The file of a profile. A name with a `/` or a `.` is a path.
///
/// # Errors
/// If the environment names no home.
pub fn path_of(name: &str) -> Result<PathBuf, ProfileError> {
    if name.contains(['/', '.']) {
        return expand_home(name)
            .map(PathBuf::from)
            .map_err(|why| ProfileError(why.to_string()));
    }
    Ok(folder()?.join("profiles").join(format!("{name}.toml")))
}

/// Whether the command line names the profile. Its address then beats `STREAMBUS_BOOTSTRAP`.
pub fn is_flagged() -> bool {
    FLAGGED.get().is_some()
}

/// The name or path of the current profile.
pub fn current_name() -> Option<String> {
    let chosen = || {
        Some(
            std::fs::read_to_string(folder().ok()?.join(CHOICE))
                .ok()?
                .trim()
                .to_owned(),
        )
    };
    let named = FLAGGED
        .get()
        .cloned()
        .or_else(|| std::env::var(VARIABLE).ok());
    named.or_else(chosen).filter(|name| !name.is_empty())
}

/// The address in the current profile. An error is left to [`current`].
pub(crate) fn current_bootstrap() -> Option<String> {
    let file = ProfileFile::read(&path_of(&current_name()?).ok()?).ok()?;
    file.text("bootstrap").map(str::to_owned)
}

/// The current profile, or an empty one.
///
/// # Errors
/// As for [`load`].
pub fn current() -> Result<Profile, ProfileError> {
    current_name().map_or_else(|| Ok(Profile::default()), |name| load(&name))
}

/// What a profile says about HTTP.
#[derive(Default)]
pub struct HttpProfile {
    /// The URL of the schema registry.
    pub registry: Option<String>,
    /// The login, as the value of the header `Authorization`.
    pub authorization: Option<String>,
}

/// That part of the current profile.
///
/// # Errors
/// As for [`load`].
pub fn current_http() -> Result<HttpProfile, ProfileError> {
    current_name().map_or_else(|| Ok(HttpProfile::default()), |name| load_http(&name))
}

/// That part of another profile.
///
/// # Errors
/// As for [`load`].
pub fn load_http(name: &str) -> Result<HttpProfile, ProfileError> {
    let path = path_of(name)?;
    let loaded = ProfileFile::read(&path).and_then(|file| {
        Ok(HttpProfile {
            registry: file.text("registry").map(str::to_owned),
            authorization: file.authorization()?,
        })
    });
    loaded.map_err(|reason| ProfileError(format!("profile {}: {reason}", path.display())))
}

/// Reads a profile by its name or path, with the files that it names.
///
/// # Errors
/// [`ProfileError`] with what is wrong.
pub fn load(name: &str) -> Result<Profile, ProfileError> {
    let path = path_of(name)?;
    let loaded = ProfileFile::read(&path).and_then(|file| file.profile());
    loaded.map_err(|reason| ProfileError(format!("profile {}: {reason}", path.display())))
}

/// The keys of a profile. Paths in it begin at its folder.
pub struct ProfileFile {
    /// The keys.
    pub values: Table,
    /// Where the file is.
    pub folder: PathBuf,
}

impl ProfileFile {
    /// Reads a profile, but none of the files that it names.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn read(path: &Path) -> Result<ProfileFile, ProfileFault> {
        let bytes = std::fs::read(expand_home(&path.to_string_lossy())?);
        let bytes = bytes.map_err(ProfileFault::Unreadable)?;
        let folder = path.parent().unwrap_or(Path::new("")).to_owned();
        let java_options = std::env::var("KAFKA_OPTS").unwrap_or_default();
        if let Some(values) = properties::translate(&bytes, &java_options) {
            return Ok(ProfileFile {
                values: values.map_err(ProfileFault::Properties)?,
                folder,
            });
        }
        let text =
            decode(&bytes).map_err(|it| ProfileFault::Unreadable(std::io::Error::other(it)))?;
        let values: Table = text.parse().map_err(|error: toml::de::Error| {
            // The library's own text shows the line, which may hold a password.
            let before = text
                .get(..error.span().unwrap_or_default().start)
                .unwrap_or_default();
            ProfileFault::NotToml(1 + before.matches('\n').count())
        })?;
        for (key, value) in &values {
            if !KEYS.contains(&key.as_str()) {
                return Err(ProfileFault::UnknownKey(key.clone()));
            }
            let rule = match key.as_str() {
                "tls" if !value.is_bool() => "be true or false",
                _ if key != "tls" && !value.is_str() => "be in quotes",
                _ => continue,
            };
            let key = key.clone();
            return Err(ProfileFault::Value { key, rule });
        }

        Ok(ProfileFile { values, folder })
    }

    /// The value of a key.
    pub fn text(&self, key: &str) -> Option<&str> {
        self.values.get(key)?.as_str()
    }

    fn path(&self, key: &str) -> Result<Option<PathBuf>, ProfileFault> {
        let path = self.text(key).map(expand_home).transpose()?;
        Ok(path.map(|path| self.folder.join(path)))
    }

    /// The text of `ca`, `cert` or `key`. Java's settings may hold it themselves.
    fn pem(&self, part: &str) -> Result<Option<NamedPem>, ProfileFault> {
        let mut pem = match (
            self.text(&format!("{part}_pem")),
            self.path(&format!("{part}_file"))?,
        ) {
            (Some(text), _) => NamedPem::new(&format!("the text of its {part}"), text),
            (None, Some(path)) => NamedPem::read(&path)?,
            (None, None) => return Ok(None),
        };
        let (key, setting) = match part {
            "ca" => (
                "ca_password",
                "ca_password_file, or ssl.truststore.password",
            ),
            _ => (
                "key_password",
                "key_password_file, ssl.keystore.password or ssl.key.password",
            ),
        };
        let password = match self.path(&format!("{key}_file"))? {
            Some(path) => read_secret(&path)?,
            None => self.text(key).unwrap_or_default().to_owned(),
        };
        let open = match part {
            "ca" => streambus_pkcs12::to_trusted_pem,
            _ => streambus_pkcs12::to_pem,
        };
        pem.bytes = open(&pem.bytes, &password, setting)
            .map_err(|reason| ProfileFault::Store(pem.name.clone().into(), reason))?;
        Ok(Some(pem))
    }

    /// Whether it uses TLS.
    pub fn has_tls(&self) -> bool {
        let stated = self.values.get("tls").and_then(toml::Value::as_bool);
        stated.unwrap_or(self.text("ca_file").or(self.text("cert_file")).is_some())
    }

    /// Reads the files that it names.
    ///
    /// # Errors
    /// What is wrong or missing.
    pub fn profile(&self) -> Result<Profile, ProfileFault> {
        let mut security = Security::default();
        if self.has_tls() {
            let certificate = self.pem("cert")?;
            let key = self.pem("key")?;
            if certificate.is_some() != key.is_some() {
                return Err(ProfileFault::HalfPair);
            }
            let trusted = self.pem("ca")?;
            let identity = certificate.zip(key);
            security.tls = Some(if self.values.contains_key("any_host") {
                ANY_HOST_WARNING.call_once(|| eprintln!("{ANY_HOST}"));
                client_for_any_host(trusted, identity)?
            } else {
                client_from_pem(trusted, identity)?
            });
        }
        security.login = self.login()?;
        let bootstrap = self.text("bootstrap").map(str::to_owned);
        Ok(Profile {
            bootstrap,
            security,
        })
    }

    /// The mechanism that it names or implies.
    ///
    /// # Errors
    /// If the name is unknown.
    pub fn mechanism(&self) -> Result<Option<SaslMechanism>, ProfileFault> {
        let Some(name) = self.text("mechanism") else {
            if self
                .text("keytab_file")
                .or(self.text("ticket_cache"))
                .is_some()
            {
                return Ok(Some(Gssapi));
            }
            let by_token = self.text("token_file").map(|_| Mechanism::OAuthBearer);
            let named = ["user", "password", "password_file"]
                .iter()
                .find_map(|key| self.text(key));
            return Ok(by_token
                .or(named.map(|_| Mechanism::Scram(Hash::Sha256)))
                .map(BuiltIn));
        };
        SaslMechanism::from_name(name)
            .map(Some)
            .ok_or_else(|| ProfileFault::UnknownMechanism(name.to_owned()))
    }

    fn login(&self) -> Result<Option<Login>, ProfileFault> {
        let mechanism = match self.mechanism()? {
            None => return Ok(None),
            Some(Gssapi) => return self.kerberos_login().map(Some),
            Some(BuiltIn(mechanism)) => mechanism,
        };
        let lacks = |key| ProfileFault::MissingKey(mechanism, key);
        if mechanism == Mechanism::OAuthBearer {
            let path = self
                .path("token_file")?
                .ok_or_else(|| lacks("token_file"))?;
            // The client would try again, and name the broker as the cause.
            read_secret(&path)?;
            return Ok(Some(Login::token(move || {
                let token = read_secret(&path).map_err(|error| error.to_string())?;
                Ok(token.trim().to_owned())
            })));
        }
        let (user, password) = self.password(mechanism)?;
        Ok(Some(match mechanism {
            Mechanism::Scram(hash) => Login::scram(hash, user, &password),
            _ => Login::plain(user, &password),
        }))
    }

    fn authorization(&self) -> Result<Option<String>, ProfileFault> {
        Ok(Some(match self.mechanism()? {
            None | Some(Gssapi) => return Ok(None),
            Some(BuiltIn(Mechanism::OAuthBearer)) => {
                let path = self.path("token_file")?.ok_or(ProfileFault::MissingKey(
                    Mechanism::OAuthBearer,
                    "token_file",
                ))?;
                let token = read_secret(&path)?.trim().to_owned();
                if !token.bytes().all(|byte| byte.is_ascii_graphic()) {
                    return Err(ProfileFault::Value {
                        key: "token_file".to_owned(),
                        rule: "hold one token, without spaces",
                    });
                }
                format!("Bearer {token}")
            }
            Some(BuiltIn(mechanism)) => {
                let (user, password) = self.password(mechanism)?;
                format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
            }
        }))
    }

    /// The user and the password.
    fn password(&self, mechanism: Mechanism) -> Result<(&str, String), ProfileFault> {
        let lacks = |key| ProfileFault::MissingKey(mechanism, key);
        let user = self.text("user").ok_or_else(|| lacks("user"))?;
        let password = match (self.path("password_file")?, self.text("password")) {
            (Some(path), _) => read_secret(&path)?,
            (None, password) => password
                .ok_or_else(|| lacks("password_file or password"))?
                .to_owned(),
        };
        Ok((user, password))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_is_read_or_refused_without_showing_its_password() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("pw"), "hush\r\n").unwrap();
        for (text, expected) in [
            ("\u{feff}bootstrap = 'a:1'\r\n", "login: None"),
            (
                "user = 'a'\npassword_file = 'pw'",
                "\"a\" with SCRAM-SHA-256",
            ),
            (
                "user = 'a'\npassword = 'hush'\nmechanism = 'plain'",
                "with PLAIN",
            ),
            ("token_file = 'pw'", "with OAUTHBEARER"),
            ("user = 'a'\npassword = hush", "line 2 is not TOML"),
            ("user = 'a'", "needs password_file or password"),
            ("password = 'hush'", "needs user"),
            ("pasword = 'hush'", "there is no key"),
            ("mechanism = 'NTLM'", "not one of PLAIN"),
            ("mechanism = 'gssapi'", "with GSSAPI"),
            ("mechanism = 'GSSAPI'\npassword = 'hush'", "run kinit"),
            ("keytab_file = 'pw'", "is no keytab"),
            ("cert_file = 'pw'", "need each other"),
            ("ca_file = 'pw'", "it must be PEM"),
        ] {
            let path = dir.path().join("p.toml");
            std::fs::write(&path, text).unwrap();
            let found = load(path.to_str().unwrap())
                .map_or_else(|it| it.to_string(), |it| format!("{it:?}"));
            assert!(
                found.contains(expected) && !found.contains("hush"),
                "{text}: {found}"
            );
        }
    }
}
