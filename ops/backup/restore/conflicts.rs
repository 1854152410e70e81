//! Names what the cluster has in another form than the backup. A restore replaces none of that.

use std::collections::{BTreeMap, BTreeSet};

use streambus_client::blocking::{Client, ConfigOwner};
use streambus_client::error::ClientError;
use streambus_proto::acl::{Permission, ResourceType};
use streambus_proto::inserted::Inserted;
use streambus_proto::recovery::InternalTopic;

use super::Restore;
use crate::Warning;
use crate::cluster::{is_final, own_name, rights, settings, tenant_of, tenants};
use crate::manifest::{Contents, SavedTenant};
use crate::notes::Notes;
use crate::restore::plan::Target;
use crate::restore::request::Part;

/// What a user may not read, that user cannot restore either. The restore reports it then.
fn readable<T: Default>(read: Result<T, ClientError>) -> Result<T, ClientError> {
    match read {
        Err(error) if is_final(&error) => Ok(T::default()),
        read => read,
    }
}

impl Restore<'_> {
    pub(super) fn name_conflicts(
        &self,
        client: &mut Client,
        contents: &Contents,
        targets: &[Target<'_>],
        notes: &mut Notes<'_>,
    ) -> Result<(), ClientError> {
        let mut differs = |what: String| notes.warn(Warning::Differs(what));
        if self.has(Part::Settings) && !contents.settings.is_empty() {
            for (name, value) in readable(settings::describe(client, ConfigOwner::Cluster, &[""]))?
                .values()
                .flat_map(settings::own)
            {
                if contents
                    .settings
                    .get(&name)
                    .is_some_and(|saved| *saved != value)
                {
                    differs(format!("the setting {name}"));
                }
            }
        }
        if self.has(Part::Users) && !contents.users.is_empty() {
            let saved: BTreeMap<_, _> = contents
                .users
                .iter()
                .map(|user| (&user.name, user))
                .inserted();
            for user in readable(rights::users(client))? {
                if saved.get(&user.name).is_some_and(|saved| **saved != user) {
                    differs(format!("the password of user {:?}", user.name));
                }
            }
        }
        if self.has(Part::Quotas) && !contents.quotas.is_empty() {
            let present = readable(client.client_quotas())?;
            for quota in &contents.quotas {
                if present
                    .get(&quota.entity)
                    .is_some_and(|values| *values != quota.values)
                {
                    differs(format!("the quota of {}", serde_json::json!(quota.entity)));
                }
            }
        }
        if self.request.topics.is_empty() && !contents.tenants.is_empty() {
            for now in readable(tenants::list(client))? {
                let is_other = |saved: &SavedTenant| {
                    (&saved.admins, saved.is_suspended) != (&now.admins, now.is_suspended)
                        || (!now.quotas.is_empty() && now.quotas != saved.quotas)
                };
                if tenants::find(&contents.tenants, &now.id).is_some_and(is_other) {
                    differs(format!("tenant {}", now.id));
                }
            }
        }
        if self.has(Part::Acls) {
            name_opened_topics(client, contents, targets, notes)?;
        }
        Ok(())
    }
}

fn name_opened_topics(
    client: &mut Client,
    contents: &Contents,
    targets: &[Target<'_>],
    notes: &mut Notes<'_>,
) -> Result<(), ClientError> {
    let mut restored: BTreeSet<&str> = targets.iter().map(|target| &*target.name).inserted();
    let views = contents
        .views
        .iter()
        .filter(|it| restored.contains(&*it.base));
    let views: Vec<&str> = views.map(|it| &*it.name).collect();
    restored.extend(views);
    let mut own: Vec<String> = client
        .retrying(Client::list_topics)?
        .iter()
        .map(|topic| topic.name.to_string())
        .collect();
    own.retain(|name| !restored.contains(&**name) && InternalTopic::named(name).is_none());
    let of_tenants = contents
        .tenants
        .iter()
        .map(|one| (Some(&*one.id), &one.acls));
    for (tenant, acls) in of_tenants.chain([(None, &contents.acls)]) {
        for acl in acls.iter().map(rights::acl_of).filter(|acl| {
            (acl.resource_type, acl.permission) == (ResourceType::Topic, Permission::Allow)
        }) {
            let is_opened =
                |name: &&String| tenant_of(name) == tenant && acl.covers(own_name(name));
            let topics: Vec<_> = own.iter().filter(is_opened).cloned().collect();
            notes.warn_of_all(&topics, |topics| Warning::OpensOwnTopics {
                acl: acl.to_string(),
                topics,
            });
        }
    }
    Ok(())
}
