//! Why an operation failed, in parts that each face puts into its own words.

use std::fmt;

use streambus_client::blocking::Outcome;
use streambus_client::consumer::ConsumeError;
use streambus_client::error::ClientError;
use streambus_client::reaction::{Reaction, reaction};
use streambus_proto::error_code::ErrorCode;

/// The result of an operation.
pub type Result<T, E = OperationError> = std::result::Result<T, E>;

/// A failed operation. For people, it reads `FIELD MESSAGE; HINT`.
#[derive(Debug)]
pub struct OperationError {
    /// What the caller can do.
    pub kind: ErrorKind,
    /// The part of the request that the message is about.
    pub field: Option<Field>,
    /// What happened.
    pub message: String,
    /// Another operation that helps.
    pub hint: Option<Hint>,
    /// The client's error, if the message is its text.
    pub cause: Option<Box<ClientError>>,
}

/// What the caller can do about an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// Change the request.
    Invalid,
    /// Send less.
    TooLarge,
    /// Get a right.
    Forbidden,
    /// Name something that exists.
    NotFound,
    /// Choose another name.
    Exists,
    /// Change the state of the cluster.
    Conflict,
    /// Try again.
    Unavailable,
    /// Report a bug.
    Internal,
}

/// A part of a request that the faces name differently.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Field {
    /// The number of replicas.
    ReplicationFactor,
    /// The brokers that a partition goes to.
    Brokers,
}

/// An operation that helps after an error. Each face names its command or route for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Hint {
    /// Look at the cluster's health.
    Health,
    /// List the nodes.
    ListNodes,
    /// Look at this node.
    DescribeNode(i32),
    /// Remove this node by force, if it is gone for good.
    ForceRemoval(i32),
    /// Find out which brokers a node has.
    BrokersOfNodes,
    /// List the topics, or create this one.
    CreateTopic(String),
    /// Give this topic fewer replicas.
    LowerReplicas(String),
    /// Change the setting on a topic.
    AlterTopic,
    /// List the groups.
    ListGroups,
    /// Look at the members of this group.
    DescribeGroup(String),
    /// Name topics in the request.
    NameTopics,
    /// List the transactional ids.
    ListTransactions,
    /// Look at this transaction.
    DescribeTransaction(String),
    /// Search this topic for transactions that hang.
    FindHanging(String),
    /// List the users.
    ListUsers,
    /// List the client quotas.
    ListQuotas,
    /// Say in the request whom quotas are for.
    NameHolder,
    /// Look at a node's own settings.
    ShowFile,
    /// Ask which ACL decides.
    ExplainAcls,
    /// Begin later, or accept that records of the range are deleted.
    AllowDeleted,
    /// Say which unit the times in a header have.
    NameTimeUnit,
}

impl ErrorKind {
    /// An error of this kind.
    pub fn because(self, message: impl Into<String>) -> OperationError {
        OperationError {
            kind: self,
            field: None,
            message: message.into(),
            hint: None,
            cause: None,
        }
    }

    /// The kind of a code of Kafka's protocol.
    pub fn of_code(code: ErrorCode) -> ErrorKind {
        use ErrorCode as E;
        match code {
            E::TopicAuthorizationFailed
            | E::GroupAuthorizationFailed
            | E::ClusterAuthorizationFailed
            | E::TransactionalIdAuthorizationFailed => Self::Forbidden,
            E::UnknownTopicOrPartition
            | E::UnknownTopicId
            | E::GroupIdNotFound
            | E::TransactionalIdNotFound
            | E::ResourceNotFound
            | E::NoReassignmentInProgress
            | E::BrokerIdNotRegistered => Self::NotFound,
            E::TopicAlreadyExists => Self::Exists,
            E::SecurityDisabled
            | E::NonEmptyGroup
            | E::UnknownMemberId
            | E::ReassignmentInProgress
            | E::PolicyViolation
            | E::InvalidUpdateVersion
            | E::FeatureUpdateFailed
            | E::TopicDeletionDisabled
            | E::UnsupportedVersion => Self::Conflict,
            E::MessageTooLarge | E::RecordListTooLarge => Self::TooLarge,
            E::UnknownServerError => Self::Internal,
            code if reaction(code) == Reaction::GiveUp => Self::Invalid,
            _ => Self::Unavailable,
        }
    }
}

impl OperationError {
    pub(crate) fn about(mut self, field: Field) -> OperationError {
        self.field = Some(field);
        self
    }

    pub(crate) fn hinting(mut self, hint: Hint) -> OperationError {
        self.hint = Some(hint);
        self
    }

    /// For a request that is known to be well-formed. Kafka's codes call it invalid if the state of
    /// the cluster forbids it.
    pub(crate) fn of_state(error: ClientError) -> OperationError {
        let mut error = OperationError::from(error);
        if error.kind == ErrorKind::Invalid {
            error.kind = ErrorKind::Conflict;
        }
        error
    }

    /// The text for people, with a face's words for the field and the hint.
    pub fn worded(&self, field: fn(Field) -> &'static str, hint: fn(&Hint) -> String) -> String {
        let field = self.field.map(|it| format!("{} ", field(it)));
        let hint = self.hint.as_ref().map(|it| format!("; {}", hint(it)));
        field.unwrap_or_default() + &self.message + &hint.unwrap_or_default()
    }
}

impl From<ClientError> for OperationError {
    fn from(error: ClientError) -> OperationError {
        let kind = match &error {
            ClientError::Refused { refusal, .. } => ErrorKind::of_code(refusal.code),
            ClientError::Consume(ConsumeError::Refused(code)) => ErrorKind::of_code(*code),
            ClientError::Consume(_) | ClientError::Unsupported(_) => ErrorKind::Conflict,
            ClientError::Encode(_) => ErrorKind::Invalid,
            _ => ErrorKind::Unavailable,
        };
        let message = match &error {
            // The settings of the cluster are a resource without a name.
            ClientError::Refused { what, refusal } if what.is_empty() => refusal.to_string(),
            error => error.to_string(),
        };
        OperationError {
            cause: Some(Box::new(error)),
            ..kind.because(message)
        }
    }
}

/// For logs. A face uses [`OperationError::worded`].
impl fmt::Display for OperationError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.field {
            Some(field) => write!(out, "{field:?} {}", self.message),
            None => out.write_str(&self.message),
        }
    }
}

impl std::error::Error for OperationError {}

/// The first refusal among the outcomes of a request.
pub(crate) fn all_done(outcomes: Vec<Outcome>) -> Result<(), ClientError> {
    outcomes
        .into_iter()
        .try_for_each(|(what, outcome)| outcome.map_err(|refusal| refusal.of(what)))
}
