//! Finds the partition that keeps the state of a group or a transactional id.

use std::rc::Rc;

use streambus_broker_coordinators::topics::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC, partition_of};
use streambus_metadata::{Command, Layout, PartitionPlace, Refusal, Topic};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::in_process::OWN_SOFTWARE;
use streambus_proto::recovery::InternalTopic;

use super::Call;
use crate::access::{Operation, ResourceName};
use crate::host::{Host, draw_topic_id};

/// Kafka's number for a key that is a group's id.
pub const GROUP: i8 = 0;
/// Kafka's number for a key that is a transactional id.
pub const TRANSACTION: i8 = 1;

/// The partitions that keep the state of groups, or of transactional ids.
pub struct StatePartitions<'a, H> {
    call: &'a Call<H>,
    key_type: i8,
    topic: Rc<Topic>,
}

impl<H: Host> Call<H> {
    /// The code that goes with a list of groups or transactions. Our own client must learn that
    /// some have no coordinator, also if its user does not see their topic. Other clients would
    /// drop the list for an error, so they get none, as from Kafka.
    pub fn listing_code(&self, key_type: i8) -> ErrorCode {
        let name = if key_type == GROUP {
            OFFSETS_TOPIC
        } else {
            TRANSACTIONS_TOPIC
        };
        let topic = self.broker.image(|image| image.topic(name).cloned());
        let is_hidden =
            |topic: &Rc<Topic>| !self.reaches(topic) || !self.may_see(ResourceName::Topic(name));
        let lacks_leader = |topic: Rc<Topic>| {
            let mut places = (0..).map_while(|index| topic.partition(index));
            self.is_cut_off()
                || self
                    .broker
                    .image(|image| places.any(|place| !image.is_led(place)))
        };
        let is_own = *self.conn.software() == *OWN_SOFTWARE;
        if is_own && topic.filter(is_hidden).is_some_and(lacks_leader) {
            return ErrorCode::CoordinatorNotAvailable;
        }
        ErrorCode::None
    }

    /// The partitions for keys of this type.
    ///
    /// # Errors
    /// If the type is unknown, or the topic of the partitions cannot be created.
    pub async fn state_partitions(&self, key_type: i8) -> Result<StatePartitions<'_, H>, Refusal> {
        let topic = state_topic(self, key_type).await?;
        Ok(StatePartitions {
            call: self,
            key_type,
            topic,
        })
    }
}

impl<H: Host> StatePartitions<'_, H> {
    /// The index and the place of a key's partition.
    ///
    /// # Errors
    /// The code for a client that may not do this with the key.
    pub fn of(&self, operation: Operation, key: &str) -> Result<(i32, &PartitionPlace), ErrorCode> {
        let resource = match self.key_type {
            GROUP => ResourceName::Group(key),
            _ => ResourceName::TransactionalId(key),
        };
        self.call.authorize(operation, resource)?;
        let is_shown = self.key_type == TRANSACTION && self.call.sees_all_tenants();
        let stored = self.call.stored_id(key).or(is_shown.then_some(key.into()));
        let key = stored.ok_or(resource.denied())?;
        let index = partition_of(&key, self.topic.partition_count());
        let place = self.topic.partition(index);
        Ok((index, place.expect("a remainder is less than the count")))
    }
}

/// The topic where coordinators of this type keep their state. Created when a client first asks for
/// such a coordinator. The topic is the broker's own, so the client needs no right to it.
async fn state_topic(call: &Call<impl Host>, key_type: i8) -> Result<Rc<Topic>, Refusal> {
    let settings = call.broker.image(|image| Rc::clone(image.settings()));
    // The type makes a new kind of coordinator say whether backups and mirrors carry its state.
    let (declared, partitions, replicas, compression) = match key_type {
        GROUP => {
            let groups = &settings.groups;
            let partitions = groups.offsets_topic_num_partitions;
            let replicas = groups.offsets_topic_replication_factor;
            (InternalTopic::OFFSETS, partitions, replicas, "producer")
        }
        TRANSACTION => {
            let transactions = &settings.transactions;
            let partitions = transactions.state_log_num_partitions;
            let replicas = transactions.state_log_replication_factor;
            (
                InternalTopic::TRANSACTIONS,
                partitions,
                replicas,
                "uncompressed",
            )
        }
        other => {
            let message = format!(
                "no coordinator for key type {other}; 0 asks for groups, 1 for transactions"
            );
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
    };
    let name = declared.name();
    let find = || call.broker.image(|image| image.topic(name).cloned());
    if let Some(topic) = find() {
        return Ok(topic);
    }
    // A small cluster has fewer nodes than the default asks for.
    let nodes = call.broker.image(|image| {
        let serving = image.nodes().filter(|(node, _)| image.serves(*node));
        serving.count()
    });
    let set = |(name, value): (&str, &str)| (name.to_owned(), Some(value.to_owned()));
    let replicas = replicas.min(i16::try_from(nodes).unwrap_or(i16::MAX));
    // With three replicas, a record survives the loss of any node as soon as it is acknowledged.
    let in_sync_min = (replicas > 2).then_some(("min.insync.replicas", "2"));
    let configs = [
        ("cleanup.policy", "compact"),
        ("compression.type", compression),
    ];
    let command = Command::CreateTopic {
        name: name.to_owned(),
        id: draw_topic_id(&*call.broker),
        layout: Layout::Auto {
            partitions,
            replication_factor: replicas,
        },
        configs: configs.into_iter().chain(in_sync_min).map(set).collect(),
    };
    let made = call.broker.submit(command).await;
    // Another request may have created the topic first.
    find().ok_or_else(|| match made {
        Err(refusal) => {
            tracing::warn!(topic = name, %refusal, "the topic of a coordinator was not created");
            let message = format!(
                "{name} does not exist and can't be created: {}",
                refusal.message
            );
            Refusal::new(ErrorCode::CoordinatorNotAvailable, message)
        }
        Ok(_) => Refusal::new(
            ErrorCode::CoordinatorNotAvailable,
            "its topic is being created",
        ),
    })
}
