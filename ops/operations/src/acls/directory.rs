//! Finds out which user of which tenant a name stands for.

use std::collections::{BTreeMap, BTreeSet};

use streambus_client::blocking::{Client, ConfigEntry, RightQuery};
use streambus_client::error::ClientError;
use streambus_proto::acl::{AclOperation, CLUSTER_NAME, ResourceType, USER_PREFIX};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::{CheckRightsRequest, CheckRightsResponse, DescribeTenantsRequest};
use streambus_proto::principal::Principal;
use streambus_proto::tenant::{ALL_TENANTS_CLIENT, DEFAULT_TENANT, split};

use super::broker_settings;
use super::rights::is_super;
use crate::{ErrorKind, Result};

/// What the part of a name before its `/` stands for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum NamePrefix {
    /// A tenant, with its admins.
    Tenant(Vec<String>),
    /// The tenant of the caller.
    OwnTenant,
    /// A deleted tenant. Nobody logs in with its id.
    DeletedTenant,
    /// No tenant, and only a user with a password can have such a name.
    UnknownTenant,
    /// No tenant that the caller can name. A token, a ticket or a certificate may have such a name.
    Other,
}

/// The tenants and users that one caller can name. It asks the cluster only about unusual names,
/// and remembers the answers, so it is for one operation.
pub struct Directory<'a> {
    client: &'a mut Client,
    /// Whether the caller belongs to a tenant. Such a caller can name no other.
    is_in_tenant: bool,
    /// The ids that were looked up.
    prefixes: BTreeMap<String, NamePrefix>,
    /// The settings that name the super users, once they were needed. Empty if they are hidden.
    settings: Option<Vec<ConfigEntry>>,
    /// The users with a password, once they were needed.
    users: Option<BTreeSet<String>>,
}

impl<'a> Directory<'a> {
    /// For the user of this client.
    pub fn open(client: &'a mut Client) -> Result<Directory<'a>> {
        let standing = ask_for_standing(client, CLUSTER_NAME)?;
        Ok(Directory {
            client,
            is_in_tenant: standing.is_in_tenant,
            prefixes: BTreeMap::new(),
            settings: None,
            users: None,
        })
    }

    pub(super) fn client(&mut self) -> &mut Client {
        self.client
    }

    pub(super) fn is_in_tenant(&self) -> bool {
        self.is_in_tenant
    }

    /// What an id stands for in front of a user's name.
    pub(super) fn find_prefix(&mut self, id: &str) -> Result<&NamePrefix> {
        if !self.prefixes.contains_key(id) {
            let prefix = self.ask_for_prefix(id)?;
            self.prefixes.insert(id.to_owned(), prefix);
        }
        Ok(&self.prefixes[id])
    }

    fn ask_for_prefix(&mut self, id: &str) -> Result<NamePrefix> {
        if self.is_in_tenant {
            let is_own = ask_for_standing(self.client, id)?.names_own_tenant;
            return Ok(if is_own {
                NamePrefix::OwnTenant
            } else {
                NamePrefix::Other
            });
        }
        let request = DescribeTenantsRequest {
            id: Some(id.into()),
            ..DescribeTenantsRequest::default()
        };
        let reply = match self.client.call_repeatable(None, &request) {
            // Kafka has no tenants.
            Err(ClientError::Unsupported(_)) => return Ok(NamePrefix::Other),
            reply => reply?,
        };
        let answer = reply.read().map_err(ClientError::from)?;
        let checked = ClientError::check(
            "tenants",
            answer.error_code,
            answer.error_message.as_deref(),
        );
        let Err(error) = checked else {
            let tenant = answer.tenants.iter().next();
            let admins = tenant.map(|it| it.admins.iter().map(String::from).collect());
            return Ok(admins.map_or(NamePrefix::Other, NamePrefix::Tenant));
        };
        Ok(match error.code() {
            _ if answer.was_deleted => NamePrefix::DeletedTenant,
            _ if answer.names_only_by_passwords => NamePrefix::UnknownTenant,
            // A caller who is refused may not see or change ACLs either.
            Some(
                ErrorCode::ResourceNotFound
                | ErrorCode::UnsupportedVersion
                | ErrorCode::ClusterAuthorizationFailed,
            ) => NamePrefix::Other,
            _ => return Err(error.into()),
        })
    }

    /// Whether the caller can name a tenant with this id.
    fn has_tenant(&mut self, id: &str) -> Result<bool> {
        Ok(matches!(self.find_prefix(id)?, NamePrefix::Tenant(_)))
    }

    /// The tenant that a person has named. `None` for the caller's own.
    pub(super) fn resolve_tenant(&mut self, id: &str) -> Result<Option<String>> {
        let is_in_tenant = self.is_in_tenant;
        match self.find_prefix(id)? {
            NamePrefix::Tenant(_) => Ok(Some(id.to_owned())),
            NamePrefix::OwnTenant => Ok(None),
            _ if is_in_tenant => Err(ErrorKind::Forbidden.because(format!(
                "only operators reach the ACLs of the tenant {id:?}; name no tenant"
            ))),
            _ if id == DEFAULT_TENANT => Ok(None),
            _ => {
                // It says whether the tenant or a right is missing.
                self.client.describe_tenants(Some(id))?;
                Ok(Some(id.to_owned()))
            }
        }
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
        match self.find_repeated_tenant(&user)? {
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
    pub(super) fn find_repeated_tenant(&mut self, user: &Principal) -> Result<Option<String>> {
        let Some((id, short)) = split(user.name()) else {
            return Ok(None);
        };
        let is_repeated = match user.tenant() {
            Some(tenant) => tenant == id,
            None => *self.find_prefix(id)? == NamePrefix::OwnTenant,
        };
        Ok(is_repeated.then(|| {
            format!(
                "the user {:?} would match nobody: within the tenant {id}, name the user {short:?}",
                user.name()
            )
        }))
    }

    pub(super) fn is_tenant_admin(&self, user: &Principal) -> bool {
        match user.tenant().and_then(|id| self.prefixes.get(id)) {
            Some(NamePrefix::Tenant(admins)) => admins.iter().any(|admin| admin == user.name()),
            _ => false,
        }
    }

    /// Whether the caller can see that this is a super user of the default tenant.
    pub(super) fn is_super_user(&mut self, user: &Principal) -> Result<bool> {
        if user.tenant().is_some() || self.is_in_tenant {
            return Ok(false);
        }
        if self.settings.is_none() {
            // Otherwise each list would add a denial to the audit log.
            let settings = if self.may_use_cluster(AclOperation::DescribeConfigs)? {
                broker_settings(self.client)?
            } else {
                None
            };
            self.settings = Some(settings.unwrap_or_default());
        }
        Ok(self
            .settings
            .as_ref()
            .is_some_and(|all| is_super(all, user.name())))
    }

    /// Whether the caller has a right on the cluster. Kafka can't be asked, and counts as refusing.
    fn may_use_cluster(&mut self, operation: AclOperation) -> Result<bool> {
        let decision = self.client.check_right(RightQuery {
            operation,
            resource_type: ResourceType::Cluster,
            name: CLUSTER_NAME,
            is_quiet: true,
            change: None,
        });
        match decision {
            Err(ClientError::Unsupported(_)) => Ok(false),
            decision => Ok(decision?.is_allowed),
        }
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
        if !self.may_use_cluster(AclOperation::Alter)? {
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

/// Whether the client is of a tenant, and whether that one has this id. Kafka has no tenants.
fn ask_for_standing(client: &mut Client, id: &str) -> Result<CheckRightsResponse> {
    let request = CheckRightsRequest {
        resource_type: ResourceType::Cluster.code(),
        resource_name: id.into(),
        operation: AclOperation::Describe.code(),
        is_quiet: true,
        change: None,
    };
    match client.call_repeatable(None, &request) {
        Err(ClientError::Unsupported(_)) => Ok(CheckRightsResponse::default()),
        reply => Ok(reply?.read().map_err(ClientError::from)?),
    }
}
