// Generated for a release. Never edit it: see ../main.rs.

use std::error::Error;
use std::fmt::Debug;
use std::fmt::Display;
use std::hash::Hash;
use std::panic::RefUnwindSafe;
use std::panic::UnwindSafe;
use streambus_client::error::ClientError;
use streambus_client::member::Farewell;
use streambus_client::member::GroupError;
use streambus_client::member::Member;
use streambus_client::member::Subscription;
use streambus_client::partition::TopicPartition;
use streambus_client::partitioner::KeyHash;
use streambus_client::partitioner::Partitioner;
use streambus_client::request::Request;
use streambus_client::security::BearerToken;
use streambus_client::security::Login;
use streambus_client::security::TokenFailure;
use streambus_proto::messages::ConsumerGroupHeartbeatRequest;
use streambus_proto::messages::DescribeClientsRequest;
use streambus_proto::messages::DescribeClientsResponse;
use streambus_proto::messages::StreamsGroupDescribeRequest;
use streambus_proto::messages::StreamsGroupDescribeResponse;
use streambus_proto::messages::StreamsGroupHeartbeatRequest;
use streambus_proto::messages::StreamsGroupHeartbeatResponse;

fn lacks_ticket_0(it: &ClientError) -> bool { <ClientError>::lacks_ticket(it) }
fn Consumer_1(field0: ConsumerGroupHeartbeatRequest<'static>) -> Farewell { Farewell::Consumer(field0) }
fn subscribe_2(it: &mut Member, subscription: Subscription) -> Result<(), GroupError> { <Member>::subscribe(it, subscription) }
fn traits_3(it: TopicPartition) -> impl Debug + Clone + PartialEq + Eq + Hash + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn traits_4(it: TopicPartition) -> impl Display + PartialOrd + Ord { it }
fn matches_5(it: KeyHash) { match it { KeyHash::Murmur2 | KeyHash::Crc32 | _ => {} } }
fn traits_6(it: KeyHash) -> impl Debug + Clone + Copy + Default + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn with_hash_7(it: Partitioner, hash: KeyHash) -> Partitioner { <Partitioner>::with_hash(it, hash) }
fn traits_8<'a>(it: StreamsGroupHeartbeatRequest<'a>) -> impl Request { it }
fn Response_9<'a, 'f>(it: <StreamsGroupHeartbeatRequest<'a> as Request>::Response<'f>) -> StreamsGroupHeartbeatResponse<'f> { it }
fn traits_10<'a>(it: StreamsGroupDescribeRequest<'a>) -> impl Request { it }
fn Response_11<'a, 'f>(it: <StreamsGroupDescribeRequest<'a> as Request>::Response<'f>) -> StreamsGroupDescribeResponse<'f> { it }
fn traits_12<'a>(it: DescribeClientsRequest<'a>) -> impl Request { it }
fn Response_13<'a, 'f>(it: <DescribeClientsRequest<'a> as Request>::Response<'f>) -> DescribeClientsResponse<'f> { it }
fn async_token_14<F>(token: impl Fn() -> F + Send + Sync + 'static) -> Login where F: Future<Output = Result<BearerToken, TokenFailure>> + Send + 'static { <Login>::async_token::<F>(token) }
fn kerberos_pass_15(it: &Login, host: &str) -> std::io::Result<Option<Vec<u8>>> { <Login>::kerberos_pass(it, host) }
fn TokenFailure_16(it: TokenFailure) -> Box<dyn Error + Send + Sync> { it }
fn traits_17(it: BearerToken) -> impl Clone + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn new_18(token: impl Into<String>) -> BearerToken { <BearerToken>::new(token) }
fn with_extension_19(it: BearerToken, name: impl Into<String>, value: impl Into<String>) -> BearerToken { <BearerToken>::with_extension(it, name, value) }
fn traits_20(it: BearerToken) -> impl Debug { it }
