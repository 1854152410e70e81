//! The asks between a share group's coordinator and the brokers from which a member fetches. The
//! coordinator uses them to bound the records that one member holds over all brokers.

use std::rc::Rc;
use std::time::Duration;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::ids::TopicId;
use streambus_proto::partition::PartitionKey;
use streambus_proto::recovery::InternalTopic;
use streambus_shards::{Traffic, timeout};

use super::RemoteAsk;
use super::shares::partition_of_group;
use crate::Messenger;
use crate::Shard;
use crate::asks::Ask;
use crate::remote::RemoteCore;
use crate::shares::LedGroup;

/// The longest wait of one [`AboutMember`]. The wait is short, because another node does not learn
/// that the sender has dropped the ask.
const MEMBER_WAIT_MAX: Duration = Duration::from_millis(500);
/// How long past its wait an answer may take. After that, a fetch goes on without the coordinator.
const ANSWER_WITHIN: Duration = Duration::from_millis(500);
/// The longest wait of one [`WatchShares`].
const WATCH_MAX: Duration = Duration::from_secs(5);

/// A message to the coordinator from one of a member's share sessions.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AboutMember {
    /// The group's id.
    pub group: String,
    /// The member's id.
    pub member: String,
    /// What has happened.
    pub event: SessionEvent,
    wait_ms: u16,
}

/// What has happened in a share session. A **loan** is a set of records that the member has
/// acquired. Two numbers identify a loan: the session's holder, and the number of the claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum SessionEvent {
    /// The session has records for a fetch, and asks how many it may hand out.
    Claim {
        /// The loan.
        loan: (u64, u64),
        /// The records that the session could lend.
        waiting: i64,
        /// The records that the fetch asks for.
        poll: i64,
    },
    /// The member still holds this many records of a loan, without having acknowledged them.
    Confirm {
        /// The loan.
        loan: (u64, u64),
        /// The number of those records.
        records: i64,
    },
    /// A fetch finds nothing at this broker, and its client asks no other broker meanwhile.
    Idle {
        /// The broker's node.
        node: u16,
        /// The broker's core, if each core is a broker.
        core: Option<u16>,
    },
}

/// The answer to [`AboutMember`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum SessionAdvice {
    /// The session acts as if it were the member's only one.
    #[default]
    None,
    /// The wait is over, and nothing has changed.
    NotYet,
    /// The session may hand out this many records.
    Lend(i64),
    /// Another broker has records for the member.
    Elsewhere,
}

impl AboutMember {
    /// A message whose answer may take as long as `wait`.
    pub fn new(group: &str, member: &str, event: SessionEvent, wait: Duration) -> AboutMember {
        let wait_ms = wait.min(MEMBER_WAIT_MAX).as_nanos().div_ceil(1_000_000);
        AboutMember {
            group: group.to_owned(),
            member: member.to_owned(),
            event,
            wait_ms: wait_ms.try_into().expect("at most MEMBER_WAIT_MAX"),
        }
    }

    /// How long the coordinator may wait for a change.
    pub fn wait(&self) -> Duration {
        Duration::from_millis(self.wait_ms.into()).min(MEMBER_WAIT_MAX)
    }

    /// Asks the coordinator, on any node.
    pub async fn ask(self, shard: &Rc<Shard>) -> SessionAdvice {
        let within = self.wait() + ANSWER_WITHIN;
        let key = partition_of_group(&shard.coordinators.observers, &self.group).ok();
        let asked = async {
            match key.and_then(|key| shard.image.remote_leader(key)) {
                Some(core) => shard
                    .messenger
                    .ask_core(core, self)
                    .await
                    .unwrap_or_default(),
                None => self.answer(Rc::clone(shard)).await,
            }
        };
        timeout(within, asked).await.unwrap_or_default()
    }
}

impl RemoteAsk for AboutMember {
    type Answer = SessionAdvice;

    async fn answer(self, shard: Rc<Shard>) -> SessionAdvice {
        let Ok(key) = partition_of_group(&shard.coordinators.observers, &self.group) else {
            return SessionAdvice::None;
        };
        shard
            .messenger
            .ask(shard.messenger.owner(key), Box::new(self))
            .await
            .unwrap_or_default()
    }
}

impl Ask for Box<AboutMember> {
    type Answer = SessionAdvice;

    const TRAFFIC: Traffic = Traffic::Wait;

    async fn run(self, shard: Rc<Shard>) -> SessionAdvice {
        let mut coordinators = shard
            .coordinators
            .observers
            .of(InternalTopic::OFFSETS.name());
        match coordinators.pop() {
            Some(coordinator) => coordinator.advise(*self).await,
            None => SessionAdvice::None,
        }
    }
}

/// Waits until a group's backlog in some partitions of one core differs from the one that was seen.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct WatchShares {
    group: String,
    partitions: Vec<([u8; 16], i32)>,
    seen: BacklogMark,
}

/// The state of a backlog: `None` if no record waits, or a number that changes when records are
/// acquired.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct BacklogMark(pub Option<i64>);

impl WatchShares {
    /// A watch that ends when the backlog of these partitions differs from `seen`.
    pub fn new(group: &str, keys: &[PartitionKey], seen: BacklogMark) -> WatchShares {
        WatchShares {
            group: group.to_owned(),
            partitions: keys.iter().map(|key| (key.topic.0, key.index)).collect(),
            seen,
        }
    }

    /// Asks a core of any node. `None` if it does not answer.
    pub async fn ask(self, messenger: &Messenger, target: RemoteCore) -> Option<BacklogMark> {
        let (node, core) = target;
        if messenger.image.with(streambus_metadata::NodeView::node) == node {
            // `core` may be out of range, if it comes from the registration of an earlier start
            // with more cores. `core_of` maps it to an existing core.
            messenger
                .ask(messenger.core_of(core), Box::new(self))
                .await
                .ok()
        } else {
            messenger.ask_core(target, self).await
        }
    }
}

impl RemoteAsk for WatchShares {
    type Answer = BacklogMark;

    async fn answer(self, shard: Rc<Shard>) -> BacklogMark {
        Box::new(self).run(shard).await
    }
}

impl Ask for Box<WatchShares> {
    type Answer = BacklogMark;

    const TRAFFIC: Traffic = Traffic::Wait;

    async fn run(self, shard: Rc<Shard>) -> BacklogMark {
        let keys = self.partitions.iter().map(|(id, index)| PartitionKey {
            topic: TopicId(*id),
            index: *index,
        });
        let wait = WATCH_MAX.min(shard.image.request_timeout() / 2);
        let group = LedGroup::of(&shard, &self.group);
        BacklogMark(group.watch_backlog(keys.collect(), self.seen.0, wait).await)
    }
}

#[cfg(test)]
mod tests {
    use streambus_metadata::derived::Golden;

    use super::*;

    impl Golden for AboutMember {
        const BYTES: &'static [u8] = b"\xd5\0\x33\0\0\0g\xff\xff\xff\xff\xff\xff\xff\
            m\xff\xff\xff\xff\xff\xff\xff\0\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\
            \x03\0\0\0\0\0\0\0\x04\0\0\0\0\0\0\0\x05\0";

        fn sample() -> AboutMember {
            let event = SessionEvent::Claim {
                loan: (1, 2),
                waiting: 3,
                poll: 4,
            };
            AboutMember::new("g", "m", event, Duration::from_millis(5))
        }
    }

    impl Golden for SessionAdvice {
        const BYTES: &'static [u8] = b"\x02\x07\0\0\0\0\0\0\0";

        fn sample() -> SessionAdvice {
            SessionAdvice::Lend(7)
        }
    }

    impl Golden for WatchShares {
        const BYTES: &'static [u8] = b"\xd6\0\x2d\0\0\0tttttttttttttttt\x02\0\0\0\
            g\xff\xff\xff\xff\xff\xff\xff\xe4\xff\xff\xff\x01\0\0\0\x01\x07\0\0\0\0\0\0\0";

        fn sample() -> WatchShares {
            let key = PartitionKey {
                topic: TopicId([b't'; 16]),
                index: 2,
            };
            WatchShares::new("g", &[key], BacklogMark::sample())
        }
    }

    impl Golden for BacklogMark {
        const BYTES: &'static [u8] = b"\x01\x07\0\0\0\0\0\0\0";

        fn sample() -> BacklogMark {
            BacklogMark(Some(7))
        }
    }
}
