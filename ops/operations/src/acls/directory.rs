//! Finds out which user of which tenant a name stands for.

use std::collections::{BTreeMap, BTreeSet};

use streambus_client::blocking::{Client, RightQuery};
use streambus_client::error::ClientError;
use streambus_proto::acl::{AclOperation, CLUSTER_NAME, ResourceType, USER_PREFIX};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::principal::Principal;
use streambus_proto::tenant::{ALL_TENANTS_CLIENT, split};

use crate::{ErrorKind, Result};

/// The tenants and users that one caller can name. It asks the cluster only about unusual names,
/// and remembers the answers, so it is for one operation.
pub struct Directory<'a> {
    client: &'a mut Client,
    /// What the caller's login has before its `/`. That is no tenant unless `is_in_tenant`.
    login_prefix: Option<String>,
    /// Whether the caller is known to belong to a tenant. Such a caller can name no other.
    is_in_tenant: bool,
    /// The admins of each tenant that was looked up. `None` if there is no such tenant.
    admins: BTreeMap<String, Option<Vec<String>>>,
    /// The users with a password, once they were needed.
    users: Option<BTreeSet<String>>,
}

impl<'a> Directory<'a> {
    /// For a client that acts as this caller.
    pub fn of_caller(client: &'a mut Client, caller: &Principal) -> Directory<'a> {
        Directory {
            is_in_tenant: caller.tenant().is_some(),
            ..Directory::of_login(client, Some(&caller.whole_name()))
        }
    }

    /// For a client that has logged in with this name, if that is known.
    pub fn of_login(client: &'a mut Client, login: Option<&str>) -> Directory<'a> {
        Directory {
            client,
            login_prefix: login.and_then(split).map(|(id, _)| id.to_owned()),
            is_in_tenant: false,
            admins: BTreeMap::new(),
            users: None,
        }
    }

    pub(super) fn client(&mut self) -> &mut Client {
        self.client
    }

    pub(super) fn is_in_tenant(&self) -> bool {
        self.is_in_tenant
    }

    /// Whether the caller can name a tenant with this id.
    pub(super) fn has_tenant(&mut self, id: &str) -> Result<bool> {
        if !self.is_in_tenant && !self.admins.contains_key(id) {
            let admins = match self.client.describe_tenants(Some(id)) {
                Ok(mut found) => found.pop().map(|tenant| tenant.admins),
                // Kafka has no tenants.
                Err(ClientError::Unsupported(_)) => None,
                Err(error) => match error.code() {
                    Some(ErrorCode::ResourceNotFound | ErrorCode::UnsupportedVersion) => None,
                    // Any other caller who gets this may not see or change ACLs either.
                    Some(ErrorCode::ClusterAuthorizationFailed) => {
                        self.is_in_tenant = true;
                        None
                    }
                    _ => return Err(error.into()),
                },
            };
            self.admins.insert(id.to_owned(), admins);
        }
        Ok(self.admins.get(id).is_some_and(Option::is_some))
    }

    /// The user that a name stands for. Its tenant is `None` for the caller's own.
    pub(super) fn find_user(&mut self, name: &str) -> Result<Principal> {
        Ok(match split(name) {
            Some((id, own)) if self.has_tenant(id)? => Principal::user(own).within(Some(id)),
            _ => Principal::user(name),
        })
    }

    /// As [`Directory::find_user`], for a name with or without `User:` that a person has given.
    pub(super) fn resolve_user(&mut self, name: &str) -> Result<Principal> {
        let user = self.find_user(name.strip_prefix(USER_PREFIX).unwrap_or(name))?;
        match self.find_repeated_tenant(&user) {
            Some(flaw) if !self.has_user(&user)? => Err(ErrorKind::Invalid.because(flaw)),
            _ => Ok(user),
        }
    }

    /// The tenant of an ACL's principal, and the principal as that tenant knows it.
    pub(super) fn split_principal(&mut self, principal: &str) -> Result<(Option<String>, String)> {
        let Some(name) = principal.strip_prefix(USER_PREFIX) else {
            return Ok((None, principal.to_owned()));
        };
        let user = self.find_user(name)?;
        let tenant = user.tenant().map(str::to_owned);
        Ok((tenant, format!("{USER_PREFIX}{}", user.name())))
    }

    /// What is wrong with a name within a tenant that has the tenant's id in front.
    pub(super) fn find_repeated_tenant(&self, user: &Principal) -> Option<String> {
        let own_tenant = self.login_prefix.as_deref().filter(|_| self.is_in_tenant);
        let (id, short) = split(user.name())?;
        (user.tenant().or(own_tenant) == Some(id)).then(|| {
            format!(
                "the user {:?} would match nobody: within the tenant {id}, name the user {short:?}",
                user.name()
            )
        })
    }

    pub(super) fn is_tenant_admin(&self, user: &Principal) -> bool {
        let admins = user.tenant().and_then(|id| self.admins.get(id)?.as_ref());
        admins.is_some_and(|all| all.iter().any(|admin| admin == user.name()))
    }

    /// Whether this user has a password.
    pub(super) fn has_user(&mut self, user: &Principal) -> Result<bool> {
        if self.users.is_none() {
            let mut client = self.connect_as(ALL_TENANTS_CLIENT.to_owned())?;
            let all = client.describe_users()?.into_iter();
            self.users = Some(all.map(|user| user.name).collect());
        }
        let name = user.whole_name();
        Ok(self.users.as_ref().is_some_and(|all| all.contains(&name)))
    }

    /// Does `work` with a client whose ACLs are those of a tenant, or the caller's own for `None`.
    pub(super) fn run_within<T>(
        &mut self,
        tenant: Option<&str>,
        work: impl FnOnce(&mut Client) -> Result<T>,
    ) -> Result<T> {
        let Some(id) = tenant else {
            return work(self.client);
        };
        // The broker would close the connection of anybody else, without a reason.
        let decision = self.client.check_right(RightQuery {
            operation: AclOperation::Alter,
            resource_type: ResourceType::Cluster,
            name: CLUSTER_NAME,
            is_quiet: true,
            change: None,
        })?;
        if !decision.is_allowed {
            return Err(ErrorKind::Forbidden.because(format!(
                "the ACLs of the tenant {id} are only for its admins, and for users who may alter the cluster"
            )));
        }
        work(&mut self.connect_as(format!("{ALL_TENANTS_CLIENT}@{id}"))?)
    }

    fn connect_as(&mut self, client_id: String) -> Result<Client> {
        Ok(self.client.sibling(|config| config.client_id = client_id)?)
    }
}
