//! Takes the requests of [`Transactions`] to their coordinators. A call may be dropped.

use std::time::Duration;

use streambus_proto::api::ApiKey;
use streambus_proto::error_code::ErrorCode;

use super::queries::CoordinatorLines;
use super::{Line, Network, Turn};
use crate::connection::Answer;
use crate::driver::{Pending, TransportError};
use crate::error::ClientError;
use crate::partition::TopicPartition;
use crate::producer::DeliveryError;
use crate::request::Reply;
use crate::retry;
use crate::router::CoordinatorOf;
use crate::transactional::{
    CoordinatorAnswer, CoordinatorRequest, TransactionError, TransactionRequest, Transactions,
};
use crate::versions::TransactionVersion;

/// The first version of `TxnOffsetCommit` that names topics by their ids.
const COMMIT_BY_ID_FIRST: i16 = 6;
/// The first version of `TxnOffsetCommit` that names the member, so that a zombie is refused.
const COMMIT_AS_MEMBER_FIRST: i16 = 3;
/// The first version of `InitProducerId` that names the epoch to replace.
const INIT_WITH_EPOCH_FIRST: i16 = 3;

/// Reads the answer to a request that was sent.
type AnswerReader = fn(Answer) -> Result<CoordinatorAnswer, ClientError>;

#[derive(Debug)]
pub(crate) struct Transactor {
    network: Network,
    core: Transactions,
    own: CoordinatorLines<1>,
    /// That of the group whose offsets were committed last.
    group: CoordinatorLines<1>,
    /// Set while a request is under way, and after its call was dropped.
    asked: Option<AnswerReader>,
    /// Whether the coordinator has said how its cluster handles transactions.
    has_version: bool,
    timeout_ms: i32,
}

impl Transactor {
    /// Gets an identity, which fences earlier producers with this id.
    pub(crate) async fn connect(
        network: Network,
        id: &str,
        timeout: Duration,
    ) -> Result<Transactor, ClientError> {
        let timeout_ms = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
        let mut transactor = Transactor {
            core: Transactions::new(id, timeout_ms, TransactionVersion::V1),
            own: CoordinatorLines::new(&network, CoordinatorOf::Transaction, id),
            group: CoordinatorLines::new(&network, CoordinatorOf::Group, ""),
            network,
            asked: None,
            has_version: false,
            timeout_ms,
        };
        transactor.coordinate().await?;
        Ok(transactor)
    }

    /// The state of the transaction. A request whose call was dropped counts as lost.
    pub(crate) fn core(&mut self) -> &mut Transactions {
        if self.asked.take().is_some() {
            self.core.lost();
            self.own.lines[0].reset();
            self.group.lines[0].reset();
        }
        &mut self.core
    }

    pub(crate) fn is_in_doubt(&self) -> bool {
        self.core.is_in_doubt() || self.asked.is_some() && self.core.commits_now()
    }

    /// Whether the coordinator must know a partition before a record is written to it.
    pub(crate) fn adds_partitions(&self) -> bool {
        self.core.version() == TransactionVersion::V1
    }

    /// Lets the transaction write to a partition. Otherwise only a record that is taken begins it,
    /// because a coordinator refuses to commit a transaction that it has never heard of.
    pub(crate) async fn add(&mut self, partition: &TopicPartition) -> Result<(), ClientError> {
        if self.adds_partitions() {
            self.core().write_to(partition)?;
        }
        self.core().check_open()?;
        if self.core.next_request().is_none() {
            return Ok(());
        }
        self.coordinate().await
    }

    /// Fails the transaction if a batch was given up.
    pub(crate) fn check(&mut self, failure: Option<DeliveryError>) -> Result<(), ClientError> {
        let code = match failure {
            None => return Ok(()),
            Some(DeliveryError::Refused(code)) => code,
            Some(DeliveryError::Expired | DeliveryError::Unknown) => ErrorCode::RequestTimedOut,
        };
        self.core().batch_failed(code);
        Err(TransactionError::Abortable(code).into())
    }

    /// Asks the coordinators whatever is next, until there is nothing or patience ends.
    pub(crate) fn coordinate(&mut self) -> Pending<'_, Result<(), ClientError>> {
        Box::pin(async move {
            let began_ms = self.network.now_ms();
            let deadline_ms = self.network.deadline_ms();
            let mut paused_until_ms = 0;
            self.core();
            while self.core.next_request().is_some() {
                self.own
                    .all()
                    .chain(self.group.all())
                    .for_each(Line::collect);
                let mut turn = self.network.turn();
                turn.stall_until(deadline_ms);
                if turn.is_due(paused_until_ms)
                    && let Err(error) = self.step(&mut turn)
                {
                    (self.own.is_lost, self.group.is_lost) = (true, true);
                    let waited = Duration::from_millis(turn.now_ms - began_ms);
                    self.core();
                    let pause =
                        retry::pause(error.category(), waited, self.network.config.patience);
                    let pause = pause.filter(|_| error.may_pass()).map(super::millis);
                    paused_until_ms = pause
                        .map(|it| turn.now_ms + it)
                        .filter(|it| *it < deadline_ms)
                        .ok_or(error)?;
                    continue;
                }
                if turn.is_due(deadline_ms) && self.core.next_request().is_some() {
                    self.core();
                    return Err(TransportError::TimedOut.into());
                }
                self.network
                    .exchange(self.own.all().chain(self.group.all()).collect(), turn)
                    .await;
            }
            Ok(())
        })
    }

    fn step(&mut self, turn: &mut Turn) -> Result<(), ClientError> {
        let Some(request) = self.core.next_request() else {
            return Ok(());
        };
        let coordinator = match &request {
            TransactionRequest::CommitOffsets(request) => {
                if self.group.id != request.group_id {
                    self.group = CoordinatorLines::new(
                        &self.network,
                        CoordinatorOf::Group,
                        &request.group_id,
                    );
                }
                &mut self.group
            }
            _ => &mut self.own,
        };
        coordinator.step(turn)?;
        if let Some(answer) = coordinator.lines[0].take().transpose()? {
            let answer = self.asked.expect("a request was sent")(answer)?;
            self.asked = None;
            turn.again();
            drop(request);
            return Ok(self.core.answered(answer)?);
        }
        let Some(line) = self
            .asked
            .is_none()
            .then(|| coordinator.ready(0, turn))
            .flatten()
        else {
            return Ok(());
        };
        if !std::mem::replace(&mut self.has_version, true) {
            drop(request);
            self.core = Transactions::new(
                self.own.id.clone(),
                self.timeout_ms,
                self.own.lines[0].versions().transactions(),
            );
            turn.again();
            return Ok(());
        }
        // Without the member's name, the coordinator could not refuse a zombie.
        if matches!(&request, TransactionRequest::CommitOffsets(it) if it.generation_id >= 0)
            && !line.serves(ApiKey::TxnOffsetCommit, COMMIT_AS_MEMBER_FIRST)
        {
            drop(request);
            return Ok(self.core.answered(CoordinatorAnswer {
                code: ErrorCode::UnsupportedVersion,
                identity: None,
            })?);
        }
        self.asked = Some(ask(line, &request, &self.core, turn));
        Ok(())
    }
}

/// Sends a request in the form that the broker knows.
fn ask(
    line: &mut Line,
    request: &TransactionRequest<'_>,
    core: &Transactions,
    turn: &mut Turn,
) -> AnswerReader {
    let version = core.version();
    match request {
        TransactionRequest::Init(request) => {
            let mut request = request.clone();
            // The abort just before this request has shown that nobody has fenced the producer.
            if !line.serves(ApiKey::InitProducerId, INIT_WITH_EPOCH_FIRST) {
                (request.producer_id, request.producer_epoch) = (-1, -1);
            }
            send(line, &request, version, turn)
        }
        TransactionRequest::AddPartitions(request) => send(line, request, version, turn),
        TransactionRequest::AddGroup(request) => send(line, request, version, turn),
        TransactionRequest::End(request) => send(line, request, version, turn),
        TransactionRequest::CommitOffsets(request) => {
            if version == TransactionVersion::V2
                && core.commits_by_id()
                && line.serves(ApiKey::TxnOffsetCommit, COMMIT_BY_ID_FIRST)
            {
                line.send_with(request, Ok(COMMIT_BY_ID_FIRST), (Vec::new(), Some(0)), turn);
                return reader(request);
            }
            send(line, request, version, turn)
        }
    }
}

fn send<R: CoordinatorRequest>(
    line: &mut Line,
    request: &R,
    version: TransactionVersion,
    turn: &mut Turn,
) -> AnswerReader {
    line.send(request, version.last_of::<R>(), turn);
    reader(request)
}

fn reader<R: CoordinatorRequest>(_: &R) -> AnswerReader {
    |answer| Ok(R::read_answer(&Reply::<R>::new(answer).read()?))
}
