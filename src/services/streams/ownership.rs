//! Gives a query another owner, and pauses those whose owner was deleted.
//!
//! An owner who logs in by token or certificate is in no table. So a missing user counts as deleted
//! only if it is known to have had a password.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use streambus_client::driver::AsyncClient;
use streambus_client::error::ClientError;
use streambus_proto::acl::{AclOperation, ResourceType, USER_PREFIX};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::DescribeUserScramCredentialsRequest;
use streambus_proto::messages::describe_user_scram_credentials_request::UserName;
use streambus_proto::tenant::split;
use streambus_settings::security::USER_BYTES_MAX;
use tokio::time::timeout;

use crate::catalogue::{Decision, Stored};
use crate::create::check_rights;
use crate::definition::{Definition, key};
use crate::error::{RefusalKind, Result};
use crate::owner::Owner;
use crate::rights::{ADMIN, SUPER_USER, Visitor};
use crate::service::Service;

/// How soon after its owner's deletion a query is paused.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Those of these logins that have a stored password.
async fn with_passwords(
    client: &mut AsyncClient,
    logins: BTreeSet<String>,
) -> Result<BTreeSet<String>> {
    let names: Vec<_> = logins
        .into_iter()
        .map(|name| UserName { name: name.into() })
        .collect();
    let request = DescribeUserScramCredentialsRequest {
        users: Some(names.into()),
    };
    let reply = Box::pin(client.call_repeatable(None, &request)).await?;
    let answer = reply.read()?;
    let mut found = BTreeSet::new();
    ClientError::check("the users", answer.error_code, None)?;
    for user in &answer.results {
        if user.error_code != ErrorCode::ResourceNotFound.code() {
            ClientError::check("the users", user.error_code, None)?;
            found.insert(user.user.into_owned());
        }
    }
    Ok(found)
}

/// As of now in the whole cluster.
async fn has_password(client: &mut AsyncClient, owner: &Owner) -> Result<bool> {
    Box::pin(client.catch_up()).await?;
    Ok(!with_passwords(client, [owner.login()].into())
        .await?
        .is_empty())
}

/// The value of [`Definition::owner_has_password`] for this owner.
pub(crate) async fn password_mark(service: &Service, owner: &Owner) -> Result<bool> {
    let client = &mut service.itself.connect().await?;
    has_password(client, owner).await
}

/// Whether its owner has had a password, and has none now.
pub(crate) async fn has_lost_owner(service: &Service, query: &Definition) -> Result<bool> {
    // In a query that release 0.2 has paused, only the reason records that.
    let had_password = query.owner_has_password || query.paused == Some(owner_is_deleted(query));
    Ok(had_password && !has_password(&mut service.itself.connect().await?, &query.owner).await?)
}

/// Why such a query does not run.
pub(crate) fn owner_is_deleted(query: &Definition) -> String {
    format!(
        "its owner User:{} was deleted; create that user again, or name another with `streambus query transfer`",
        query.owner.user.escape_debug()
    )
}

/// Whether the caller may have a query act as another user.
pub(crate) async fn may_act_for_others(visitor: &mut Visitor) -> Result<bool> {
    // A tenant has no super user, and its admin may set the password of each of its users.
    let right = if visitor.who.tenant.is_some() {
        ADMIN
    } else {
        SUPER_USER
    };
    visitor.decide(right, false).await
}

/// The owner that a super user names, if it has the rights that the query needs.
pub(crate) async fn new_owner(
    service: &Service,
    visitor: &mut Visitor,
    query: &Arc<Definition>,
    (user, host): (&str, Option<IpAddr>),
) -> Result<Owner> {
    if !may_act_for_others(visitor).await? {
        return Err(RefusalKind::Forbidden.because(
            "a query acts as its owner, so only a super user or its tenant's admin gives it another",
        ));
    }
    let user = user.strip_prefix(USER_PREFIX).unwrap_or(user);
    let tenant = query.owner.tenant.clone();
    let own_name = split(user).map_or(Some(user), |(id, own)| {
        (tenant.as_deref() == Some(id)).then_some(own)
    });
    let Some(user) = own_name.filter(|name| (1..=USER_BYTES_MAX).contains(&name.len())) else {
        return Err(RefusalKind::Invalid.because(format!(
            "the owner is refused: name a user of the query's own tenant, in 1 to {USER_BYTES_MAX} bytes"
        )));
    };
    let owner = Owner {
        tenant,
        user: user.to_owned(),
        address: host.unwrap_or(query.owner.address),
    };
    let mut heir = service.visitor(&owner.caller()).await?;
    heir.is_absent = true;
    for source in &query.sources {
        heir.require(
            &query.name,
            (AclOperation::Read, ResourceType::Topic, &source.topic),
        )
        .await?;
    }
    let plan = service.sql.outline(query).await?;
    check_rights(
        &mut heir,
        query,
        &plan,
        plan.sink.as_deref().unwrap_or_default(),
    )
    .await?;
    Ok(owner)
}

/// Never returns. Without queries it only waits for the first.
pub(crate) async fn keep_watching(service: &Service) {
    let mut stored = service.catalogue.stored.subscribe();
    let mut watch = OwnerWatch::default();
    loop {
        let queries: Vec<_> = stored
            .borrow_and_update()
            .values()
            .flatten()
            .cloned()
            .collect();
        if queries.is_empty() {
            watch = OwnerWatch::default();
            let _ = stored.changed().await;
            continue;
        }
        if let Err(error) = Box::pin(watch.look(service, &queries)).await {
            tracing::debug!(%error, "the owners of queries are not known");
        }
        let _ = timeout(LOOK_EVERY, stored.changed()).await;
    }
}

#[derive(Default)]
struct OwnerWatch {
    client: Option<AsyncClient>,
    /// The queries whose owners had a password at the last look, by id and revision. It stands in
    /// for the mark while the cluster's version has none.
    had_password: BTreeSet<(String, u64)>,
}

impl OwnerWatch {
    async fn look(&mut self, service: &Service, queries: &[Arc<Definition>]) -> Result<()> {
        let mut client = match self.client.take() {
            Some(client) => client,
            None => service.itself.connect().await?,
        };
        let logins = queries.iter().map(|query| query.owner.login()).collect();
        let found = with_passwords(&mut client, logins).await?;
        let mut unmarked = Vec::new();
        let mut seen = BTreeSet::new();
        for query in queries {
            let which = (query.id.clone(), query.revision);
            if found.contains(&query.owner.login()) {
                unmarked.extend((!query.owner_has_password).then_some(query));
                seen.insert(which);
            } else if query.paused.is_none()
                && (query.owner_has_password || self.had_password.contains(&which))
                && !has_password(&mut client, &query.owner).await?
            {
                let which = (&*query.name, &*query.id, query.revision);
                let reason = owner_is_deleted(query);
                crate::changes::halt(service, &query.owner, which, &reason).await?;
                tracing::warn!(query = query.name, reason, "a query is paused");
            }
        }
        self.had_password = seen;

        for query in unmarked {
            mark(service, query).await?;
        }
        self.client = Some(client);
        Ok(())
    }
}

/// The revision stays, so the tasks go on.
async fn mark(service: &Service, query: &Definition) -> Result<()> {
    let key = key(&query.owner, &query.name);
    let decide = |stored: &Stored| match stored.get(&key) {
        Some(Some(now)) if **now == *query => Ok(Decision::Put(Box::new(Definition {
            owner_has_password: true,
            ..query.clone()
        }))),
        _ => Ok(Decision::Keep),
    };
    service.catalogue.change(&key, decide).await.map(drop)
}
