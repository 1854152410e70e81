// Generated for a release. Never edit it: see ../main.rs.

use streambus_client::blocking::BlockingConsumer;
use streambus_client::blocking::BlockingProducer;
use streambus_client::blocking::Client;
use streambus_client::blocking::GroupConsumer;
use streambus_client::driver::ConfigOwner;
use streambus_client::driver::FetchedBatches;
use streambus_client::error::ClientError;
use streambus_client::error::Refusal;
use streambus_client::member::Subscription;
use streambus_client::partition::TopicPartition;
use streambus_client::producer::BatchId;
use streambus_proto::records::BatchBuilder;

fn poll_batches_0<'a>(it: &mut BlockingConsumer<'a>, found: &mut Vec<FetchedBatches>) -> Result<(), ClientError> { <BlockingConsumer<'a>>::poll_batches(it, found) }
fn fetch_ahead_1<'a>(it: &mut BlockingConsumer<'a>) { <BlockingConsumer<'a>>::fetch_ahead(it) }
fn trouble_2<'a>(it: &BlockingConsumer<'a>) -> Option<String> { <BlockingConsumer<'a>>::trouble(it) }
fn subscribe_3<'c>(it: &mut GroupConsumer<'c>, subscription: Subscription) { <GroupConsumer<'c>>::subscribe(it, subscription) }
fn offer_batch_4<'a>(it: &mut BlockingProducer<'a>, partition: &TopicPartition, builder: &mut BatchBuilder) -> Result<Option<BatchId>, ClientError> { <BlockingProducer<'a>>::offer_batch(it, partition, builder) }
fn retries_5<'a>(it: &BlockingProducer<'a>) -> u64 { <BlockingProducer<'a>>::retries(it) }
fn last_refusal_6<'a, 'it>(it: &'it BlockingProducer<'a>) -> Option<&'it (TopicPartition, Refusal)> { <BlockingProducer<'a>>::last_refusal(it) }
fn configured_7(it: &mut Client, owner: ConfigOwner) -> Result<Vec<String>, ClientError> { <Client>::configured(it, owner) }
