//! The quotas of groups and consumers, and the census of what tenants have on a core.

use std::rc::Rc;
use std::time::Duration;

use streambus_broker_shard::quotas;
use streambus_broker_shard::quotas::messages::QuotaOwner;
use streambus_broker_shard::quotas::{Account, TenantCensus};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::{
    ConsumerGroupHeartbeatResponse, ImportShareProgressResponse, ShareGroupHeartbeatResponse,
};
use streambus_proto::tenant::{self, MARK, Quota};
use streambus_rules::groups::{Answer, Groups, StreamsBeat};
use streambus_rules::quota::Count;
use streambus_shards::{sleep, yield_if_needed};

use super::groups::GroupCoordinator;
use super::requests::GroupRequest;

/// How often stored bytes, groups and consumers are counted.
const CENSUS_EVERY: Duration = Duration::from_secs(1);
/// A refusal is fatal to a consumer. So it gets a second try, once the home knows of all that had
/// left before its first.
const SECOND_TRY_AFTER: Duration = Duration::from_millis(1_500);
/// The groups that one step of the census looks at, about 100 µs.
const GROUPS_A_STEP: usize = 512;

/// A quota that is reached: its limit and its use.
type Reached = (Quota, u64, u64);

impl GroupCoordinator {
    /// Counts what tenants have on this core, as long as it runs. Without tenants and quotas it has
    /// no timer.
    pub async fn keep_census(self: Rc<Self>, tenants_max: usize) {
        loop {
            self.shard.quotas.in_use().await;
            sleep(CENSUS_EVERY).await;
            let mut census = self.shard.quotas.stored_by_tenants().await;
            for runtime in self.runtimes_in_order() {
                let mut first = Some(MARK.to_string());
                while let Some(from) = first {
                    let next = runtime.look(|it| self.count_some(&it.groups, &from, &mut census));
                    // A partition that is still loading has no groups.
                    first = next.ok().flatten();
                    yield_if_needed().await;
                }
            }
            self.shard.quotas.take_census(census).await;
            self.shard.quotas.expire_ledgers(tenants_max).await;
        }
    }

    /// Counts some groups of tenants, from the id `first` on. Returns the next id.
    fn count_some(
        &self,
        groups: &Groups,
        first: &str,
        census: &mut TenantCensus,
    ) -> Option<String> {
        let mut marked = groups
            .sizes_from(first)
            .take_while(|(id, _)| id.starts_with(MARK));
        for (group, members) in marked.by_ref().take(GROUPS_A_STEP) {
            if let Some((id, _)) = self.tenant_of(group) {
                let counts = census.entry(id.to_owned()).or_default();
                counts[Count::Groups as usize] += 1;
                counts[Count::Consumers as usize] += members as u64;
            }
        }
        marked.next().map(|(id, _)| id.to_owned())
    }

    /// The id of a group's tenant, and the prefix of its groups. `None` for the default tenant, and
    /// for a group that a deleted tenant has left behind.
    fn tenant_of<'a>(&self, group: &'a str) -> Option<(&'a str, String)> {
        let (id, _) = tenant::split_marked(group)?;
        let created = self.shard.image(|image| Some(image.tenant(id)?.created))?;
        Some((id, tenant::marked_prefix(id, created))).filter(|it| group.starts_with(&it.1))
    }

    /// Admits a request of a tenant that may add a group or a member.
    ///
    /// # Errors
    /// What to answer instead.
    #[expect(clippy::result_large_err, reason = "the caller returns it as it is")]
    pub(super) async fn admit(
        &self,
        group: &str,
        request: GroupRequest<'_>,
    ) -> Result<(), Result<Answer, ErrorCode>> {
        if self.try_to_admit(group, request).await.is_ok() {
            return Ok(());
        }
        sleep(SECOND_TRY_AFTER).await;
        let Err((account, (quota, limit, used))) = self.try_to_admit(group, request).await else {
            return Ok(());
        };
        let message = account.refuse(quota, limit, used);
        let code = ErrorCode::GroupMaxSizeReached;
        Err(match request {
            GroupRequest::ConsumerGroupHeartbeat(_) => {
                Ok(Answer::ConsumerHeartbeat(ConsumerGroupHeartbeatResponse {
                    error_code: code.into(),
                    error_message: Some(message.into()),
                    ..ConsumerGroupHeartbeatResponse::default()
                }))
            }
            GroupRequest::ShareGroupHeartbeat(_) => {
                Ok(Answer::ShareHeartbeat(ShareGroupHeartbeatResponse {
                    error_code: code.into(),
                    error_message: Some(message.into()),
                    ..ShareGroupHeartbeatResponse::default()
                }))
            }
            GroupRequest::StreamsGroupHeartbeat(_) => Ok(Answer::StreamsHeartbeat(
                StreamsBeat::refused(code, message),
            )),
            GroupRequest::ImportShareProgress(_) => {
                Ok(Answer::ShareImported(ImportShareProgressResponse {
                    error_code: ErrorCode::PolicyViolation.into(),
                    error_message: Some(message.into()),
                    ..ImportShareProgressResponse::default()
                }))
            }
            GroupRequest::JoinGroup(_) => Err(code),
            _ => Err(ErrorCode::PolicyViolation),
        })
    }

    async fn try_to_admit(
        &self,
        group: &str,
        request: GroupRequest<'_>,
    ) -> Result<(), (Rc<Account>, Reached)> {
        let (adds_group, adds_member) = self.additions(group, request).unwrap_or_default();
        let tenant = (adds_group || adds_member).then(|| self.tenant_of(group));
        let Some((id, prefix)) = tenant.flatten() else {
            return Ok(());
        };
        let quotas = self.shard.image(|image| Some(image.tenant(id)?.quotas));
        let mut claimed = Vec::new();
        for (adds, quota, count) in [
            (adds_group, Quota::Groups, Count::Groups),
            (adds_member, Quota::Consumers, Count::Consumers),
        ] {
            let Some(limit) = quotas.and_then(|it| it.limit(quota)).filter(|_| adds) else {
                continue;
            };
            let account = self.shard.quotas.account(QuotaOwner::of_tenant(id));
            self.recount(&account, &prefix);
            match quotas::claim(
                &self.shard.messenger,
                &self.shard.quotas,
                &account,
                count,
                0,
                Some(limit),
            )
            .await
            {
                Ok(held) => claimed.push(held),
                Err(used) => return Err((account, (quota, limit, used))),
            }
        }
        for held in claimed {
            held.keep_until_census();
        }
        Ok(())
    }

    /// Whether a request may add a group, and a member. `None` if it adds nothing, or fails anyway.
    fn additions(&self, group: &str, request: GroupRequest<'_>) -> Option<(bool, bool)> {
        let member = match request {
            GroupRequest::JoinGroup(it) => Some((&*it.member_id, it.group_instance_id.as_deref())),
            GroupRequest::ConsumerGroupHeartbeat(it) if it.member_epoch == 0 => {
                Some((&*it.member_id, it.instance_id.as_deref()))
            }
            GroupRequest::StreamsGroupHeartbeat(it) if it.member_epoch == 0 => {
                Some((&*it.member_id, it.instance_id.as_deref()))
            }
            GroupRequest::ShareGroupHeartbeat(it) if it.member_epoch == 0 => {
                Some((&*it.member_id, None))
            }
            GroupRequest::OffsetCommit(_)
            | GroupRequest::TxnOffsetCommit(_)
            | GroupRequest::ImportShareProgress(_) => None,
            _ => return None,
        };
        let (id, instance) = member.unwrap_or_default();
        let runtime = self.runtime_of(group).ok()?;
        let known = runtime.look(|it| it.groups.has_member(group, id, instance));
        let known = known.ok()?;
        Some((known.is_none(), member.is_some() && known != Some(true)))
    }

    /// Counts a tenant's groups and members on this core now. The census may be a second old.
    fn recount(&self, account: &Account, prefix: &str) {
        let mut groups = 0;
        let mut members = 0;
        for runtime in self.runtimes_in_order() {
            let _ = runtime.look(|rules| {
                let own = rules.groups.sizes_from(prefix);
                for (_, size) in own.take_while(|(id, _)| id.starts_with(prefix)) {
                    (groups, members) = (groups + 1, members + size as u64);
                }
            });
        }
        account.recount(Count::Groups, groups);
        account.recount(Count::Consumers, members);
    }
}
