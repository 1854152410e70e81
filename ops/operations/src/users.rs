//! Users that log in with a password.

use streambus_auth::scram::{Hash, ITERATIONS};
use streambus_client::blocking::{Client, UserDescription};
use streambus_proto::acl::USER_PREFIX;
use streambus_settings::security::USER_BYTES_MAX;

use crate::{ErrorKind, Hint, Result, acls};

/// The longest password.
pub const PASSWORD_BYTES_MAX: usize = 4_096;

/// The user of this name, if there is one.
pub fn look_up(client: &mut Client, name: &str) -> Result<Option<UserDescription>> {
    Ok(client
        .describe_users()?
        .into_iter()
        .find(|user| user.name == name))
}

/// A user who exists.
pub fn find(client: &mut Client, name: &str) -> Result<UserDescription> {
    look_up(client, name)?.ok_or_else(|| {
        ErrorKind::NotFound
            .because(format!("user {name:?} does not exist"))
            .hinting(Hint::ListUsers)
    })
}

/// Checks the name of a new user.
pub fn check_name(name: &str) -> Result<()> {
    let own = streambus_proto::tenant::split(name).map_or(name, |(_, own)| own);
    let wrong = if own.len() > USER_BYTES_MAX {
        format!("a user's name has {USER_BYTES_MAX} bytes at most")
    } else if let Some(bare) = name.strip_prefix(USER_PREFIX) {
        format!("{name:?} is how ACLs spell a user; name the user {bare:?}")
    } else {
        return Ok(());
    };
    Err(ErrorKind::Invalid.because(wrong))
}

/// How a password is stored.
#[derive(Debug)]
pub struct Hashing {
    /// The mechanisms. The user loses any other.
    pub hashes: Vec<Hash>,
    /// The rounds of each.
    pub iterations: u32,
}

impl Hashing {
    /// The mechanisms that a user has, and the most rounds among them.
    pub fn of(user: &UserDescription) -> Hashing {
        let (hashes, counts): (_, Vec<u32>) = user.credentials.iter().copied().unzip();
        Hashing {
            hashes,
            iterations: counts.into_iter().max().unwrap_or(*ITERATIONS.start()),
        }
    }

    fn check(&self, password: &str) -> Result<()> {
        let wrong = if !(1..=PASSWORD_BYTES_MAX).contains(&password.len()) {
            format!("a password has 1 to {PASSWORD_BYTES_MAX} bytes")
        } else if !ITERATIONS.contains(&self.iterations) {
            format!(
                "{} iterations are refused: use {} to {}",
                self.iterations,
                ITERATIONS.start(),
                ITERATIONS.end()
            )
        } else if self.hashes.is_empty() {
            "a password needs at least one mechanism".to_owned()
        } else {
            return Ok(());
        };
        Err(ErrorKind::Invalid.because(wrong))
    }
}

/// Creates a user, or replaces a user's password. Returns the user after that.
pub fn put(
    client: &mut Client,
    name: &str,
    password: &str,
    hashing: &Hashing,
    dry_run: bool,
) -> Result<UserDescription> {
    hashing.check(password)?;
    let Hashing { hashes, iterations } = hashing;
    // The old password must not stay valid for another mechanism.
    let mut others = match look_up(client, name)? {
        Some(user) => Hashing::of(&user).hashes,
        None => check_name(name).map(|()| Vec::new())?,
    };
    others.retain(|hash| !hashes.contains(hash));
    if !dry_run {
        client.set_password(name, password, hashes, *iterations)?;
        if !others.is_empty() {
            client.delete_credentials(name, &others)?;
        }
    }
    Ok(UserDescription {
        name: name.to_owned(),
        credentials: hashes.iter().map(|hash| (*hash, *iterations)).collect(),
    })
}

/// Deletes a user. The user's ACLs stay.
pub fn delete(client: &mut Client, name: &str, dry_run: bool) -> Result<()> {
    let hashes = Hashing::of(&find(client, name)?).hashes;
    if dry_run {
        return acls::require_admin(client);
    }
    Ok(client.delete_credentials(name, &hashes)?)
}
