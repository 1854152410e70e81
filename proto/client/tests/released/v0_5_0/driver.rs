// Generated for a release. Never edit it: see ../main.rs.

use std::fmt::Debug;
use std::time::Duration;
use std::time::Instant;
use streambus_client::driver::AsyncClient;
use streambus_client::driver::AsyncConsumer;
use streambus_client::driver::AsyncGroupConsumer;
use streambus_client::driver::AsyncProducer;
use streambus_client::driver::ConfigOwner;
use streambus_client::driver::FetchedBatches;
use streambus_client::driver::Pending;
use streambus_client::driver::RebalanceListener;
use streambus_client::driver::Stream;
use streambus_client::driver::Transport;
use streambus_client::driver::TransportError;
use streambus_client::error::ClientError;
use streambus_client::error::Refusal;
use streambus_client::member::Subscription;
use streambus_client::partition::TopicPartition;
use streambus_client::producer::BatchId;
use streambus_client::security::Login;
use streambus_proto::records::BatchBuilder;

fn matches_0(it: ConfigOwner) { match it { ConfigOwner::Topic | ConfigOwner::Group | ConfigOwner::Cluster | ConfigOwner::MetricsSubscription | _ => {} } }
fn partition_1<'it>(it: &'it FetchedBatches) -> &'it TopicPartition { <FetchedBatches>::partition(it) }
fn poll_batches_2<'any>(it: &mut AsyncConsumer<'any>, found: &mut Vec<FetchedBatches>) -> impl Future<Output = Result<(), ClientError>> + Send { <AsyncConsumer<'any>>::poll_batches(it, found) }
fn fetch_ahead_3<'any>(it: &mut AsyncConsumer<'any>) -> impl Future<Output = ()> + Send { <AsyncConsumer<'any>>::fetch_ahead(it) }
fn trouble_4<'any>(it: &AsyncConsumer<'any>) -> Option<String> { <AsyncConsumer<'any>>::trouble(it) }
fn subscribe_5<'c, L: RebalanceListener>(it: &mut AsyncGroupConsumer<'c, L>, subscription: Subscription) { <AsyncGroupConsumer<'c, L>>::subscribe(it, subscription) }
fn offer_batch_6<'a>(it: &mut AsyncProducer<'a>, partition: &TopicPartition, builder: &mut BatchBuilder) -> Result<Option<BatchId>, ClientError> { <AsyncProducer<'a>>::offer_batch(it, partition, builder) }
fn retries_7<'a>(it: &AsyncProducer<'a>) -> u64 { <AsyncProducer<'a>>::retries(it) }
fn last_refusal_8<'a, 'it>(it: &'it AsyncProducer<'a>) -> Option<&'it (TopicPartition, Refusal)> { <AsyncProducer<'a>>::last_refusal(it) }
fn implements_9() { struct Own<X>(X); impl<X> Transport for Own<X> where Self: Debug + Send + Sync { fn connect<'a>(&'a self, host: &'a str, port: u16, timeout: Duration) -> Pending<'a, Result<Box<dyn Stream>, TransportError>> { panic!() } fn sleep(&self, time: Duration) -> Pending<'_, ()> { panic!() } fn login(&self) -> Option<&Login> { panic!() } fn clock(&self) -> fn() -> Instant { panic!() } fn random(&self) -> u128 { panic!() } } }
fn configured_10(it: &mut AsyncClient, owner: ConfigOwner) -> impl Future<Output = Result<Vec<String>, ClientError>> + Send { <AsyncClient>::configured(it, owner) }
