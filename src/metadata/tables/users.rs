//! Users and their SCRAM credentials. No password can be read from them.

use std::fmt;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::error_code::ErrorCode;

use super::deleted_owners;
use crate::{Change, Decide, Image, NodeFile, Record, Refusal};

/// The maximum number of users. Each core holds all of them.
pub const USERS_MAX: usize = 100_000;

/// Bytes whose `Debug` output is hidden, so that they appear in no log.
#[derive(Clone, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct SecretBytes(pub Vec<u8>);

impl fmt::Debug for SecretBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

/// What a login with one mechanism is checked against (RFC 5802).
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct StoredCredential {
    /// Kafka's number: 1 for SHA-256, 2 for SHA-512.
    pub mechanism: i8,
    /// The rounds of the password's hash.
    pub iterations: u32,
    /// The salt of the password's hash.
    pub salt: Vec<u8>,
    /// Verifies the client.
    pub stored_key: SecretBytes,
    /// Proves the server to the client.
    pub server_key: SecretBytes,
}

/// A user, by name.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct User {
    /// At least one, sorted by mechanism.
    pub credentials: Vec<StoredCredential>,
}

impl Record for User {
    type Key = String;
}

/// The key from which all nodes derive the salts of users that do not exist. So an unknown user
/// gets the same salt each time, as a real one does. The key is stored with the first user.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct DecoyKey(pub SecretBytes);

impl Record for DecoyKey {
    type Key = ();
}

/// Changes the credentials of one user. A user without credentials is removed, with its tokens,
/// and its views stop.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AlterUser {
    /// The user's name.
    pub name: String,
    /// The mechanisms whose credentials are deleted. The user must have those credentials.
    pub deleted: Vec<i8>,
    /// The new credentials.
    pub set: Vec<StoredCredential>,
    /// Random bytes, in case the cluster has no such key yet.
    pub decoy_key: DecoyKey,
}

impl Decide for AlterUser {
    const MAY_REPEAT: bool = false;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let users = image.table::<User>();
        let before = users.get(&self.name).map(|user| user.credentials.clone());
        let is_new = before.is_none() && !self.set.is_empty();
        if is_new && users.len() >= USERS_MAX {
            let message =
                format!("the cluster has {USERS_MAX} users, which is its limit; delete some");
            return Err(Refusal::new(ErrorCode::PolicyViolation, message));
        }
        if is_new {
            super::tenants::check_new_user(image, &self.name)?;
        }
        let has_existed = before.is_some();
        let mut credentials = before.unwrap_or_default();
        let has = |mechanism: &i8| credentials.iter().any(|one| one.mechanism == *mechanism);
        if !self.deleted.iter().all(has) {
            let message = "Attempt to delete a user credential that does not exist";
            return Err(Refusal::new(ErrorCode::ResourceNotFound, message));
        }
        credentials.retain(|one| !self.deleted.contains(&one.mechanism));
        for new in &self.set {
            credentials.retain(|one| one.mechanism != new.mechanism);
            credentials.push(new.clone());
        }
        credentials.sort_by_key(|one| one.mechanism);
        if credentials.is_empty() {
            let user = Change::remove::<User>(self.name.clone());
            let tokens = super::delegation_tokens::revoke_of_user(image, &self.name);
            let mut changes: Vec<Change> = tokens.chain([user]).collect();
            if has_existed {
                changes.extend(deleted_owners::mark_views_of(image, &self.name));
            }
            return Ok(changes);
        }
        let mut changes = vec![Change::put(self.name.clone(), User { credentials })];
        if image.table::<DecoyKey>().is_empty() {
            changes.push(Change::put((), self.decoy_key.clone()));
        }
        if is_new {
            changes.extend(deleted_owners::unmark_views_of(image, &self.name));
        }
        Ok(changes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Edit;
    use crate::derived::Golden;

    impl Golden for AlterUser {
        const BYTES: &'static [u8] = b"*\x00S\x00\x00\x00\x01saltstoredserver\x02\x00\x10\x00\x00\xeb\xff\xff\xff\x04\x00\x00\x00\xe7\xff\xff\xff\x06\x00\x00\x00\xe5\xff\xff\xff\x06\x00\x00\x00decoya\xff\xff\xff\xff\xff\xff\xff\xc5\xff\xff\xff\x01\x00\x00\x00\xce\xff\xff\xff\x01\x00\x00\x00\xe3\xff\xff\xff\x05\x00\x00\x00";

        fn sample() -> Self {
            let credential = StoredCredential {
                mechanism: 2,
                iterations: 4_096,
                salt: b"salt".to_vec(),
                stored_key: SecretBytes(b"stored".to_vec()),
                server_key: SecretBytes(b"server".to_vec()),
            };
            AlterUser {
                name: "a".to_owned(),
                deleted: vec![1],
                set: vec![credential],
                decoy_key: DecoyKey(SecretBytes(b"decoy".to_vec())),
            }
        }
    }

    impl Golden for Edit<User> {
        const BYTES: &'static [u8] = b"\x8d\x00>\x00\x00\x00saltstoredserver\x02\x00\x10\x00\x00\xeb\xff\xff\xff\x04\x00\x00\x00\xe7\xff\xff\xff\x06\x00\x00\x00\xe5\xff\xff\xff\x06\x00\x00\x00a\xff\xff\xff\xff\xff\xff\xff\x01\xda\xff\xff\xff\x01\x00\x00\x00";

        fn sample() -> Self {
            let credentials = AlterUser::sample().set;
            let key = "a".to_owned();
            let record = Some(User { credentials });
            Edit { key, record }
        }
    }

    impl Golden for Edit<DecoyKey> {
        const BYTES: &'static [u8] =
            b"\x8e\x00\x0e\x00\x00\x00decoy\x01\xfa\xff\xff\xff\x05\x00\x00\x00";

        fn sample() -> Self {
            let key = ();
            let record = Some(AlterUser::sample().decoy_key);
            Edit { key, record }
        }
    }

    #[test]
    fn no_key_is_printed() {
        let printed = format!("{:?}", AlterUser::sample());
        assert_eq!(printed.matches("(secret)").count(), 3, "{printed}");
    }
}
