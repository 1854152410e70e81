// Generated for a release. Never edit it: see ../main.rs.

use std::error::Error;
use std::fmt::Debug;
use std::panic::RefUnwindSafe;
use std::panic::UnwindSafe;
use streambus_client::transactional::CoordinatorAnswer;
use streambus_client::transactional::CoordinatorRequest;
use streambus_client::transactional::TransactionError;
use streambus_client::transactional::TransactionRequest;
use streambus_client::transactional::Transactions;
use streambus_client::versions::TransactionVersion;
use streambus_client::versions::UnsupportedApi;
use streambus_client::versions::VERSION_FEATURE;
use streambus_client::versions::Versions;
use streambus_proto::messages::ApiVersionsResponse;

fn end_0(it: &mut Transactions, commits: bool) -> Result<(), TransactionError> { <Transactions>::end(it, commits) }
fn next_request_1<'it>(it: &'it Transactions) -> Option<TransactionRequest<'it>> { <Transactions>::next_request(it) }
fn answered_2(it: &mut Transactions, answer: CoordinatorAnswer) -> Result<(), TransactionError> { <Transactions>::answered(it, answer) }
const _: &str = VERSION_FEATURE;
fn UnsupportedApi_4(api_key: i16, ours: (i16, i16), theirs: Option<(i16, i16)>) -> UnsupportedApi { UnsupportedApi { api_key, ours, theirs } }
fn traits_5(it: UnsupportedApi) -> impl Debug + Clone + Copy + PartialEq + Eq + Error + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn matches_6(it: TransactionVersion) { match it { TransactionVersion::V1 | TransactionVersion::V2 => {} } }
fn traits_7(it: TransactionVersion) -> impl Debug + Clone + Copy + Default + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn last_of_8<R: CoordinatorRequest>(it: TransactionVersion) -> i16 { <TransactionVersion>::last_of::<R>(it) }
fn last_of_produce_9(it: TransactionVersion) -> i16 { <TransactionVersion>::last_of_produce(it) }
fn traits_10(it: Versions) -> impl Debug + Clone + Default + PartialEq + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn of_11(answer: &ApiVersionsResponse<'_>) -> Versions { <Versions>::of(answer) }
fn transactions_12(it: &Versions) -> TransactionVersion { <Versions>::transactions(it) }
fn choose_13(it: &Versions, api_key: i16, ours: (i16, i16)) -> Result<i16, UnsupportedApi> { <Versions>::choose(it, api_key, ours) }
