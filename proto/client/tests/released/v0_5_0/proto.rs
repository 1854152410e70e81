// Generated for a release. Never edit it: see ../main.rs.

use std::fmt::Debug;
use std::panic::RefUnwindSafe;
use std::panic::UnwindSafe;
use streambus_proto::api::ApiKey;
use streambus_proto::ids::LeaderEpoch;
use streambus_proto::ids::Offset;
use streambus_proto::ids::ProducerEpoch;
use streambus_proto::ids::ProducerId;
use streambus_proto::records::BatchBuild;
use streambus_proto::records::BatchBuilder;
use streambus_proto::records::BatchView;
use streambus_proto::records::Codec;
use streambus_proto::records::NewRecord;
use streambus_proto::records::Progress;
use streambus_proto::records::Record;
use streambus_proto::records::RecordsError;

fn traits_0(it: BatchBuilder) -> impl Debug + Clone + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn new_1(codec: Codec) -> BatchBuilder { <BatchBuilder>::new(codec) }
fn remaining_of_2(batch: &BatchView<'_>, delete_horizon_ms: Option<i64>) -> Result<BatchBuilder, RecordsError> { <BatchBuilder>::remaining_of(batch, delete_horizon_ms) }
fn set_producer_3(it: &mut BatchBuilder, id: ProducerId, epoch: ProducerEpoch, base_sequence: i32) { <BatchBuilder>::set_producer(it, id, epoch, base_sequence) }
fn set_transactional_4(it: &mut BatchBuilder) { <BatchBuilder>::set_transactional(it) }
fn set_place_5(it: &mut BatchBuilder, base_offset: Offset, leader_epoch: LeaderEpoch) { <BatchBuilder>::set_place(it, base_offset, leader_epoch) }
fn push_6(it: &mut BatchBuilder, record: &NewRecord<'_>) { <BatchBuilder>::push(it, record) }
fn push_again_7(it: &mut BatchBuilder, record: &Record<'_>) { <BatchBuilder>::push_again(it, record) }
fn stretch_to_8(it: &mut BatchBuilder, last_offset_delta: i32) { <BatchBuilder>::stretch_to(it, last_offset_delta) }
fn record_count_9(it: &BatchBuilder) -> i32 { <BatchBuilder>::record_count(it) }
fn is_empty_10(it: &BatchBuilder) -> bool { <BatchBuilder>::is_empty(it) }
fn len_11(it: &BatchBuilder) -> usize { <BatchBuilder>::len(it) }
fn len_with_12(it: &BatchBuilder, record: &NewRecord<'_>) -> usize { <BatchBuilder>::len_with(it, record) }
fn build_13(it: &mut BatchBuilder) -> Vec<u8> { <BatchBuilder>::build(it) }
fn build_in_steps_14(it: BatchBuilder) -> BatchBuild { <BatchBuilder>::build_in_steps(it) }
fn matches_15(it: ApiKey) { match it { ApiKey::Produce | ApiKey::Fetch | ApiKey::ListOffsets | ApiKey::Metadata | ApiKey::OffsetCommit | ApiKey::OffsetFetch | ApiKey::FindCoordinator | ApiKey::JoinGroup | ApiKey::Heartbeat | ApiKey::LeaveGroup | ApiKey::SyncGroup | ApiKey::DescribeGroups | ApiKey::ListGroups | ApiKey::SaslHandshake | ApiKey::ApiVersions | ApiKey::CreateTopics | ApiKey::DeleteTopics | ApiKey::DeleteRecords | ApiKey::InitProducerId | ApiKey::OffsetForLeaderEpoch | ApiKey::AddPartitionsToTxn | ApiKey::AddOffsetsToTxn | ApiKey::EndTxn | ApiKey::WriteTxnMarkers | ApiKey::TxnOffsetCommit | ApiKey::DescribeAcls | ApiKey::CreateAcls | ApiKey::DeleteAcls | ApiKey::DescribeConfigs | ApiKey::AlterConfigs | ApiKey::AlterReplicaLogDirs | ApiKey::DescribeLogDirs | ApiKey::SaslAuthenticate | ApiKey::CreatePartitions | ApiKey::CreateDelegationToken | ApiKey::RenewDelegationToken | ApiKey::ExpireDelegationToken | ApiKey::DescribeDelegationToken | ApiKey::DeleteGroups | ApiKey::ElectLeaders | ApiKey::IncrementalAlterConfigs | ApiKey::AlterPartitionReassignments | ApiKey::ListPartitionReassignments | ApiKey::OffsetDelete | ApiKey::DescribeClientQuotas | ApiKey::AlterClientQuotas | ApiKey::DescribeUserScramCredentials | ApiKey::AlterUserScramCredentials | ApiKey::DescribeQuorum | ApiKey::UpdateFeatures | ApiKey::DescribeCluster | ApiKey::DescribeProducers | ApiKey::UnregisterBroker | ApiKey::DescribeTransactions | ApiKey::ListTransactions | ApiKey::ConsumerGroupHeartbeat | ApiKey::ConsumerGroupDescribe | ApiKey::GetTelemetrySubscriptions | ApiKey::PushTelemetry | ApiKey::ListConfigResources | ApiKey::DescribeTopicPartitions | ApiKey::ShareGroupHeartbeat | ApiKey::ShareGroupDescribe | ApiKey::ShareFetch | ApiKey::ShareAcknowledge | ApiKey::AddRaftVoter | ApiKey::RemoveRaftVoter | ApiKey::StreamsGroupHeartbeat | ApiKey::StreamsGroupDescribe | ApiKey::DescribeShareGroupOffsets | ApiKey::AlterShareGroupOffsets | ApiKey::DeleteShareGroupOffsets | ApiKey::LookupKey | ApiKey::CheckLogin | ApiKey::CheckRights | ApiKey::PayCall | ApiKey::LogEvent | ApiKey::DescribeHealth | ApiKey::DescribeDisks | ApiKey::DescribeTiers | ApiKey::DescribeClients | ApiKey::AppendAt | ApiKey::CatchUp | ApiKey::AuthorizeSubjects | ApiKey::LogSubjectChange | ApiKey::DescribeTenants | ApiKey::AlterTenant | ApiKey::DeleteTenant | ApiKey::DescribeTenantUse | ApiKey::DescribeMirrors | ApiKey::AlterMirrorLink | ApiKey::AlterMirrorTopic | ApiKey::MirrorAppend | ApiKey::SettleMirror | ApiKey::ExportCredentials | ApiKey::ImportCredentials | ApiKey::CallQueries | ApiKey::AskService | ApiKey::ExportShareProgress | ApiKey::ImportShareProgress | ApiKey::SyncShareProgress | _ => {} } }
fn traits_16(it: BatchBuild) -> impl Sized + Send + Sync + Unpin + RefUnwindSafe { it }
fn step_17(it: &mut BatchBuild) -> Progress { <BatchBuild>::step(it) }
fn finish_18(it: BatchBuild) -> Vec<u8> { <BatchBuild>::finish(it) }
