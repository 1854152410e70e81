//! The commits of a member. They reach the coordinator in order, and each ends by its deadline.

use std::collections::{BTreeMap, VecDeque};

use streambus_proto::api::ApiKey;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::OffsetCommitRequest;

use super::queries::Lookout;
use super::{Line, Network, RETRY_MS, Turn};
use crate::connection::Answer;
use crate::consumer::Bookmark;
use crate::error::{ClientError, Refusal};
use crate::member::{COMMIT_BY_NAME_LAST, GroupError, Member, bookmarks_request, commit_result};
use crate::partition::TopicPartition;
use crate::request::Reply;
use crate::router::Router;

pub(crate) type Bookmarks = BTreeMap<TopicPartition, Bookmark>;

#[derive(Debug, Default, PartialEq, Eq)]
enum CommitStage {
    #[default]
    Unsent,
    /// With this epoch of the member.
    Sent(i32),
    /// Its end is reported, and its answer has yet to come.
    Abandoned,
}

#[derive(Debug, Default)]
struct QueuedCommit {
    id: u64,
    bookmarks: Bookmarks,
    deadline_ms: u64,
    repeats: bool,
    stage: CommitStage,
    may_be_stored: bool,
    /// The coordinator does not know one of its topics.
    is_doubted: bool,
    /// The epoch that the coordinator has refused, and how.
    fenced: Option<(i32, ErrorCode)>,
}

#[derive(Debug)]
pub(crate) struct CommitQueue {
    pub(super) lookout: Lookout,
    /// Those that are sent come first. The owner bounds their number.
    queue: VecDeque<QueuedCommit>,
    count: u64,
    paused_until_ms: u64,
    /// The next heartbeat tells whether the member has a new epoch, or has lost everything.
    pub(super) awaits_heartbeat: bool,
    /// The id and the result of each commit, in order. The owner takes them after each step.
    pub(crate) ended: VecDeque<(u64, Result<(), ClientError>)>,
}

impl CommitQueue {
    pub(super) fn new(network: &Network) -> CommitQueue {
        CommitQueue {
            lookout: Lookout::new(network),
            queue: VecDeque::new(),
            count: 0,
            paused_until_ms: 0,
            awaits_heartbeat: false,
            ended: VecDeque::new(),
        }
    }

    /// Queues a commit, and returns its id. Later ones wait for one that `repeats`.
    pub(crate) fn push(&mut self, bookmarks: Bookmarks, deadline_ms: u64, repeats: bool) -> u64 {
        self.count += 1;
        self.queue.push_back(QueuedCommit {
            id: self.count,
            bookmarks,
            deadline_ms,
            repeats,
            ..QueuedCommit::default()
        });
        self.count
    }

    /// Whether a commit has not ended.
    pub(crate) fn is_pending(&self) -> bool {
        self.queue
            .iter()
            .any(|it| it.stage != CommitStage::Abandoned)
    }

    pub(crate) fn has_unsent(&self) -> bool {
        self.queue.iter().any(|it| it.stage == CommitStage::Unsent)
    }

    /// Ends the commits for which `error` has one.
    fn end_where(&mut self, mut error: impl FnMut(&QueuedCommit) -> Option<ClientError>) {
        self.queue.retain_mut(|commit| {
            let is_open = commit.stage != CommitStage::Abandoned;
            let Some(error) = is_open.then(|| error(commit)).flatten() else {
                return true;
            };
            self.ended.push_back((commit.id, Err(error)));
            std::mem::replace(&mut commit.stage, CommitStage::Abandoned) != CommitStage::Unsent
        });
    }

    /// Others may read the member's partitions, so no commit may be sent any more.
    pub(super) fn fence(&mut self) {
        self.end_where(|_| Some(GroupError::Fenced(ErrorCode::UnknownMemberId).into()));
    }

    /// The member may not use its coordinator, as without a right.
    pub(super) fn refuse(&mut self, refusal: &Refusal) {
        self.end_where(|commit| {
            let is_unstored = commit.stage == CommitStage::Unsent && !commit.may_be_stored;
            is_unstored.then(|| GroupError::Refused(refusal.clone()).into())
        });
    }

    pub(super) fn expire(&mut self, trouble: Option<&str>, turn: &mut Turn) {
        self.end_where(|commit| {
            turn.stall_until(commit.deadline_ms);
            turn.is_due(commit.deadline_ms)
                .then(|| commit.unanswered(trouble.unwrap_or("no answer in time")))
        });
    }

    pub(super) fn abandon(&mut self, trouble: Option<&str>) {
        self.end_where(|commit| Some(commit.unanswered(trouble.unwrap_or("no answer in time"))));
    }

    /// Returns why the coordinator must be looked for again.
    pub(super) fn take_answers(
        &mut self,
        line: &mut Line,
        member: &mut Member,
        now_ms: u64,
    ) -> Result<(), ClientError> {
        let mut outcome = Ok(());
        while let Some(answer) = line.take() {
            let taken =
                answer.and_then(|it| self.take(it, member, now_ms).inspect_err(|_| line.reset()));
            if let Err(error) = taken {
                self.queue.retain(|it| it.stage != CommitStage::Abandoned);
                for commit in self
                    .queue
                    .iter_mut()
                    .filter(|it| it.stage != CommitStage::Unsent)
                {
                    (commit.stage, commit.may_be_stored) = (CommitStage::Unsent, true);
                }
                let why = error.to_string();
                self.end_where(|commit| (!commit.repeats).then(|| commit.unanswered(&why)));
                outcome = Err(error);
            }
        }
        outcome
    }

    fn take(
        &mut self,
        answer: Answer,
        member: &mut Member,
        now_ms: u64,
    ) -> Result<(), ClientError> {
        let reply = Reply::<OffsetCommitRequest<'_>>::new(answer);
        let result = commit_result(&reply.read()?).map_err(|(_, error)| error);
        let mut commit = self.queue.pop_front().expect("it was sent");
        let CommitStage::Sent(generation) = std::mem::take(&mut commit.stage) else {
            return Ok(());
        };
        let mut moved = Ok(());
        match result {
            Err(GroupError::Fenced(code)) => {
                commit.fenced = Some((generation, code));
                self.awaits_heartbeat = commit.repeats;
                member.hurry();
            }
            Err(GroupError::Retriable(code)) => {
                commit.may_be_stored = true;
                self.paused_until_ms = now_ms + RETRY_MS;
                match code {
                    ErrorCode::UnknownTopicId => commit.is_doubted = true,
                    ErrorCode::UnknownTopicOrPartition => {
                        commit.is_doubted =
                            commit.bookmarks.values().all(|it| it.topic_id().is_some());
                    }
                    ErrorCode::RebalanceInProgress => member.hurry(),
                    _ => moved = Err(GroupError::Retriable(code).into()),
                }
            }
            Ok(()) | Err(GroupError::Refused(_)) => commit.repeats = false,
        }
        if commit.repeats {
            self.queue.push_front(commit);
        } else {
            self.ended
                .push_back((commit.id, result.map_err(Into::into)));
        }
        moved
    }

    /// Finds out which topics of a commit the coordinator has found missing.
    pub(super) fn look_at_doubted(&mut self, router: &mut Router, turn: &mut Turn) {
        let Some(commit) = self.queue.iter_mut().find(|it| it.is_doubted) else {
            return self.lookout.any.reset();
        };
        let mut names: Vec<&str> = commit.bookmarks.keys().map(|it| &*it.topic).collect();
        names.dedup();
        if let Some(news) = self.lookout.look(router, turn, Some(&names)) {
            commit.is_doubted = false;
            let is_missing = |it: &TopicPartition| router.partition(it).is_none();
            if news.is_ok() {
                commit
                    .bookmarks
                    .retain(|it, at| !is_missing(it) && !at.is_obsolete(it, router));
            }
        }
    }

    /// The place of the commit that may be sent now.
    pub(super) fn next(&self, member: &Member, turn: &mut Turn) -> Option<usize> {
        let blocks = |it: &QueuedCommit| {
            it.stage == CommitStage::Unsent || it.repeats && it.stage != CommitStage::Abandoned
        };
        let place = self
            .queue
            .iter()
            .position(blocks)
            .filter(|it| self.queue[*it].stage == CommitStage::Unsent)?;
        (!self.awaits_heartbeat
            && !self.queue[place].is_doubted
            && !member.is_rebalancing()
            && turn.is_due(self.paused_until_ms))
        .then_some(place)
    }

    pub(super) fn send(
        &mut self,
        place: usize,
        line: &mut Line,
        (member, router): (&Member, &Router),
        turn: &mut Turn,
    ) {
        let commit = &mut self.queue[place];
        let metadata = member.newest_metadata();
        let has_ids = commit.bookmarks.values().all(|it| it.topic_id().is_some());
        let version = line.version(
            ApiKey::OffsetCommit,
            if has_ids {
                i16::MAX
            } else {
                COMMIT_BY_NAME_LAST
            },
        );
        // A position in a deleted topic means nothing. By id, the coordinator notices that itself.
        if !matches!(version, Ok(it) if it > COMMIT_BY_NAME_LAST) {
            commit
                .bookmarks
                .retain(|partition, at| !at.is_obsolete(partition, router));
        }
        let result = match commit.fenced {
            Some((refused, code)) if refused == metadata.generation => {
                Err(GroupError::Fenced(code).into())
            }
            _ if commit.bookmarks.is_empty() => Ok(()),
            _ => {
                commit.stage = CommitStage::Sent(metadata.generation);
                let request = bookmarks_request(&metadata, &commit.bookmarks);
                return line.send_with(&request, version, (Vec::new(), Some(0)), turn);
            }
        };
        self.ended.push_back((commit.id, result));
        self.queue.remove(place);
    }
}

impl QueuedCommit {
    fn unanswered(&self, why: &str) -> ClientError {
        let (code, outcome) = if self.may_be_stored || self.stage != CommitStage::Unsent {
            (ErrorCode::RequestTimedOut, "may be stored or not")
        } else {
            (ErrorCode::CoordinatorNotAvailable, "are not stored")
        };
        ClientError::refused("commit", code, format!("the offsets {outcome}: {why}"))
    }
}
