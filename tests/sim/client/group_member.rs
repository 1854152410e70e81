//! A member of a consumer group: it does what the client's state machine says, and writes down
//! which partitions it has.

use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use streambus_client::member::{
    Farewell, GroupError, GroupMetadata, GroupProtocol, GroupRequest, Member, MemberConfig,
    MemberRequest, Step,
};
use streambus_client::partition::TopicPartition;

use super::{CallError, Client, clock_ms};
use crate::history::{Committer, Recorder, Tenure};

/// Requests that a member sends before it does something else.
const REQUESTS_MAX: usize = 20;

/// A change of the partitions that a member has.
#[derive(Debug)]
pub enum Change {
    /// Others read these partitions next.
    Revoked(Vec<TopicPartition>),
    /// Others may read these partitions already.
    Lost(Vec<TopicPartition>),
    /// The member has these partitions from now on.
    Assigned(Vec<TopicPartition>),
}

/// A member of a group.
pub struct GroupMember {
    group: u32,
    number: u32,
    core: Member,
    is_classic: bool,
    /// Has connections of its own: other requests would wait behind one to join.
    client: Rc<Client>,
    /// Whether the group has a coordinator, as far as it is known. Who asks for one has the topic
    /// of offsets created.
    has_coordinator: bool,
    /// The newest entry of the history for each partition that the member has.
    tenures: BTreeMap<TopicPartition, usize>,
    /// When the group last confirmed the member. Requests that fail after that can take longer than
    /// its session.
    answered: Duration,
    /// When the request of that answer was sent.
    asked: Duration,
    recorder: Recorder,
}

impl fmt::Debug for GroupMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.core.fmt(f)
    }
}

impl GroupMember {
    /// A member that has not joined yet. No other member has its number. `random` names it in the
    /// group.
    ///
    /// # Panics
    /// If it subscribes to an invalid pattern.
    pub fn new(
        client: Rc<Client>,
        (group, number): (u32, u32),
        config: MemberConfig,
        random: u128,
        recorder: Recorder,
    ) -> GroupMember {
        GroupMember {
            group,
            number,
            is_classic: matches!(config.protocol, GroupProtocol::Classic(_)),
            core: Member::new(config, random).expect("the pattern is valid"),
            client,
            has_coordinator: false,
            tenures: BTreeMap::new(),
            answered: Duration::ZERO,
            asked: Duration::ZERO,
            recorder,
        }
    }

    /// Its group.
    pub fn group(&self) -> u32 {
        self.group
    }

    /// Its number.
    pub fn number(&self) -> u32 {
        self.number
    }

    /// Its connections.
    pub fn client(&self) -> &Rc<Client> {
        &self.client
    }

    /// Where it writes what it does.
    pub fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// Whether it uses the consumer protocol, or other members of its group may.
    pub fn may_share_the_consumer_protocol(&self) -> bool {
        let recorder = &self.recorder;
        !self.is_classic || recorder.with(|history| history.mixed_groups.contains(&self.group))
    }

    /// Which member this is, for its commits.
    pub fn metadata(&self) -> GroupMetadata {
        self.core.metadata()
    }

    /// The partitions that it has.
    pub fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.core.partitions()
    }

    /// Does what the group asks for until its partitions change, or nothing is left to be done. The
    /// caller carries out the change before the next call.
    ///
    /// # Errors
    /// [`GroupError::Refused`]: the member cannot be in the group.
    pub async fn next_change(&mut self) -> Result<Option<Change>, GroupError> {
        for _ in 0..REQUESTS_MAX {
            let answered = match self.core.next(clock_ms()) {
                Step::Wait(_) => break,
                Step::LookUp(topics) => self.look_up(topics.as_deref()).await,
                Step::Ask(request) => self.ask_coordinator(&request).await,
                Step::Assign(partitions) => return Ok(Some(Change::Assigned(partitions))),
                Step::Revoke(partitions) => {
                    self.give_up(&partitions);
                    return Ok(Some(Change::Revoked(partitions)));
                }
                Step::Lose(partitions) => {
                    self.give_up(&partitions);
                    return Ok(Some(Change::Lost(partitions)));
                }
            };
            match answered {
                Ok(()) => {}
                Err(CallError::Group(error @ GroupError::Refused(_))) => return Err(error),
                Err(_) => break,
            }
        }
        self.hold();
        Ok(None)
    }

    async fn ask_coordinator(&mut self, request: &GroupRequest) -> Result<(), CallError> {
        if !self.has_coordinator {
            self.client.forget_coordinators();
            // If it fails, so does the request.
            let _ = self.client.find_coordinator(self.group).await;
        }
        let answered = match request {
            GroupRequest::ConsumerHeartbeat(request) => self.ask(request).await,
            GroupRequest::Join(request) => self.ask(request).await,
            GroupRequest::Sync(request) => self.ask(request).await,
            GroupRequest::Heartbeat(request) => self.ask(request).await,
        };
        self.has_coordinator = answered.is_ok();
        answered
    }

    async fn ask<R: MemberRequest>(&mut self, request: &R) -> Result<(), CallError> {
        let invoked = self.recorder.now();
        let answered = self.client.call_group(self.group, request).await;
        let Ok(reply) = answered else {
            self.core.lost(clock_ms());
            return answered.map(drop);
        };
        self.core.answered::<R>(&reply.read()?, clock_ms())?;
        if self.core.has_joined() {
            (self.asked, self.answered) = (invoked, self.recorder.now());
            self.recorder.with(|history| {
                for tenure in self.tenures.values() {
                    history.tenures[*tenure].confirmed = Some(invoked);
                }
            });
        }
        Ok(())
    }

    async fn look_up(&mut self, topics: Option<&[String]>) -> Result<(), CallError> {
        let topics = topics.map(|names| names.iter().map(String::as_str));
        let topics: Option<Vec<&str>> = topics.map(Iterator::collect);
        let found = self.client.look_up_topics(topics.as_deref()).await;
        match &found {
            Ok(view) => self.core.learn(view.topics.iter(), clock_ms()),
            Err(_) => self.core.lost(clock_ms()),
        }
        found.map(drop)
    }

    fn give_up(&mut self, partitions: &[TopicPartition]) {
        for partition in partitions {
            self.tenures.remove(partition);
        }
    }

    /// Writes down which partitions the member has in its generation.
    fn hold(&mut self) {
        if self.core.is_rebalancing() {
            return;
        }
        let by = Committer {
            member: self.number,
            generation: self.core.metadata().generation,
        };
        let asked = self.asked;
        let from = self.answered;
        for partition in self.core.partitions() {
            let Some(log) = self.client.log_of(partition) else {
                continue;
            };
            self.recorder.with(|history| {
                let known = self.tenures.get(partition);
                if known.is_some_and(|tenure| history.tenures[*tenure].by == by) {
                    return;
                }
                let number = history.tenures.len();
                self.tenures.insert(partition.clone(), number);
                history.tenures.push(Tenure {
                    group: self.group,
                    log,
                    by,
                    asked,
                    from,
                    confirmed: None,
                });
            });
        }
    }

    /// Leaves the group, if it can reach it.
    pub async fn leave(self) {
        // A member that could not leave is removed after its session timeout.
        match self.core.farewell() {
            Some(Farewell::Consumer(farewell)) => {
                let _ = self.client.call_group(self.group, &farewell).await;
            }
            Some(Farewell::Classic(farewell)) => {
                let _ = self.client.call_group(self.group, &farewell).await;
            }
            None => {}
        }
    }
}
