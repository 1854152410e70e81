//! Follows the source's tenants with their users and quotas, or warns that they do not follow.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use streambus_client::blocking::{Client, TenantChange};
use streambus_client::driver::TenantDescription;
use streambus_client::router::ClusterView;
use streambus_proto::inserted::Inserted;
use streambus_proto::messages::DescribeMirrorsRequest;
use streambus_proto::tenant::{Quota, TenantStatus};

use super::LinkFollower;
use crate::error::Result;
use crate::options::{latest_mirrors, topics_of_link};
use crate::requests::{all_tenants_client, tenant_client};
use crate::settings::tenant_of;
use crate::{identity, status};

/// How often a link without tenants counts the topics that it leaves out. The count needs a
/// connection of its own, and tenants are seldom created.
const COUNTED_EVERY: Duration = Duration::from_mins(5);

/// How often users are compared. Each export of credentials goes to the source's audit log.
const USERS_EVERY: Duration = Duration::from_secs(30);
/// The most tenants whose clients stay connected. The others connect each time.
const CONNECTED_TENANTS_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Tenants {
    /// The ids of the tenants that the link copies, with their users.
    pub(super) followed: BTreeSet<String>,
    pub(super) users_compared: Option<Instant>,
    /// By tenant: a client of the source, and a client of this cluster.
    clients: BTreeMap<String, (Client, Client)>,
}

/// The clients for the groups and ACLs of one tenant.
pub(super) struct TenantClients<'a> {
    pub(super) source: &'a mut Client,
    pub(super) local: &'a mut Client,
}

/// The tenants and users that the link has created here. The link changes no other tenant, and
/// deletes no other user.
#[derive(Default, Clone, PartialEq, Serialize, Deserialize)]
struct CopiedTenants {
    tenants: BTreeSet<String>,
    users: BTreeSet<String>,
}

fn change_to_match(tenant: &TenantDescription) -> TenantChange {
    TenantChange {
        name: Some(tenant.name.clone()),
        status: Some(tenant.status),
        metadata: Some(tenant.metadata.clone()),
        admins: Some(tenant.admins.clone()),
        quotas: Quota::ALL.map(|quota| (quota, tenant.quotas[quota])).into(),
    }
}

impl LinkFollower {
    /// The default tenant as `None`, and the tenants that the link copies.
    pub(super) fn all_tenants(&self) -> Vec<Option<String>> {
        [None]
            .into_iter()
            .chain(self.tenants.followed.iter().cloned().map(Some))
            .collect()
    }

    /// The clients for one tenant. `None` is the default tenant.
    pub(super) fn clients_for(&mut self, tenant: Option<&str>) -> Result<TenantClients<'_>> {
        let source = self.source.client()?;
        let local = self.local.client()?;
        let clients = &mut self.tenants.clients;
        let Some(id) = tenant else {
            return Ok(TenantClients { source, local });
        };
        let pair = match clients.remove(id) {
            Some(pair) => pair,
            None => (tenant_client(source, id)?, tenant_client(local, id)?),
        };
        if clients.len() >= CONNECTED_TENANTS_MAX {
            clients.pop_last();
        }
        let (source, local) = clients.entry(id.to_owned()).or_insert(pair);
        Ok(TenantClients { source, local })
    }

    /// Creates and updates the selected tenants here, with their quotas and users. Returns notes
    /// about the tenants that are left out.
    pub(super) fn follow_tenants(&mut self, view: &ClusterView) -> Result<Vec<String>> {
        let local = self.local.client()?;
        let key = format!("{}/tenants", self.link.name);
        let before: CopiedTenants = status::read(local, &key)?.unwrap_or_default();
        let local_tenants: BTreeMap<_, _> = local
            .describe_tenants(None)?
            .into_iter()
            .map(|it| (it.id.clone(), it))
            .inserted();
        // A local tenant with the same id may be another customer. It is the same one if the source
        // still has a topic that the link has copied into it.
        let mirrors = latest_mirrors(local, false)?;
        let mut shares_topic = BTreeMap::<&str, bool>::new();
        let source_topic_ids: BTreeSet<_> = view.topics.iter().map(|topic| topic.id).inserted();
        let mut mirroring = BTreeSet::new();
        for topic in topics_of_link(&mirrors, &self.link.name) {
            if let Some(id) = tenant_of(&topic.name) {
                *shares_topic.entry(id).or_default() |=
                    source_topic_ids.contains(&topic.source.topic_id);
                if topic.state.is_mirror() {
                    mirroring.insert(id);
                }
            }
        }
        let mut source_tenants = self.source.client()?.describe_tenants(None)?;
        let mut notes = Vec::new();
        source_tenants.retain(|it| it.status != TenantStatus::Deleting);
        let mut after = before.clone();
        after.tenants.retain(|id| local_tenants.contains_key(id));
        notes.extend(
            after
                .tenants
                .iter()
                .filter(|id| source_tenants.iter().all(|it| it.id != **id))
                .map(|id| {
                    format!("tenant {id} is deleted at the source, and stays here with its users")
                }),
        );
        source_tenants.retain(|TenantDescription { id, .. }| {
            let why = match shares_topic.get(&**id) {
                // Once all its topics have switched, the tenant is this cluster's.
                Some(true) => return mirroring.contains(&**id),
                Some(false) => {
                    "the source has none of its mirrored topics any more; delete those here"
                }
                None if !self.link.selection.tenants.matches(id) => "--tenants does not match it",
                None if local_tenants.contains_key(id) && !before.tenants.contains(id) => {
                    "this cluster has a tenant of that id; delete that one, or change --tenants"
                }
                None => return true,
            };
            notes.push(format!("tenant {id} is left out: {why}"));
            false
        });
        let followed: BTreeSet<String> = source_tenants.iter().map(|it| it.id.clone()).inserted();
        self.tenants.followed.retain(|id| followed.contains(id));
        after.tenants.extend(followed.iter().cloned());
        if after != before {
            status::write(local, &key, &after)?;
        }
        for tenant in source_tenants
            .iter()
            .filter(|it| local_tenants.get(&it.id) != Some(it))
        {
            local.alter_tenant(
                &tenant.id,
                !local_tenants.contains_key(&tenant.id),
                &change_to_match(tenant),
                false,
            )?;
        }
        if followed != self.tenants.followed
            || self
                .tenants
                .users_compared
                .is_none_or(|at| at.elapsed() > USERS_EVERY)
        {
            self.follow_users(view, &followed, &key, after)?;
            self.tenants.followed = followed;
            self.tenants.users_compared = Some(Instant::now());
        }
        Ok(notes)
    }

    /// Copies the SCRAM credentials of these tenants' users. `copied` is stored under `key` in the
    /// status topic.
    fn follow_users(
        &mut self,
        view: &ClusterView,
        tenants: &BTreeSet<String>,
        key: &str,
        mut copied: CopiedTenants,
    ) -> Result<()> {
        let local = self.local.client()?;
        let mut source_credentials = self.source.client()?.export_credentials()?;
        let mut local_credentials = local.export_credentials()?;
        identity::confirm_same_cluster(self.source.client()?, view)?;
        let is_followed = |name: &str| tenant_of(name).is_some_and(|id| tenants.contains(id));
        for side in [&mut source_credentials, &mut local_credentials] {
            side.retain(|name, _| is_followed(name));
        }
        let before = copied.clone();
        let mut notes = Vec::new();
        for user in local
            .describe_users()?
            .into_iter()
            .filter(|user| local_credentials.contains_key(&user.name))
        {
            let wanted = source_credentials
                .get(&user.name)
                .map_or(&[][..], Vec::as_slice);
            let has_removed_mechanism =
                local_credentials[&user.name]
                    .iter()
                    .any(|local_credential| {
                        wanted
                            .iter()
                            .all(|it| it.mechanism != local_credential.mechanism)
                    });
            if wanted.is_empty() && !copied.users.contains(&user.name) {
                notes.push(format!("user {:?} exists only here", user.name));
            } else if has_removed_mechanism {
                // An import alone would keep the password of the removed mechanism.
                local.delete_credentials(
                    &user.name,
                    &user
                        .credentials
                        .iter()
                        .map(|(hash, _)| *hash)
                        .collect::<Vec<_>>(),
                )?;
            }
        }
        copied.users.retain(|name| !is_followed(name));
        copied.users.extend(source_credentials.keys().cloned());
        if copied != before {
            status::write(local, key, &copied)?;
        }
        for (name, credentials) in source_credentials
            .iter()
            .filter(|(name, it)| local_credentials.get(*name) != Some(it))
        {
            local.import_credentials(name, credentials)?;
        }
        self.set_notes("users", notes);
        Ok(())
    }

    /// For a link without `--tenants`: notes how many topics of tenants it leaves out.
    pub(super) fn note_uncopied_tenants(&mut self) {
        if self
            .tenants_counted
            .is_some_and(|at| at.elapsed() < COUNTED_EVERY)
        {
            return;
        }
        self.tenants_counted = Some(Instant::now());
        if let Ok(count) = self.count_tenant_topics() {
            let note = format!(
                "topics of the source's tenants are left out ({count}): --tenants copies them"
            );
            self.set_notes("tenants", (count > 0).then_some(note).into_iter().collect());
        }
    }

    /// Fails for Kafka, which has no tenants. Only an operator of the source sees any.
    fn count_tenant_topics(&mut self) -> Result<usize> {
        self.source
            .client()?
            .version_of::<DescribeMirrorsRequest<'_>>(None)?;
        let mut client = all_tenants_client(self.source.client()?)?;
        let topics = client.metadata(None)?.topics;
        Ok(topics
            .iter()
            .filter(|topic| topic.name.contains('/'))
            .count())
    }
}
