//! `streambus profile`: creates, lists, chooses and deletes profiles.

use std::fs;
use std::path::PathBuf;

use argh::{ArgsInfo, FromArgs};
use serde::Serialize;
use streambus_operations::preview::Preview;
use streambus_terminal::Format;
use streambus_terminal::bootstrap::BOOTSTRAP;
use streambus_terminal::files::{expand_home, write_private};
use streambus_terminal::output::{plain, print, table};
use streambus_terminal::profile::{CHOICE, ProfileFile, current_name, folder, load, path_of};
use toml::Table;

use crate::confirm::Consent;
use crate::connect::check_addresses;
use crate::{CliError, json, password};

/// Addresses and credentials of clusters, for --profile.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "profile")]
pub struct ProfileCommand {
    #[argh(subcommand)]
    verb: ProfileVerb,
}

#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand)]
#[expect(
    clippy::large_enum_variant,
    reason = "there is one, and argh takes no box"
)]
enum ProfileVerb {
    Create(CreateProfile),
    List(ListProfiles),
    Use(UseProfile),
    Delete(DeleteProfile),
}

/// Create a profile. With --user and no --password-file, it asks for the password and keeps it.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "create")]
struct CreateProfile {
    /// its name: letters, digits, - and _
    #[argh(positional)]
    name: String,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "BOOTSTRAP.to_owned()")]
    bootstrap: String,
    /// the schema registry's URL (default: /registry on the admin port of the first broker)
    #[argh(option)]
    registry: Option<String>,
    /// use TLS with the authorities of the system
    #[argh(switch)]
    tls: bool,
    /// use TLS with the authorities in this PEM or PKCS#12 file
    #[argh(option)]
    ca_file: Option<String>,
    /// the client's own certificate, as PEM or PKCS#12
    #[argh(option)]
    cert_file: Option<String>,
    /// the key of that certificate, as PEM, or the same PKCS#12 store
    #[argh(option)]
    key_file: Option<String>,
    /// a file with the password of a store in --key-file
    #[argh(option)]
    key_password_file: Option<String>,
    /// a file with the password of a store in --ca-file
    #[argh(option)]
    ca_password_file: Option<String>,
    /// one of PLAIN, SCRAM-SHA-256 (default), SCRAM-SHA-512, OAUTHBEARER and GSSAPI
    #[argh(option)]
    mechanism: Option<String>,
    /// the user's name, or the principal for GSSAPI
    #[argh(option)]
    user: Option<String>,
    /// a file with the password; it is read at each use
    #[argh(option)]
    password_file: Option<String>,
    /// a file with a token for OAUTHBEARER; it is read at each login
    #[argh(option)]
    token_file: Option<String>,
    /// a keytab for GSSAPI; without one, GSSAPI uses the tickets of kinit
    #[argh(option)]
    keytab_file: Option<String>,
    /// the service in the brokers' principals, for GSSAPI (default: kafka)
    #[argh(option)]
    service_name: Option<String>,
}

/// List the profiles.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "list")]
struct ListProfiles {
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

/// Choose the profile of commands that name none.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "use")]
struct UseProfile {
    /// its name or path; without one, commands use no profile
    #[argh(positional)]
    name: Option<String>,
}

/// Delete a profile.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "delete")]
struct DeleteProfile {
    /// its name
    #[argh(positional)]
    name: String,
    /// only show what would be destroyed, and what depends on it
    #[argh(switch)]
    dry_run: bool,
    /// do not ask (only a terminal is asked)
    #[argh(switch, short = 'y')]
    yes: bool,
}

impl ProfileCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// [`CliError`], ready to be printed.
    pub fn run(&self) -> Result<(), CliError> {
        match &self.verb {
            ProfileVerb::Create(create) => create.run(),
            ProfileVerb::List(ListProfiles { format }) => list(*format),
            ProfileVerb::Use(UseProfile { name }) => choose(name.as_deref()),
            ProfileVerb::Delete(it) => delete(&it.name, Consent::of(it.dry_run, it.yes)),
        }
    }
}

/// The file of a profile in our folder.
fn own_path(name: &str) -> Result<PathBuf, CliError> {
    let is_usable = |letter: char| letter.is_alphanumeric() || "-_".contains(letter);
    if !(1..=100).contains(&name.len()) || !name.chars().all(is_usable) {
        let reason =
            format!("the name {name:?} is refused: use up to 100 letters, digits, - and _");
        return Err(CliError::Refused(reason));
    }
    Ok(path_of(name)?)
}

fn absolute(path: &str) -> Result<String, CliError> {
    let path = std::path::absolute(expand_home(path).map_err(CliError::refused)?);
    Ok(path
        .map_err(|error| CliError::Refused(error.to_string()))?
        .display()
        .to_string())
}

impl CreateProfile {
    fn run(&self) -> Result<(), CliError> {
        let path = own_path(&self.name)?;
        let name = &self.name;
        if path.exists() {
            let reason = format!(
                "profile {name} exists; edit {}, or delete it first",
                path.display()
            );
            return Err(CliError::Refused(reason));
        }
        check_addresses(&self.bootstrap)?;
        let mut values = Table::new();
        let mut set = |key: &str, value: Option<String>| {
            values.extend(value.map(|it| (key.to_owned(), it.into())));
        };
        set("bootstrap", Some(self.bootstrap.clone()));
        set("registry", self.registry.clone());
        set("mechanism", self.mechanism.clone());
        set("service_name", self.service_name.clone());
        set("user", self.user.clone());
        for (key, file) in [
            ("ca_file", &self.ca_file),
            ("cert_file", &self.cert_file),
            ("key_file", &self.key_file),
            ("key_password_file", &self.key_password_file),
            ("ca_password_file", &self.ca_password_file),
            ("password_file", &self.password_file),
            ("token_file", &self.token_file),
            ("keytab_file", &self.keytab_file),
        ] {
            set(key, file.as_deref().map(absolute).transpose()?);
        }
        let named = self
            .mechanism
            .as_ref()
            .map(|it| it.eq_ignore_ascii_case("GSSAPI"));
        let is_kerberos = named.unwrap_or(self.keytab_file.is_some());
        if let (Some(user), None, false) = (&self.user, &self.password_file, is_kerberos) {
            set("password", Some(password::read(None, user, false)?));
        }
        values.extend(self.tls.then(|| ("tls".to_owned(), true.into())));
        let file = ProfileFile {
            values,
            folder: PathBuf::new(),
        };
        file.profile().map_err(CliError::refused)?;
        write_private(&path, &file.values.to_string()).map_err(CliError::refused)?;
        eprintln!(
            "created {}; add --profile {name} to commands, or run `streambus profile use {name}`",
            path.display()
        );
        Ok(())
    }
}

#[derive(Serialize)]
struct ListedProfile {
    name: String,
    current: bool,
    bootstrap: Option<String>,
    tls: bool,
    mechanism: Option<&'static str>,
    user: Option<String>,
    /// Why its file can't be read.
    error: Option<String>,
}

impl ListedProfile {
    fn row(&self) -> Vec<String> {
        let cells = [
            self.current.then_some("*"),
            Some(&*self.name),
            self.bootstrap.as_deref().or(self.error.as_deref()),
            self.tls.then_some("yes"),
            self.mechanism,
            self.user.as_deref(),
        ];
        cells.map(|cell| plain(cell.unwrap_or_default())).to_vec()
    }
}

fn list(format: Format) -> Result<(), CliError> {
    let entries = fs::read_dir(folder()?.join("profiles"))
        .into_iter()
        .flatten()
        .flatten();
    let names =
        entries.filter_map(|it| Some(it.file_name().to_str()?.strip_suffix(".toml")?.to_owned()));
    let (mut names, current): (Vec<String>, _) = (names.collect(), current_name());
    names.extend(current.clone());
    names.sort();
    names.dedup();
    let mut profiles = Vec::new();
    for name in names {
        let read = ProfileFile::read(&path_of(&name)?);
        let file = read.as_ref().ok();
        let text = |key| file?.text(key).map(str::to_owned);
        profiles.push(ListedProfile {
            current: current.as_ref() == Some(&name),
            name,
            bootstrap: text("bootstrap"),
            tls: file.is_some_and(ProfileFile::has_tls),
            mechanism: file.and_then(|file| Some(file.mechanism().ok()??.name())),
            user: text("user"),
            error: read.as_ref().err().map(ToString::to_string),
        });
    }
    let text = match format {
        Format::Text => table(
            &["", "PROFILE", "BOOTSTRAP", "TLS", "MECHANISM", "USER"],
            &profiles.iter().map(ListedProfile::row).collect::<Vec<_>>(),
        ),
        Format::Json => json::line(&profiles),
    };
    print(&text).map(drop).map_err(CliError::Output)
}

fn choose(name: Option<&str>) -> Result<(), CliError> {
    let mut chosen = name.unwrap_or_default().to_owned();
    if let Some(name) = name {
        load(name)?;
        if name.contains(['/', '.']) {
            chosen = absolute(name)?;
        }
    }
    write_private(&folder()?.join(CHOICE), &chosen).map_err(CliError::refused)?;
    eprintln!(
        "commands use {}",
        name.map_or("no profile".to_owned(), |name| format!("profile {name}"))
    );
    Ok(())
}

fn delete(name: &str, consent: Consent) -> Result<(), CliError> {
    let path = own_path(name)?;
    let refused = |error| {
        CliError::Refused(format!(
            "profile {name} can't be deleted: {error}; see `streambus profile list`"
        ))
    };
    let preview = || {
        fs::symlink_metadata(&path).map_err(refused)?;
        let loss = format!(
            "{} will be deleted with the credentials in it",
            path.display()
        );
        Ok(Preview::of_loss(loss))
    };
    if !consent.given(preview)? {
        return Ok(());
    }
    fs::remove_file(&path).map_err(refused)?;
    eprintln!("deleted profile {name}");
    if fs::read_to_string(folder()?.join(CHOICE)).is_ok_and(|chosen| chosen == name) {
        choose(None)?;
    }
    Ok(())
}
