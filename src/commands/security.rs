//! `streambus security`: writes what a secured cluster needs.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::fs;
use std::fs::Permissions;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use argh::{ArgsInfo, FromArgs};
use serde_json::json;
use streambus_auth::text::Charset;
use streambus_auth::{files, random_text};
use streambus_proto::inserted::Inserted;
use streambus_security::authority::{Authority, NODE_SUBJECTS, PemPair};
use streambus_terminal::files::{expand_home, write_private};
use streambus_terminal::program;

/// The first admin's name.
const ADMIN: &str = "admin";
/// Apple's systems refuse certificates that last longer.
const DAYS: u32 = 825;
const DAYS_MAX: u32 = 3_650;
const HOSTS_MAX: usize = 1_000;
/// The settings for a single node, and the admin's profile.
pub(super) const SETTINGS: &str = "streambus.toml";
pub(super) const PROFILE: &str = "admin.profile";

/// Certificates and the first admin of a secured cluster.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "security")]
pub(crate) struct SecurityCommand {
    #[argh(subcommand)]
    verb: SecurityVerb,
}

#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum SecurityVerb {
    Init(Init),
    Certificate(ClientCertificate),
}

/// Write an authority, a certificate for each host, the first admin, and settings that use them.
/// Files that exist stay as they are.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "init")]
pub(super) struct Init {
    /// the directory for the files
    #[argh(option)]
    dir: String,
    /// the names or addresses of the nodes, with commas (default: localhost)
    #[argh(option)]
    hosts: Vec<String>,
    /// the port for clients; that for nodes is the next one (default: 9092)
    #[argh(option, default = "9092")]
    port: u16,
    /// how long the certificates of the nodes last (default: 825)
    #[argh(option, default = "DAYS", from_str_fn(days))]
    days: u32,
    /// replace the certificates of the --hosts, or of all
    #[argh(switch)]
    renew: bool,
}

/// Write a certificate for a client, whose user is CN=NAME.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "certificate")]
struct ClientCertificate {
    /// the client's name
    #[argh(positional)]
    name: String,
    /// the directory that `security init` wrote
    #[argh(option)]
    dir: String,
    /// how long it lasts (default: 825)
    #[argh(option, default = "DAYS", from_str_fn(days))]
    days: u32,
}

fn days(text: &str) -> Result<u32, String> {
    let days = text.trim_end_matches('d').parse().ok();
    days.filter(|days| (1..=DAYS_MAX).contains(days))
        .ok_or(format!("expected 1 to {DAYS_MAX}"))
}

/// Whether a name is that of a host, and safe as the name of a file.
fn is_plain(name: &str) -> bool {
    let is_usable = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
    name.len() <= 200
        && name.starts_with(|it: char| it.is_ascii_alphanumeric())
        && name.chars().all(is_usable)
}

fn with_port(host: &str, port: u16) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

/// The directory of the files.
struct Folder(PathBuf);

/// A path as one word of a shell.
fn quoted(path: &Path) -> String {
    let text = path.display().to_string();
    if text
        .chars()
        .all(|it| it.is_alphanumeric() || "/._-".contains(it))
    {
        return text;
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

impl Folder {
    fn at(dir: &str) -> Result<Folder, String> {
        let dir = expand_home(dir).map_err(|error| error.to_string())?;
        Ok(Folder(dir.into()))
    }

    /// Only files with a secret are private.
    fn write(&self, name: &str, text: &str) -> Result<(), String> {
        let path = self.0.join(name);
        write_private(&path, text).map_err(|error| error.to_string())?;
        if path
            .extension()
            .is_some_and(|end| end == "pem" || end == "toml")
        {
            let opened = fs::set_permissions(&path, Permissions::from_mode(0o644));
            opened.map_err(|error| format!("{}: {error}", path.display()))?;
        }
        eprintln!("wrote {}", path.display());
        Ok(())
    }

    /// The hosts that have a certificate.
    fn hosts(&self) -> BTreeSet<String> {
        let files = fs::read_dir(&self.0).into_iter().flatten().flatten();
        let host = |file: fs::DirEntry| {
            let name = file.file_name().into_string().ok()?;
            let name = name.strip_prefix("node-")?.strip_suffix(".pem")?;
            let address = Some(name.replace('_', ":")).filter(|it| it.parse::<IpAddr>().is_ok());
            Some(address.unwrap_or_else(|| name.to_owned()))
        };
        files.filter_map(host).inserted()
    }

    /// Writes a file unless it exists.
    fn add(&self, name: &str, text: &str) -> Result<(), String> {
        if self.0.join(name).exists() {
            Ok(())
        } else {
            self.write(name, text)
        }
    }

    /// The key comes first, so a certificate is never there without it.
    fn save(&self, name: &str, pair: &PemPair) -> Result<(), String> {
        self.write(&format!("{name}.key"), &pair.key)?;
        self.write(&format!("{name}.pem"), &pair.certificate)
    }

    fn has(&self, name: &str) -> bool {
        self.0.join(format!("{name}.pem")).exists()
    }

    fn authority(&self) -> Result<Authority, String> {
        let read = |name| files::read_text(&self.0.join(name), Charset::Utf8);
        let certificate = read("ca.pem").map_err(|error| error.to_string())?;
        let key = read("ca.key");
        let key = key.map_err(|reason| format!("{reason}; put it back while this command runs"))?;
        let opened = Authority::open(&PemPair { certificate, key });
        opened
            .map_err(|reason| format!("the authority in {} can't sign: {reason}", self.0.display()))
    }
}

impl SecurityCommand {
    pub(crate) fn run(&self) -> Result<(), String> {
        match &self.verb {
            SecurityVerb::Init(init) => {
                let folder = Folder(init.write()?);
                let program = program();
                let hosts = folder.hosts();
                let path = |name: &str| quoted(&folder.0.join(name));
                let start = match hosts.first().filter(|_| hosts.len() > 1) {
                    Some(host) => {
                        let file = path(&format!("{}.toml", node_file(host)));
                        format!("{file} --node-id 0, and likewise on each other host")
                    }
                    None => path(SETTINGS),
                };
                eprintln!(
                    "all files are there; keep ca.key away from the nodes\n  start  {program} start --config {start}\n  try    {program} --profile {} user list",
                    path(PROFILE),
                );
                Ok(())
            }
            SecurityVerb::Certificate(ClientCertificate { name, dir, days }) => {
                if !is_plain(name) {
                    return Err(format!(
                        "the name {name:?} is refused: use letters, digits, dots, - and _"
                    ));
                }
                let folder = Folder::at(dir)?;
                let file = format!("client-{name}");
                let pair = folder.authority()?.client(name, *days);
                folder.save(&file, &pair.map_err(|error| error.to_string())?)?;
                eprintln!("its user is CN={name}");
                Ok(())
            }
        }
    }
}

impl Init {
    /// The files for nodes on this machine.
    pub(super) fn local(dir: &Path, port: u16) -> Init {
        Init {
            dir: dir.display().to_string(),
            hosts: vec!["127.0.0.1".to_owned()],
            port,
            days: DAYS,
            renew: false,
        }
    }

    fn hosts(&self) -> Result<Vec<String>, String> {
        let all = self
            .hosts
            .iter()
            .flat_map(|list| list.split([',', ';', ' ']));
        let all = all
            .filter(|host| !host.is_empty())
            .map(|host| host.trim_matches(['[', ']']).to_lowercase());
        let mut seen = BTreeSet::new();
        let hosts: Vec<String> = all.filter(|host| seen.insert(host.clone())).collect();
        let is_host = |host: &&String| {
            host.parse::<IpAddr>()
                .map_or_else(|_| is_plain(host), |it| !it.is_unspecified())
        };
        if let Some(wrong) = hosts.iter().find(|host| !is_host(host)) {
            return Err(format!(
                "--hosts {wrong:?} is refused: give names or addresses that clients connect to, without ports"
            ));
        }
        if hosts.len() > HOSTS_MAX || !(1..u16::MAX).contains(&self.port) {
            return Err(format!(
                "give at most {HOSTS_MAX} hosts, and a --port from 1 to 65534"
            ));
        }
        Ok(hosts)
    }

    /// Writes the files that are missing. Returns their directory.
    pub(super) fn write(&self) -> Result<PathBuf, String> {
        let given = self.hosts()?;
        let folder = Folder::at(&self.dir)?;
        let mut hosts = given.clone();
        hosts.extend(
            folder
                .hosts()
                .into_iter()
                .filter(|host| !given.contains(host)),
        );
        hosts.extend(hosts.is_empty().then(|| "localhost".to_owned()));
        if !folder.has("ca") {
            if folder.0.join(SETTINGS).exists() || folder.0.join("admin.password").exists() {
                return Err(format!(
                    "{} has settings but no ca.pem; put that back, or choose an empty directory",
                    folder.0.display()
                ));
            }
            folder.save(
                "ca",
                &Authority::create().map_err(|error| error.to_string())?,
            )?;
        }
        let authority = folder.authority()?;
        // The hosts may be several names of one node, so each certificate has all.
        let local = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
        let names = Vec::from_iter(hosts.iter().cloned().chain(local).inserted::<BTreeSet<_>>());
        for host in &hosts {
            let file = node_file(host);
            let renews = self.renew && (given.is_empty() || given.contains(host));
            if renews || !folder.has(&file) {
                let pair = authority.node(host, &names, self.days);
                folder.save(&file, &pair.map_err(|error| error.to_string())?)?;
            }
            if hosts.len() > 1 {
                folder.add(&format!("{file}.toml"), &self.settings(host, &hosts))?;
            }
        }
        folder.add("admin.password", &format!("{}\n", random_text()))?;
        folder.add(SETTINGS, &self.settings(&hosts[0], &[]))?;
        let addresses: Vec<String> = hosts
            .iter()
            .map(|host| with_port(host, self.port))
            .collect();
        folder.add(
            PROFILE,
            &format!(
                "bootstrap = {}\nca_file = \"ca.pem\"\nuser = \"{ADMIN}\"\npassword_file = \"admin.password\"\n",
                json!(addresses.join(","))
            ),
        )?;
        folder.add("admin.properties", &java_settings(&folder.0)?)?;
        Ok(folder.0)
    }

    /// The settings of a node. Without `cluster`, it is alone.
    fn settings(&self, host: &str, cluster: &[String]) -> String {
        let file = node_file(host);
        let port = self.port;
        let own = format!("tls_cert_file = \"{file}.pem\"\ntls_key_file = \"{file}.key\"\n");
        let listens = match host.parse::<IpAddr>() {
            Ok(address) if address.is_loopback() => host,
            Ok(IpAddr::V6(_)) => "::",
            _ if host == "localhost" => "127.0.0.1",
            _ => "0.0.0.0",
        };
        let mut text = format!(
            "# The paths of certificates and passwords begin at the directory of this file.\n\n\
             [listeners.main]\nhost = \"{listens}\"\nport = {port}\nadvertised_host = \"{host}\"\n{own}\
             sasl = [\"SCRAM-SHA-256\", \"SCRAM-SHA-512\"]\n\n\
             [security]\nauthorize = true\nadmin_user = \"{ADMIN}\"\nadmin_password_file = \"admin.password\"\n\n\
             [audit]\noutput = \"file\"\n\n\
             [cluster]\n{own}tls_ca_file = \"ca.pem\"\ntls_node_subjects = \"{NODE_SUBJECTS}\"\n"
        );
        if !cluster.is_empty() {
            let seeds: Vec<String> = cluster
                .iter()
                .map(|host| with_port(host, port + 1))
                .collect();
            let _ = writeln!(
                text,
                "address = \"{}\"\nseeds = {}",
                with_port(host, port + 1),
                json!(seeds)
            );
        }
        text
    }
}

fn node_file(host: &str) -> String {
    format!("node-{}", host.replace(':', "_"))
}

/// The admin's settings for `--command-config` of Kafka's tools.
fn java_settings(dir: &Path) -> Result<String, String> {
    let password =
        files::read_secret(&dir.join("admin.password")).map_err(|error| error.to_string())?;
    let authority = std::path::absolute(dir.join("ca.pem")).map_err(|error| error.to_string())?;
    // Each backslash is read twice: in the file, and between the quotes.
    let password = password.replace('\\', r"\\\\").replace('"', r#"\\""#);
    Ok(format!(
        "security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location={}\nsasl.mechanism=SCRAM-SHA-256\n\
         sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=\"{ADMIN}\" password=\"{password}\";\n",
        authority.display()
    ))
}
