//! The TLS settings of listeners, of the admin port and of connections between nodes.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use regex::Regex;
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, ClientConfig, Connection, ServerConfig, ServerConnection};
use streambus_auth::files;
use streambus_auth::tls::{self, Authorities, Ciphers};
use streambus_settings::cluster::ClusterConfig;
use streambus_settings::node::{AdminConfig, ListenerConfig};
use streambus_settings::security::ClientAuth;

use crate::error::SecurityError;
use crate::subject;
use crate::watched::{Content, NamedFile, Watched};

/// The settings of one section that name files for TLS.
pub(crate) struct TlsFiles<'a> {
    pub(crate) section: String,
    pub(crate) certificate: Option<&'a str>,
    pub(crate) key: Option<&'a str>,
    pub(crate) authorities: Option<&'a str>,
    /// For a section that takes PKCS#12: the password files of its key and its authorities.
    pub(crate) passwords: Option<[Option<&'a str>; 2]>,
}

macro_rules! files_of {
    ($section:expr, $config:expr) => {
        TlsFiles {
            section: $section,
            certificate: $config.tls_cert_file.as_deref(),
            key: $config.tls_key_file.as_deref(),
            authorities: $config.tls_ca_file.as_deref(),
            passwords: None,
        }
    };
}

impl<'a> TlsFiles<'a> {
    pub(crate) fn of_listener(name: &str, config: &'a ListenerConfig) -> TlsFiles<'a> {
        let passwords = [&config.tls_key_password_file, &config.tls_ca_password_file];
        TlsFiles {
            passwords: Some(passwords.map(Option::as_deref)),
            ..files_of!(format!("listeners.{name}"), config)
        }
    }

    pub(crate) fn of_admin(config: &'a AdminConfig) -> TlsFiles<'a> {
        files_of!("admin".to_owned(), config)
    }

    pub(crate) fn of_cluster(config: &'a ClusterConfig) -> TlsFiles<'a> {
        files_of!("cluster".to_owned(), config)
    }

    /// Loads them, if there is a certificate. Later ones must pass the `trial`.
    fn watch(
        &self,
        clients: ClientAuth,
        ciphers: &Ciphers,
        trial: impl Fn(&LoadedTls) -> Result<(), SecurityError> + Send + Sync + 'static,
    ) -> Result<Option<Watched<LoadedTls>>, SecurityError> {
        if self.certificate.is_none() {
            return Ok(None);
        }
        let authorities = self.authorities.filter(|_| clients != ClientAuth::None);
        let [key_password, ca_password] = self.passwords.unwrap_or_default();
        let all = [
            ("cert", self.certificate),
            ("key", self.key),
            ("ca", authorities),
            ("key_password", key_password),
            ("ca_password", ca_password),
        ];
        let files = all.into_iter().filter_map(|(part, path)| {
            Some(NamedFile {
                setting: format!("{}.tls_{part}_file", self.section),
                path: path?.into(),
            })
        });
        let ciphers = ciphers.clone();
        let with_stores = self.passwords.map(|_| self.section.clone());
        let count = 2 + usize::from(authorities.is_some());
        // At the start, an expired certificate only causes a warning: other listeners may work.
        let has_one = AtomicBool::new(false);
        let make = move |contents: &[Content<'_>]| {
            let (contents, passwords) = contents.split_at(count);
            let texts = contents
                .iter()
                .zip(["key", "key", "ca"])
                .map(|(content, part)| match &with_stores {
                    Some(section) => as_pem(
                        content,
                        passwords,
                        &format!("{section}.tls_{part}_password_file"),
                    ),
                    None => Ok(content.bytes.to_vec()),
                });
            let texts = texts.collect::<Result<Vec<_>, _>>()?;
            let contents = contents.iter().zip(&texts).map(|(it, bytes)| Content {
                file: it.file,
                bytes,
            });
            let loaded = LoadedTls::new(&contents.collect::<Vec<_>>(), clients, &ciphers)?;
            if has_one.swap(true, Ordering::Relaxed) {
                loaded.check_dates()?;
                trial(&loaded)?;
            }
            Ok(loaded)
        };
        Watched::load(files.collect(), make).map(Some)
    }
}

/// The content as PEM. A store is opened with the password in the file of this setting.
fn as_pem(
    content: &Content<'_>,
    passwords: &[Content<'_>],
    setting: &str,
) -> Result<Vec<u8>, SecurityError> {
    let password = match passwords.iter().find(|it| it.file.setting == setting) {
        Some(file) => file.parse(files::secret)?,
        None => String::new(),
    };
    let open = if content.file.setting.ends_with("ca_file") {
        streambus_pkcs12::to_trusted_pem
    } else {
        streambus_pkcs12::to_pem
    };
    content.parse(|bytes| open(bytes, &password, setting))
}

/// What was made of a certificate, its key and the authorities of the other end.
pub(crate) struct LoadedTls {
    server: Arc<ServerConfig>,
    /// For connections to other nodes.
    client: Arc<ClientConfig>,
    identity: Arc<CertifiedKey>,
    authorities: Authorities,
    /// The subject of the own certificate.
    subject: String,
    /// When its whole chain is valid, in seconds since 1970.
    start: u64,
    /// By setting, in seconds since 1970.
    pub(crate) expiries: Vec<(String, u64)>,
}

impl LoadedTls {
    fn new(
        contents: &[Content<'_>],
        clients: ClientAuth,
        ciphers: &Ciphers,
    ) -> Result<Self, SecurityError> {
        let [own, key, authorities @ ..] = contents else {
            unreachable!("a certificate has a key");
        };
        let chain = own.parse(tls::certificates)?;
        let ends = chain.iter().filter_map(|one| subject::expiry(one));
        let mut expiries = Vec::from_iter(ends.min().map(|end| (own.file.setting.clone(), end)));
        let start = chain.iter().filter_map(|one| subject::start(one)).max();

        let identity = ciphers.identity(chain, key.parse(tls::private_key)?);
        let identity = identity.map_err(|reason| {
            let both = format!("{} and {}", own.file.setting, key.file.setting);
            SecurityError::of(&both, reason)
        })?;
        let mut roots = Authorities::of(Vec::new());
        if let Some(file) = authorities.first() {
            roots = file.parse(tls::authorities)?;
            // While an authority is replaced, the file has the old one too.
            let all = file.parse(tls::certificates)?;
            let end = all.iter().filter_map(|one| subject::expiry(one)).max();
            expiries.extend(end.map(|end| (file.file.setting.clone(), end)));
        }
        let verified =
            (!roots.is_empty()).then(|| (roots.clone(), clients == ClientAuth::Required));
        Ok(LoadedTls {
            server: Arc::new(ciphers.server(Arc::clone(&identity), verified)),
            client: Arc::new(ciphers.client(roots.clone(), Some(Arc::clone(&identity)))),
            authorities: roots,
            subject: subject::of(&identity.cert[0]).unwrap_or_default(),
            identity,
            start: start.unwrap_or_default(),
            expiries,
        })
    }

    fn check_dates(&self) -> Result<(), SecurityError> {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        if self.start > now.as_secs() {
            return Err(SecurityError::Refused(format!(
                "the certificate of {} is valid only in {} s; it is taken then",
                self.subject,
                self.start - now.as_secs()
            )));
        }
        match self.expiries.iter().find(|(_, end)| *end <= now.as_secs()) {
            Some((setting, _)) => Err(SecurityError::of(setting, "the certificate has expired")),
            None => Ok(()),
        }
    }

    /// Connects the node to itself, as other nodes would.
    fn try_as_node(
        &self,
        host: &str,
        ciphers: &Ciphers,
        trusted: Authorities,
    ) -> Result<(), rustls::Error> {
        let client = ciphers.client(trusted.clone(), Some(Arc::clone(&self.identity)));
        let server = ciphers.server(Arc::clone(&self.identity), Some((trusted, true)));
        tls::try_handshake(client.into(), server.into(), host)
    }

    fn accept(&self) -> io::Result<Connection> {
        let connection = ServerConnection::new(Arc::clone(&self.server));
        Ok(connection.map_err(io::Error::other)?.into())
    }
}

/// The TLS of a listener or of the admin port.
#[derive(Debug)]
pub struct ServerTls {
    section: String,
    pub(crate) loaded: Watched<LoadedTls>,
}

impl ServerTls {
    pub(crate) fn load(
        files: &TlsFiles<'_>,
        clients: ClientAuth,
        ciphers: &Ciphers,
    ) -> Result<Option<Arc<ServerTls>>, SecurityError> {
        let section = files.section.clone();
        let setting = format!("{section}.tls_cert_file");
        let own = ciphers.clone();
        let loaded = files.watch(clients, ciphers, move |new| {
            let tried = own.try_serving(Arc::clone(&new.identity));
            tried.map_err(|error| {
                SecurityError::of(&setting, format!("clients would refuse it: {error}"))
            })
        })?;
        Ok(loaded.map(|loaded| Arc::new(ServerTls { section, loaded })))
    }

    /// The settings for the next connection.
    pub fn config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.loaded.get().server)
    }

    /// Begins a connection that a client has opened.
    ///
    /// # Errors
    /// Only if the library refuses its own settings.
    pub fn accept(&self) -> io::Result<Connection> {
        self.loaded.get().accept()
    }
}

/// Finds out whether other nodes would accept a node's certificate.
struct NodeTrial {
    host: Option<String>,
    subjects: Option<Regex>,
    ciphers: Ciphers,
    /// Whether its own authorities have ever vouched for it. They may list only the other nodes.
    trusts_itself: AtomicBool,
}

impl NodeTrial {
    fn run(&self, own: &LoadedTls) -> Result<(), SecurityError> {
        if self
            .subjects
            .as_ref()
            .is_some_and(|it| !it.is_match(&own.subject))
        {
            return Err(SecurityError::Refused(format!(
                "cluster.tls_node_subjects does not match this node's own subject, {:?}, so other nodes would refuse it",
                own.subject
            )));
        }
        // Dates have a message of their own.
        let Some(host) = self.host.as_ref().filter(|_| own.check_dates().is_ok()) else {
            return Ok(());
        };
        let mut tried = own.try_as_node(host, &self.ciphers, own.authorities.clone());
        let was_trusted = self
            .trusts_itself
            .fetch_or(tried.is_ok(), Ordering::Relaxed);
        if !was_trusted && tried == Err(CertificateError::UnknownIssuer.into()) {
            tried = own.try_as_node(
                host,
                &self.ciphers,
                Authorities::of(own.identity.cert.clone()),
            );
        }
        tried.map_err(|error| {
            SecurityError::of(
                "cluster.tls_cert_file",
                format!("other nodes would refuse it: {error}"),
            )
        })
    }
}

/// Mutual TLS between nodes, by their certificates.
#[derive(Debug)]
pub struct NodeTls {
    pub(crate) loaded: Watched<LoadedTls>,
    subjects: Option<Regex>,
}

impl NodeTls {
    pub(crate) fn load(
        config: &ClusterConfig,
        ciphers: &Ciphers,
    ) -> Result<Option<NodeTls>, SecurityError> {
        let subjects = config.tls_node_subjects.as_deref().map(|pattern| {
            crate::java_regex::whole(pattern)
                .map_err(|reason| SecurityError::of("cluster.tls_node_subjects", reason))
        });
        let subjects = subjects.transpose()?;
        let address = config.address.as_deref().and_then(|it| it.rsplit_once(':'));
        let trial = Arc::new(NodeTrial {
            host: address.map(|(host, _)| host.to_owned()),
            subjects: subjects.clone(),
            ciphers: ciphers.clone(),
            trusts_itself: AtomicBool::new(false),
        });
        let files = TlsFiles::of_cluster(config);
        let later = Arc::clone(&trial);
        let Some(loaded) = files.watch(ClientAuth::Required, ciphers, move |new| later.run(new))?
        else {
            return Ok(None);
        };
        trial.run(&loaded.get())?;
        Ok(Some(NodeTls { loaded, subjects }))
    }

    /// Refuses settings with which any client of `server` could pose as a node.
    pub(crate) fn check_apart_from(&self, server: &ServerTls) -> Result<(), SecurityError> {
        let own = self.loaded.get();
        let other = server.loaded.get();
        if self.subjects.is_none() && own.authorities.overlap(&other.authorities) {
            return Err(SecurityError::Refused(format!(
                "cluster.tls_ca_file and {}.tls_ca_file share an authority, so any client could act as a node; set cluster.tls_node_subjects, for instance to {:?}",
                server.section,
                regex::escape(&own.subject)
            )));
        }
        Ok(())
    }

    /// Begins a connection that another node has opened.
    ///
    /// # Errors
    /// Only if the library refuses its own settings.
    pub fn accept(&self) -> io::Result<Connection> {
        self.loaded.get().accept()
    }

    /// Begins a connection to the node at this host.
    ///
    /// # Errors
    /// If the host is neither a name nor an address.
    pub fn connect(&self, host: &str) -> io::Result<Connection> {
        Ok(tls::connection_to(Arc::clone(&self.loaded.get().client), host)?.into())
    }

    /// Checks that the verified certificate of the other end is that of a node.
    ///
    /// # Errors
    /// `PermissionDenied`, with the subject.
    pub fn check_node(&self, certificate: Option<&[u8]>) -> io::Result<()> {
        let subject = certificate.and_then(subject::of);
        let is_node = |subject: &str| self.subjects.as_ref().is_none_or(|it| it.is_match(subject));
        if subject.as_deref().is_some_and(is_node) {
            return Ok(());
        }
        let subject = subject.unwrap_or_default();
        let reason = format!("cluster.tls_node_subjects does not match {subject:?}");
        Err(io::Error::new(io::ErrorKind::PermissionDenied, reason))
    }
}
