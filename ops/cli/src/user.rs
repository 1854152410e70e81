//! `streambus user`: users with a password.

use argh::{ArgsInfo, FromArgs};
use streambus_auth::scram::ITERATIONS;
use streambus_client::security::{Hash, Mechanism};
use streambus_operations::preview::Preview;
use streambus_operations::results::User;
use streambus_operations::users;
use streambus_operations::users::Hashing;
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{plain, print, table};

use crate::confirm::Consent;
use crate::connect::connect_to_all;
use crate::{CliError, json, password};

/// Users that log in with a password.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "user")]
pub struct UserCommand {
    #[argh(subcommand)]
    verb: UserVerb,
}

#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand)]
enum UserVerb {
    Create(CreateUser),
    Alter(AlterUser),
    List(ListUsers),
    Delete(DeleteUser),
}

/// Create a user. The password comes from --password-file, a pipe or a prompt.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "create")]
struct CreateUser {
    /// the user's name
    #[argh(positional)]
    name: String,
    /// a file with the password
    #[argh(option)]
    password_file: Option<String>,
    /// only SCRAM-SHA-256 or only SCRAM-SHA-512 (default: both); PLAIN works with either
    #[argh(option, from_str_fn(hash))]
    mechanism: Option<Hash>,
    /// the rounds of the password's hash, 4096 to 16384 (default: 4096)
    #[argh(option, default = "*ITERATIONS.start()", from_str_fn(iterations))]
    iterations: u32,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Change a user's password, for all mechanisms that the user has. Open connections stay.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "alter")]
struct AlterUser {
    /// the user's name
    #[argh(positional)]
    name: String,
    /// a file with the new password
    #[argh(option)]
    password_file: Option<String>,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// List the users.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "list")]
struct ListUsers {
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Delete a user and close the user's connections. The user's ACLs stay.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "delete")]
struct DeleteUser {
    /// the user's name
    #[argh(positional)]
    name: String,
    /// do not ask first
    #[argh(switch, short = 'y')]
    yes: bool,
    /// only show what would be destroyed, and what depends on it
    #[argh(switch)]
    dry_run: bool,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

fn hash(name: &str) -> Result<Hash, String> {
    match Mechanism::from_name(name) {
        Some(Mechanism::Scram(hash)) => Ok(hash),
        _ => Err("expected SCRAM-SHA-256 or SCRAM-SHA-512".to_owned()),
    }
}

fn iterations(text: &str) -> Result<u32, String> {
    let count = text.parse().ok().filter(|count| ITERATIONS.contains(count));
    count.ok_or_else(|| format!("expected {} to {}", ITERATIONS.start(), ITERATIONS.end()))
}

impl UserCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// [`CliError`], ready to be printed.
    pub fn run(&self) -> Result<(), CliError> {
        match &self.verb {
            UserVerb::Create(create) => create.run(),
            UserVerb::Alter(AlterUser {
                name,
                password_file,
                bootstrap,
            }) => {
                let mut client = connect_to_all(bootstrap)?;
                let hashing = Hashing::of(&users::find(&mut client, name)?);
                let password = password::read(password_file.as_deref(), name, true)?;
                users::put(&mut client, name, &password, &hashing, false)?;
                eprintln!("changed the password of {name:?}");
                Ok(())
            }
            UserVerb::List(list) => list.run(),
            UserVerb::Delete(DeleteUser {
                name,
                yes,
                dry_run,
                bootstrap,
            }) => {
                let mut client = connect_to_all(bootstrap)?;
                let preview = || {
                    users::delete(&mut client, name, true)?;
                    Ok(Preview::of_user_deletion(&mut client, name))
                };
                if !Consent::of(*dry_run, *yes).given(preview)? {
                    return Ok(());
                }
                users::delete(&mut client, name, false)?;
                eprintln!(
                    "deleted user {name:?}; `streambus acl delete --user` removes the user's ACLs"
                );
                Ok(())
            }
        }
    }
}

impl CreateUser {
    fn run(&self) -> Result<(), CliError> {
        let mut client = connect_to_all(&self.bootstrap)?;
        let name = &self.name;
        users::check_name(name)?;
        if users::look_up(&mut client, name)?.is_some() {
            let reason = format!(
                "user {name:?} exists; `streambus user alter` changes a password, except that of security.admin_user"
            );
            return Err(CliError::Refused(reason));
        }
        let password = password::read(self.password_file.as_deref(), name, true)?;
        let hashes = self.mechanism.map_or(Hash::ALL.to_vec(), |one| vec![one]);
        let hashing = Hashing {
            hashes,
            iterations: self.iterations,
        };
        users::put(&mut client, name, &password, &hashing, false)?;
        eprintln!("created user {name:?}; `streambus acl create` gives rights");
        Ok(())
    }
}

impl ListUsers {
    fn run(&self) -> Result<(), CliError> {
        let users = connect_to_all(&self.bootstrap)?.describe_users()?;
        let name = |hash: Hash| Mechanism::Scram(hash).name();
        let text = match self.format {
            Format::Text => {
                let rows = users.iter().map(|user| {
                    let names: Vec<_> = user
                        .credentials
                        .iter()
                        .map(|(hash, _)| name(*hash))
                        .collect();
                    vec![plain(&user.name), names.join(", ")]
                });
                table(&["USER", "MECHANISMS"], &rows.collect::<Vec<_>>())
            }
            Format::Json => {
                let objects = users.into_iter().map(User::of);
                json::array(objects)
            }
        };
        print(&text).map(drop).map_err(CliError::Output)
    }
}
