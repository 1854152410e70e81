//! Converts classic groups to consumer groups, and back.

use std::rc::Rc;

use super::current::{Current, HeldPartition, PartitionId};
use super::interests::Subscription;
use super::member::{ClassicProfile, Deadlines, Member, Profile};
use super::protocol::{ClassicSubscription, read_assignment, write_assignment};
use super::{ConsumerGroup, record};
use crate::groups::classic::{ClassicGroup, Migrant};
use crate::groups::{MemberId, Topics, Turn};

impl ConsumerGroup {
    /// Creates a consumer group from the members of a classic one and their partitions. `None` if
    /// the broker cannot read a member's metadata.
    pub(super) fn of_classic(
        generation: i32,
        migrants: Vec<Migrant>,
        turn: &Turn<'_>,
    ) -> Option<ConsumerGroup> {
        let topics = turn.context.topics;
        let mut group = ConsumerGroup {
            epoch: generation,
            target_epoch: generation,
            topics_version: topics.version(),
            ..ConsumerGroup::default()
        };
        for migrant in migrants {
            let (_, metadata) = migrant.protocols.first()?;
            let said = ClassicSubscription::read(metadata, topics).ok()?;
            // During a rebalance, a member may still have what it says it owns instead of its
            // assignment.
            let mut partitions = read_assignment(&migrant.assignment, topics).ok()??;
            partitions.extend(said.owned);
            partitions.sort_unstable();
            partitions.dedup();
            let mut names: Vec<Rc<str>> = said
                .topics
                .iter()
                .map(|name| name.as_str().into())
                .collect();
            names.sort_unstable();
            names.dedup();
            let subscription = Subscription {
                topics: names.into(),
                pattern: None,
            };
            let held = partitions.iter().map(|partition| HeldPartition {
                partition: *partition,
                since: generation,
            });
            let mut current = Current {
                epoch: generation,
                previous_epoch: generation,
                assigned: held.collect(),
                ..Current::default()
            };
            group.taken.take_free(&mut current);
            let instance: Option<Rc<str>> = migrant.instance.as_deref().map(Into::into);
            if let Some(instance) = &instance {
                group.instances.insert(instance.clone(), migrant.id.clone());
            }
            let member = Member {
                profile: Profile {
                    instance,
                    rack: said.rack.as_deref().map(Into::into),
                    client_id: (&*migrant.client_id).into(),
                    client_host: (&*migrant.client_host).into(),
                    rebalance_timeout_ms: migrant.rebalance_timeout_ms,
                    assignor: None,
                    subscription: group.interests.add(subscription, topics),
                    classic: Some(Rc::new(ClassicProfile {
                        session_timeout_ms: migrant.session_timeout_ms,
                        protocols: migrant.protocols,
                    })),
                },
                target: current.assigned.iter().map(|held| held.partition).collect(),
                current,
                deadlines: Deadlines::default(),
            };
            group.profile_bytes += migrant.id.len() + member.profile.bytes();
            group.members.insert(migrant.id, member);
        }
        group.metadata_hash = group.interests.hash();
        Some(group)
    }

    /// Writes all records of a group that was a classic one until now, and starts the sessions. The
    /// broker assigns the partitions from now on, so a new epoch begins.
    pub(super) fn store(&mut self, turn: &mut Turn<'_>) {
        for (id, member) in &self.members {
            record::put_profile(id, &member.profile, turn);
        }
        record::put_epoch(self.epoch, self.metadata_hash, turn);
        for (id, member) in &self.members {
            record::put_target(id, &member.target, turn);
        }
        record::put_target_epoch(self.target_epoch, turn);
        for (id, member) in &self.members {
            record::put_current(id, &member.current, turn);
        }
        let ids: Vec<_> = self.members.keys().cloned().collect();
        for id in ids {
            self.keep_session(&id, turn);
        }
        self.has_changed = true;
    }

    /// Whether all members use the classic protocol, so that the group can become a classic one
    /// again.
    pub(crate) fn is_classic(&self, turn: &Turn<'_>) -> bool {
        let settings = turn.settings;
        let mut members = self.members.values();
        !self.members.is_empty()
            && settings.consumer_migration_policy.allows_downgrade()
            && self.members.len() <= settings.max_size
            && members.all(|member| member.profile.classic.is_some())
    }

    /// Converts the group to a classic one, whose members assign the partitions themselves. They
    /// rebalance at once, unless all members have their target assignment.
    pub(crate) fn into_classic(mut self, turn: &mut Turn<'_>) -> ClassicGroup {
        let mut members = self.members.values();
        let is_stable = !self.has_changed
            && self.epoch == self.target_epoch
            && members.all(|member| member.current.is_settled(self.epoch));
        let migrants = std::mem::take(&mut self.members).into_iter();
        let migrants = migrants.map(|(id, member)| {
            record::delete_member(&id, turn);
            migrant(id, member, turn.context.topics)
        });
        let migrants: Vec<Migrant> = migrants.collect();
        record::delete_group(turn);
        // Most members are in this epoch, and keep their partitions while they join again.
        ClassicGroup::from_members(self.target_epoch, migrants, is_stable, turn)
    }
}

/// Converts a member, with all partitions that it may still use.
fn migrant(id: MemberId, member: Member, topics: &dyn Topics) -> Migrant {
    let profile = member.profile;
    let current = member.current;
    let mut held: Vec<PartitionId> = { current.assigned.iter().chain(&current.revoking) }
        .map(|held| held.partition)
        .collect();
    held.sort_unstable();
    let classic = profile.classic.map(Rc::unwrap_or_clone);
    let classic = classic.expect("only classic members are in a classic group");
    let metadata = { classic.protocols.first() }.map_or(&[][..], |(_, metadata)| metadata);
    Migrant {
        id,
        instance: profile.instance.as_deref().map(Into::into),
        client_id: (&*profile.client_id).into(),
        client_host: (&*profile.client_host).into(),
        session_timeout_ms: classic.session_timeout_ms,
        rebalance_timeout_ms: profile.rebalance_timeout_ms,
        assignment: write_assignment(metadata, &held, topics).into(),
        protocols: classic.protocols,
    }
}
