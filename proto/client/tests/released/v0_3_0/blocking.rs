// Generated for a release. Never edit it: see ../main.rs.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Range;
use std::panic::RefUnwindSafe;
use std::panic::UnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use streambus_auth::scram::Hash;
use streambus_client::blocking::BlockingConsumer;
use streambus_client::blocking::BlockingProducer;
use streambus_client::blocking::Client;
use streambus_client::blocking::GroupConsumer;
use streambus_client::blocking::ShareConsumer;
use streambus_client::blocking::TransactionalProducer;
use streambus_client::blocking::finish;
use streambus_client::blocking::open;
use streambus_client::consumer::ConsumerConfig;
use streambus_client::consumer::Isolation;
use streambus_client::consumer::Start;
use streambus_client::driver::AsyncClient;
use streambus_client::driver::ClientConfig;
use streambus_client::driver::ClusterDescription;
use streambus_client::driver::CommittedOffset;
use streambus_client::driver::ConfigChange;
use streambus_client::driver::ConfigEntry;
use streambus_client::driver::ConfigOwner;
use streambus_client::driver::ConfigResource;
use streambus_client::driver::ConfigSet;
use streambus_client::driver::CreatedTopic;
use streambus_client::driver::Election;
use streambus_client::driver::EpochEnds;
use streambus_client::driver::EpochQuery;
use streambus_client::driver::Feature;
use streambus_client::driver::FetchBounds;
use streambus_client::driver::FetchOutcome;
use streambus_client::driver::FetchPosition;
use streambus_client::driver::FetchedBatches;
use streambus_client::driver::GroupDescription;
use streambus_client::driver::HealthProblem;
use streambus_client::driver::KeyRecord;
use streambus_client::driver::ListedGroup;
use streambus_client::driver::ListedOffset;
use streambus_client::driver::ListedTransaction;
use streambus_client::driver::LogDir;
use streambus_client::driver::LogRanges;
use streambus_client::driver::MovingPartition;
use streambus_client::driver::NewTopic;
use streambus_client::driver::OffsetSpec;
use streambus_client::driver::Offsets;
use streambus_client::driver::OpenTransaction;
use streambus_client::driver::Outcome;
use streambus_client::driver::ProduceReceipt;
use streambus_client::driver::QuorumDescription;
use streambus_client::driver::QuotaEntity;
use streambus_client::driver::QuotaValues;
use streambus_client::driver::RangeCursor;
use streambus_client::driver::RebalanceListener;
use streambus_client::driver::RightDecision;
use streambus_client::driver::RightQuery;
use streambus_client::driver::SharePositions;
use streambus_client::driver::ShareTopics;
use streambus_client::driver::StoredCredential;
use streambus_client::driver::Stream;
use streambus_client::driver::TenantChange;
use streambus_client::driver::TenantDescription;
use streambus_client::driver::TenantUse;
use streambus_client::driver::TransactionDescription;
use streambus_client::driver::TransactionFilter;
use streambus_client::driver::UserDescription;
use streambus_client::error::ClientError;
use streambus_client::error::Refusal;
use streambus_client::gathered::Gathered;
use streambus_client::member::GroupMetadata;
use streambus_client::member::MemberConfig;
use streambus_client::member::Strategy;
use streambus_client::mirror::MirrorChange;
use streambus_client::mirror::MirrorPosition;
use streambus_client::mirror::MirrorQuery;
use streambus_client::mirror::MirroredTopic;
use streambus_client::mirror::Mirrors;
use streambus_client::partition::TopicPartition;
use streambus_client::produce::Acks;
use streambus_client::producer::Delivery;
use streambus_client::producer::ProducerConfig;
use streambus_client::producer::Ticket;
use streambus_client::request::Reply;
use streambus_client::request::Request;
use streambus_client::router::ClusterView;
use streambus_client::router::Router;
use streambus_client::router::Topic;
use streambus_client::security::Security;
use streambus_client::share::Acknowledgement;
use streambus_client::share::AcquiredRecord;
use streambus_client::share::ShareConfig;
use streambus_proto::acl::Acl;
use streambus_proto::acl::AclFilter;
use streambus_proto::ids::BrokerId;
use streambus_proto::ids::Offset;
use streambus_proto::ids::ProducerEpoch;
use streambus_proto::ids::ProducerId;
use streambus_proto::ids::TopicId;
use streambus_proto::in_process::Caller;
use streambus_proto::in_process::Entry;
use streambus_proto::records::BatchView;
use streambus_proto::records::NewRecord;
use streambus_proto::records::Record;

fn traits_0<'c>(it: BlockingConsumer<'c>) -> impl Debug + Send + Sync + Unpin { it }
fn with_bounds_1<'a>(it: BlockingConsumer<'a>, bounds: FetchBounds) -> BlockingConsumer<'a> { <BlockingConsumer<'a>>::with_bounds(it, bounds) }
fn poll_2<'a>(it: &mut BlockingConsumer<'a>, hand_on: &mut dyn FnMut(&TopicPartition, &BatchView<'_>, &Record<'_>)) -> Result<u64, ClientError> { <BlockingConsumer<'a>>::poll(it, hand_on) }
fn assign_3<'a>(it: &mut BlockingConsumer<'a>, partition: TopicPartition, start: Start) { <BlockingConsumer<'a>>::assign(it, partition, start) }
fn unassign_4<'a>(it: &mut BlockingConsumer<'a>, partition: &TopicPartition) { <BlockingConsumer<'a>>::unassign(it, partition) }
fn pause_5<'a>(it: &mut BlockingConsumer<'a>, partition: &TopicPartition) { <BlockingConsumer<'a>>::pause(it, partition) }
fn resume_6<'a>(it: &mut BlockingConsumer<'a>, partition: &TopicPartition) { <BlockingConsumer<'a>>::resume(it, partition) }
fn position_7<'a>(it: &BlockingConsumer<'a>, partition: &TopicPartition) -> Option<Offset> { <BlockingConsumer<'a>>::position(it, partition) }
fn at_end_8<'a>(it: &BlockingConsumer<'a>) -> bool { <BlockingConsumer<'a>>::at_end(it) }
fn traits_9<'c>(it: GroupConsumer<'c>) -> impl Sized + Unpin { it }
fn traits_10<'a>(it: GroupConsumer<'a>) -> impl Debug { it }
fn with_listener_11<'c>(it: GroupConsumer<'c>, listener: impl RebalanceListener + 'c) -> GroupConsumer<'c> { <GroupConsumer<'c>>::with_listener(it, listener) }
fn with_starts_12<'c>(it: GroupConsumer<'c>, starts: impl IntoIterator<Item = (TopicPartition, Start)>) -> GroupConsumer<'c> { <GroupConsumer<'c>>::with_starts(it, starts) }
fn poll_13<'c>(it: &mut GroupConsumer<'c>, hand_on: &mut dyn FnMut(&TopicPartition, &BatchView<'_>, &Record<'_>)) -> Result<u64, ClientError> { <GroupConsumer<'c>>::poll(it, hand_on) }
fn commit_14<'c>(it: &mut GroupConsumer<'c>, offsets: &BTreeMap<TopicPartition, Offset>) -> Result<(), ClientError> { <GroupConsumer<'c>>::commit(it, offsets) }
fn commit_async_15<'c>(it: &mut GroupConsumer<'c>, offsets: &BTreeMap<TopicPartition, Offset>, on_end: impl FnOnce(Result<(), ClientError>) + 'c) { <GroupConsumer<'c>>::commit_async(it, offsets, on_end) }
fn leave_16<'c>(it: GroupConsumer<'c>) -> Result<(), ClientError> { <GroupConsumer<'c>>::leave(it) }
fn partitions_17<'c, 'it>(it: &'it GroupConsumer<'c>) -> impl Iterator<Item = &'it TopicPartition> { <GroupConsumer<'c>>::partitions(it) }
fn position_18<'c>(it: &GroupConsumer<'c>, partition: &TopicPartition) -> Option<Offset> { <GroupConsumer<'c>>::position(it, partition) }
fn seek_19<'c>(it: &mut GroupConsumer<'c>, partition: &TopicPartition, start: Start) { <GroupConsumer<'c>>::seek(it, partition, start) }
fn pause_20<'c>(it: &mut GroupConsumer<'c>, partition: &TopicPartition) { <GroupConsumer<'c>>::pause(it, partition) }
fn resume_21<'c>(it: &mut GroupConsumer<'c>, partition: &TopicPartition) { <GroupConsumer<'c>>::resume(it, partition) }
fn metadata_22<'c>(it: &GroupConsumer<'c>) -> GroupMetadata { <GroupConsumer<'c>>::metadata(it) }
fn traits_23<'c>(it: BlockingProducer<'c>) -> impl Debug + Send + Sync + Unpin { it }
fn with_acks_24<'a>(it: BlockingProducer<'a>, acks: Acks) -> BlockingProducer<'a> { <BlockingProducer<'a>>::with_acks(it, acks) }
fn send_25<'a>(it: &mut BlockingProducer<'a>, partition: &TopicPartition, key: Option<&[u8]>, value: &[u8]) -> Result<Ticket, ClientError> { <BlockingProducer<'a>>::send(it, partition, key, value) }
fn append_26<'a>(it: &mut BlockingProducer<'a>, partition: &TopicPartition, record: &NewRecord<'_>) -> Result<Ticket, ClientError> { <BlockingProducer<'a>>::append(it, partition, record) }
fn offer_27<'a>(it: &mut BlockingProducer<'a>, partition: &TopicPartition, record: &NewRecord<'_>) -> Result<bool, ClientError> { <BlockingProducer<'a>>::offer(it, partition, record) }
fn turn_within_28<'a>(it: &mut BlockingProducer<'a>, flush: bool, wait: Duration) -> Result<(), ClientError> { <BlockingProducer<'a>>::turn_within(it, flush, wait) }
fn is_idle_29<'a>(it: &BlockingProducer<'a>) -> bool { <BlockingProducer<'a>>::is_idle(it) }
fn trouble_30<'a, 'it>(it: &'it BlockingProducer<'a>) -> Option<&'it str> { <BlockingProducer<'a>>::trouble(it) }
fn first_invalid_31<'a, 'it>(it: &'it BlockingProducer<'a>) -> Option<&'it str> { <BlockingProducer<'a>>::first_invalid(it) }
fn give_up_32<'a>(it: &mut BlockingProducer<'a>) { <BlockingProducer<'a>>::give_up(it) }
fn poll_33<'a>(it: &mut BlockingProducer<'a>) -> Result<(), ClientError> { <BlockingProducer<'a>>::poll(it) }
fn flush_34<'a>(it: &mut BlockingProducer<'a>) -> Result<(), ClientError> { <BlockingProducer<'a>>::flush(it) }
fn take_delivered_35<'a, 'it>(it: &'it mut BlockingProducer<'a>) -> impl Iterator<Item = Delivery> + 'it { <BlockingProducer<'a>>::take_delivered(it) }
fn in_flight_36<'a>(it: &BlockingProducer<'a>) -> usize { <BlockingProducer<'a>>::in_flight(it) }
fn traits_37<'c>(it: TransactionalProducer<'c>) -> impl Debug + Send + Sync + Unpin { it }
fn begin_38<'a>(it: &mut TransactionalProducer<'a>) -> Result<(), ClientError> { <TransactionalProducer<'a>>::begin(it) }
fn send_39<'a>(it: &mut TransactionalProducer<'a>, partition: &TopicPartition, key: Option<&[u8]>, value: &[u8]) -> Result<(), ClientError> { <TransactionalProducer<'a>>::send(it, partition, key, value) }
fn append_40<'a>(it: &mut TransactionalProducer<'a>, partition: &TopicPartition, record: &NewRecord<'_>) -> Result<(), ClientError> { <TransactionalProducer<'a>>::append(it, partition, record) }
fn send_offsets_41<'a>(it: &mut TransactionalProducer<'a>, group: GroupMetadata, offsets: BTreeMap<TopicPartition, Offset>) -> Result<(), ClientError> { <TransactionalProducer<'a>>::send_offsets(it, group, offsets) }
fn flush_42<'a>(it: &mut TransactionalProducer<'a>) -> Result<(), ClientError> { <TransactionalProducer<'a>>::flush(it) }
fn commit_43<'a>(it: &mut TransactionalProducer<'a>) -> Result<(), ClientError> { <TransactionalProducer<'a>>::commit(it) }
fn abort_44<'a>(it: &mut TransactionalProducer<'a>) -> Result<(), ClientError> { <TransactionalProducer<'a>>::abort(it) }
fn is_in_doubt_45<'a>(it: &TransactionalProducer<'a>) -> bool { <TransactionalProducer<'a>>::is_in_doubt(it) }
fn traits_46<'c>(it: ShareConsumer<'c>) -> impl Debug + Send + Sync + Unpin { it }
fn poll_47<'a>(it: &mut ShareConsumer<'a>, hand_on: &mut dyn FnMut(AcquiredRecord<'_>) -> Option<Acknowledgement>) -> Result<u64, ClientError> { <ShareConsumer<'a>>::poll(it, hand_on) }
fn leave_48<'a>(it: ShareConsumer<'a>) -> Result<(), ClientError> { <ShareConsumer<'a>>::leave(it) }
fn set_config_49<'a>(it: &mut ShareConsumer<'a>, config: ShareConfig) { <ShareConsumer<'a>>::set_config(it, config) }
fn partitions_50<'a>(it: &ShareConsumer<'a>) -> Vec<TopicPartition> { <ShareConsumer<'a>>::partitions(it) }
fn accepted_51<'a>(it: &ShareConsumer<'a>) -> u64 { <ShareConsumer<'a>>::accepted(it) }
fn heartbeat_52<'a>(it: &mut ShareConsumer<'a>) -> Result<(), ClientError> { <ShareConsumer<'a>>::heartbeat(it) }
fn acknowledge_53<'a>(it: &mut ShareConsumer<'a>, partition: &TopicPartition, offset: Offset, how: Acknowledgement) -> Result<(), ClientError> { <ShareConsumer<'a>>::acknowledge(it, partition, offset, how) }
fn commit_54<'a>(it: &mut ShareConsumer<'a>) -> Result<(), ClientError> { <ShareConsumer<'a>>::commit(it) }
fn traits_55(it: Client) -> impl Debug + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn consumer_56<'it>(it: &'it mut Client, config: ConsumerConfig) -> BlockingConsumer<'it> { <Client>::consumer(it, config) }
fn group_consumer_57<'it>(it: &'it mut Client, group: &str, topics: &[&str], start: Start, config: ConsumerConfig) -> GroupConsumer<'it> { <Client>::group_consumer(it, group, topics, start, config) }
fn group_member_58<'it>(it: &'it mut Client, member: MemberConfig, start: Start, config: ConsumerConfig) -> Result<GroupConsumer<'it>, ClientError> { <Client>::group_member(it, member, start, config) }
fn classic_group_member_59<'it>(it: &'it mut Client, member: MemberConfig, strategy: Strategy, start: Start, config: ConsumerConfig) -> Result<GroupConsumer<'it>, ClientError> { <Client>::classic_group_member(it, member, strategy, start, config) }
fn in_process_60(entry: Arc<dyn Entry>, caller: Caller, config: ClientConfig) -> Result<Client, ClientError> { <Client>::in_process(entry, caller, config) }
fn producer_61<'it>(it: &'it mut Client, config: ProducerConfig) -> BlockingProducer<'it> { <Client>::producer(it, config) }
fn transactional_producer_62<'it>(it: &'it mut Client, id: &str, timeout: Duration, config: ProducerConfig) -> Result<TransactionalProducer<'it>, ClientError> { <Client>::transactional_producer(it, id, timeout, config) }
fn share_consumer_63<'it>(it: &'it mut Client, group: &str, topics: &[&str], config: ShareConfig) -> ShareConsumer<'it> { <Client>::share_consumer(it, group, topics, config) }
fn share_positions_64(it: &mut Client, group: &str) -> Result<SharePositions, ClientError> { <Client>::share_positions(it, group) }
fn set_share_offsets_65(it: &mut Client, group: &str, offsets: &Offsets) -> Result<(), ClientError> { <Client>::set_share_offsets(it, group, offsets) }
fn export_share_progress_66(it: &mut Client, group: &str) -> Result<ShareTopics, ClientError> { <Client>::export_share_progress(it, group) }
fn import_share_progress_67(it: &mut Client, group: &str, topics: &ShareTopics) -> Result<(), ClientError> { <Client>::import_share_progress(it, group, topics) }
fn delete_share_offsets_68(it: &mut Client, group: &str, topics: &[&str]) -> Result<(), ClientError> { <Client>::delete_share_offsets(it, group, topics) }
fn traits_69(it: Client) -> impl RefUnwindSafe + UnwindSafe { it }
fn connect_70(bootstrap: &str, config: ClientConfig) -> Result<Client, ClientError> { <Client>::connect(bootstrap, config) }
fn connect_securely_71(bootstrap: &str, config: ClientConfig, security: Security) -> Result<Client, ClientError> { <Client>::connect_securely(bootstrap, config, security) }
fn call_72<R: Request>(it: &mut Client, broker: Option<BrokerId>, request: &R) -> Result<Reply<R>, ClientError> { <Client>::call::<R>(it, broker, request) }
fn as_async_73<'it>(it: &'it mut Client) -> &'it mut AsyncClient { <Client>::as_async(it) }
fn impatiently_74<T>(it: &mut Client, calls: impl FnOnce(&mut Client) -> T) -> T { <Client>::impatiently::<T>(it, calls) }
fn with_patience_75<T>(it: &mut Client, patience: Duration, calls: impl FnOnce(&mut Client) -> T) -> T { <Client>::with_patience::<T>(it, patience, calls) }
fn with_timeout_76<T>(it: &mut Client, timeout: Duration, calls: impl FnOnce(&mut Client) -> T) -> T { <Client>::with_timeout::<T>(it, timeout, calls) }
fn retrying_77<T>(it: &mut Client, attempt: impl FnMut(&mut Client) -> Result<T, ClientError>) -> Result<T, ClientError> { <Client>::retrying::<T>(it, attempt) }
fn call_repeatable_78<R: Request>(it: &mut Client, broker: Option<BrokerId>, request: &R) -> Result<Reply<R>, ClientError> { <Client>::call_repeatable::<R>(it, broker, request) }
fn version_of_79<R: Request>(it: &mut Client, broker: Option<BrokerId>) -> Result<i16, ClientError> { <Client>::version_of::<R>(it, broker) }
fn sibling_80(it: &mut Client, change: impl FnOnce(&mut ClientConfig)) -> Result<Client, ClientError> { <Client>::sibling(it, change) }
fn create_topic_81(it: &mut Client, name: &str, partitions: i32, replication_factor: i16) -> Result<Topic, ClientError> { <Client>::create_topic(it, name, partitions, replication_factor) }
fn create_topics_82(it: &mut Client, topics: &[NewTopic], validate_only: bool) -> Result<Vec<Outcome>, ClientError> { <Client>::create_topics(it, topics, validate_only) }
fn wait_for_topic_83(it: &mut Client, name: &str) -> Result<Topic, ClientError> { <Client>::wait_for_topic(it, name) }
fn delete_topics_84(it: &mut Client, names: &[&str]) -> Result<Vec<Outcome>, ClientError> { <Client>::delete_topics(it, names) }
fn list_topics_85(it: &mut Client) -> Result<Vec<Topic>, ClientError> { <Client>::list_topics(it) }
fn create_partitions_86(it: &mut Client, topic: &str, count: i32, assignments: &[Vec<BrokerId>]) -> Result<(), ClientError> { <Client>::create_partitions(it, topic, count, assignments) }
fn describe_cluster_87(it: &mut Client) -> Result<ClusterDescription, ClientError> { <Client>::describe_cluster(it) }
fn delete_records_88(it: &mut Client, partition: &TopicPartition, before: Offset) -> Result<Offset, ClientError> { <Client>::delete_records(it, partition, before) }
fn describe_configs_89(it: &mut Client, resource: &ConfigResource, with_documentation: bool) -> Result<Vec<ConfigEntry>, ClientError> { <Client>::describe_configs(it, resource, with_documentation) }
fn describe_configs_anywhere_90(it: &mut Client, resource: &ConfigResource) -> Result<Vec<ConfigEntry>, ClientError> { <Client>::describe_configs_anywhere(it, resource) }
fn wanted_replicas_91(it: &mut Client, topics: &[&str]) -> Result<BTreeMap<String, usize>, ClientError> { <Client>::wanted_replicas(it, topics) }
fn describe_configs_of_92(it: &mut Client, owner: ConfigOwner, name: &str, with_documentation: bool) -> Result<Vec<ConfigEntry>, ClientError> { <Client>::describe_configs_of(it, owner, name, with_documentation) }
fn alter_configs_93(it: &mut Client, resource: &ConfigResource, changes: &[ConfigChange], validate_only: bool) -> Result<(), ClientError> { <Client>::alter_configs(it, resource, changes, validate_only) }
fn describe_log_dirs_94(it: &mut Client, broker: BrokerId, topic: &str, partitions: &[i32]) -> Result<Vec<LogDir>, ClientError> { <Client>::describe_log_dirs(it, broker, topic, partitions) }
fn feature_95(it: &mut Client, broker: BrokerId, name: &str) -> Result<Option<Feature>, ClientError> { <Client>::feature(it, broker, name) }
fn finalize_feature_96(it: &mut Client, name: &str, version: i16) -> Result<(), ClientError> { <Client>::finalize_feature(it, name, version) }
fn add_voter_97(it: &mut Client, broker: BrokerId) -> Result<(), ClientError> { <Client>::add_voter(it, broker) }
fn remove_voter_98(it: &mut Client, broker: BrokerId) -> Result<(), ClientError> { <Client>::remove_voter(it, broker) }
fn list_groups_99(it: &mut Client) -> Result<Vec<ListedGroup>, ClientError> { <Client>::list_groups(it) }
fn describe_group_100(it: &mut Client, group: &str) -> Result<GroupDescription, ClientError> { <Client>::describe_group(it, group) }
fn delete_group_101(it: &mut Client, group: &str) -> Result<(), ClientError> { <Client>::delete_group(it, group) }
fn committed_offsets_102(it: &mut Client, group: &str) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> { <Client>::committed_offsets(it, group) }
fn set_committed_offsets_103(it: &mut Client, group: &str, offsets: &BTreeMap<TopicPartition, Offset>) -> Result<(), ClientError> { <Client>::set_committed_offsets(it, group, offsets) }
fn router_104<'it>(it: &'it Client) -> &'it Router { <Client>::router(it) }
fn now_ms_105(it: &Client) -> u64 { <Client>::now_ms(it) }
fn metadata_106(it: &mut Client, topics: Option<&[&str]>) -> Result<ClusterView, ClientError> { <Client>::metadata(it, topics) }
fn list_offsets_107(it: &mut Client, wanted: &[(TopicPartition, OffsetSpec)], isolation: Isolation) -> Result<BTreeMap<TopicPartition, ListedOffset>, ClientError> { <Client>::list_offsets(it, wanted, isolation) }
fn produce_batch_108(it: &mut Client, partition: &TopicPartition, batch: &[u8], acks: Acks) -> Result<Option<ProduceReceipt>, ClientError> { <Client>::produce_batch(it, partition, batch, acks) }
fn init_producer_id_109(it: &mut Client) -> Result<(ProducerId, ProducerEpoch), ClientError> { <Client>::init_producer_id(it) }
fn describe_quorum_110(it: &mut Client) -> Result<QuorumDescription, ClientError> { <Client>::describe_quorum(it) }
fn move_partitions_111(it: &mut Client, moves: Vec<(TopicPartition, Option<Vec<BrokerId>>)>) -> Result<Vec<Outcome>, ClientError> { <Client>::move_partitions(it, moves) }
fn moving_partitions_112(it: &mut Client) -> Result<Vec<MovingPartition>, ClientError> { <Client>::moving_partitions(it) }
fn elect_leaders_113(it: &mut Client, partitions: Vec<TopicPartition>, election: Election) -> Result<Vec<Outcome>, ClientError> { <Client>::elect_leaders(it, partitions, election) }
fn unregister_broker_114(it: &mut Client, broker: BrokerId) -> Result<(), ClientError> { <Client>::unregister_broker(it, broker) }
fn list_transactions_115(it: &mut Client, filter: &TransactionFilter) -> Result<Vec<ListedTransaction>, ClientError> { <Client>::list_transactions(it, filter) }
fn describe_transaction_116(it: &mut Client, id: &str) -> Result<TransactionDescription, ClientError> { <Client>::describe_transaction(it, id) }
fn open_transactions_117(it: &mut Client, partitions: &[TopicPartition]) -> Result<Vec<OpenTransaction>, ClientError> { <Client>::open_transactions(it, partitions) }
fn create_acls_118(it: &mut Client, acls: &[Acl]) -> Result<(), ClientError> { <Client>::create_acls(it, acls) }
fn describe_acls_119(it: &mut Client, filter: &AclFilter) -> Result<Vec<Acl>, ClientError> { <Client>::describe_acls(it, filter) }
fn delete_acls_120(it: &mut Client, filters: &[AclFilter]) -> Result<Vec<Acl>, ClientError> { <Client>::delete_acls(it, filters) }
fn describe_users_121(it: &mut Client) -> Result<Vec<UserDescription>, ClientError> { <Client>::describe_users(it) }
fn set_password_122(it: &mut Client, user: &str, password: &str, hashes: &[Hash], iterations: u32) -> Result<(), ClientError> { <Client>::set_password(it, user, password, hashes, iterations) }
fn delete_credentials_123(it: &mut Client, user: &str, hashes: &[Hash]) -> Result<(), ClientError> { <Client>::delete_credentials(it, user, hashes) }
fn client_quotas_124(it: &mut Client) -> Result<BTreeMap<QuotaEntity, QuotaValues>, ClientError> { <Client>::client_quotas(it) }
fn alter_client_quotas_125(it: &mut Client, entity: &QuotaEntity, changes: &[(&str, Option<f64>)]) -> Result<(), ClientError> { <Client>::alter_client_quotas(it, entity, changes) }
fn update_client_quotas_126(it: &mut Client, entity: &QuotaEntity, changes: &[(&str, Option<f64>)], validate_only: bool) -> Result<(), ClientError> { <Client>::update_client_quotas(it, entity, changes, validate_only) }
fn tenant_use_127(it: &mut Client, tenant: &str) -> Result<TenantUse, ClientError> { <Client>::tenant_use(it, tenant) }
fn describe_mirrors_128(it: &mut Client, query: &MirrorQuery) -> Result<Mirrors, ClientError> { <Client>::describe_mirrors(it, query) }
fn put_mirror_link_129(it: &mut Client, name: &str, options: &BTreeMap<String, String>, secret: Option<&[u8]>, expected_revision: Option<i64>) -> Result<(), ClientError> { <Client>::put_mirror_link(it, name, options, secret, expected_revision) }
fn delete_mirror_link_130(it: &mut Client, name: &str) -> Result<(), ClientError> { <Client>::delete_mirror_link(it, name) }
fn alter_mirror_131(it: &mut Client, topic: &str, change: &MirrorChange, validate_only: bool) -> Result<(), ClientError> { <Client>::alter_mirror(it, topic, change, validate_only) }
fn settle_mirror_132(it: &mut Client, topic: &str) -> Result<MirroredTopic, ClientError> { <Client>::settle_mirror(it, topic) }
fn mirror_append_133(it: &mut Client, partition: &TopicPartition, expected_end: Offset, log_start: Option<Offset>, batches: &[u8]) -> Result<MirrorPosition, ClientError> { <Client>::mirror_append(it, partition, expected_end, log_start, batches) }
fn mirror_position_134(it: &mut Client, partition: &TopicPartition) -> Result<MirrorPosition, ClientError> { <Client>::mirror_position(it, partition) }
fn abort_in_partition_135(it: &mut Client, open: &OpenTransaction) -> Result<(), ClientError> { <Client>::abort_in_partition(it, open) }
fn gather_groups_136(it: &mut Client) -> Result<Gathered<Vec<ListedGroup>>, ClientError> { <Client>::gather_groups(it) }
fn group_commits_137(it: &mut Client, group: &str, require_stable: bool) -> Result<BTreeMap<TopicPartition, CommittedOffset>, ClientError> { <Client>::group_commits(it, group, require_stable) }
fn set_group_commits_138(it: &mut Client, group: &str, commits: &[(TopicPartition, CommittedOffset)]) -> Result<(), ClientError> { <Client>::set_group_commits(it, group, commits) }
fn gather_transactions_139(it: &mut Client, filter: &TransactionFilter) -> Result<Gathered<Vec<ListedTransaction>>, ClientError> { <Client>::gather_transactions(it, filter) }
fn gather_offsets_140(it: &mut Client, wanted: &[(TopicPartition, OffsetSpec)], isolation: Isolation) -> Gathered<BTreeMap<TopicPartition, ListedOffset>> { <Client>::gather_offsets(it, wanted, isolation) }
fn end_offset_141(it: &mut Client, partition: &TopicPartition, isolation: Isolation) -> Result<Offset, ClientError> { <Client>::end_offset(it, partition, isolation) }
fn end_offsets_142(it: &mut Client, partitions: &[TopicPartition], isolation: Isolation) -> Gathered<Offsets> { <Client>::end_offsets(it, partitions, isolation) }
fn start_offsets_143(it: &mut Client, partitions: &[TopicPartition]) -> Gathered<Offsets> { <Client>::start_offsets(it, partitions) }
fn log_range_144(it: &mut Client, partition: &TopicPartition, isolation: Isolation) -> Result<Range<Offset>, ClientError> { <Client>::log_range(it, partition, isolation) }
fn log_ranges_145(it: &mut Client, partitions: &[TopicPartition], isolation: Isolation) -> Gathered<LogRanges> { <Client>::log_ranges(it, partitions, isolation) }
fn log_ranges_at_146(it: &mut Client, broker: Option<BrokerId>, partitions: &[TopicPartition], isolation: Isolation) -> Result<Gathered<LogRanges>, ClientError> { <Client>::log_ranges_at(it, broker, partitions, isolation) }
fn epoch_ends_at_147(it: &mut Client, broker: Option<BrokerId>, queries: &[EpochQuery]) -> Result<Gathered<EpochEnds>, ClientError> { <Client>::epoch_ends_at(it, broker, queries) }
fn fetch_from_148(it: &mut Client, broker: Option<BrokerId>, positions: &[FetchPosition], isolation: Isolation, bounds: FetchBounds) -> Result<Vec<FetchOutcome>, ClientError> { <Client>::fetch_from(it, broker, positions, isolation, bounds) }
fn fetch_149(it: &mut Client, position: &FetchPosition, isolation: Isolation, bounds: FetchBounds) -> Result<Option<FetchedBatches>, ClientError> { <Client>::fetch(it, position, isolation, bounds) }
fn read_next_150(it: &mut Client, cursor: &mut RangeCursor) -> Result<Option<FetchedBatches>, ClientError> { <Client>::read_next(it, cursor) }
fn read_range_151(it: &mut Client, cursor: RangeCursor, hand_on: impl FnMut(&BatchView<'_>, &Record<'_>)) -> Result<Offset, ClientError> { <Client>::read_range(it, cursor, hand_on) }
fn read_to_end_152(it: &mut Client, partition: &TopicPartition, isolation: Isolation, hand_on: impl FnMut(&BatchView<'_>, &Record<'_>)) -> Result<Offset, ClientError> { <Client>::read_to_end(it, partition, isolation, hand_on) }
fn lookup_key_153(it: &mut Client, topic: &str, partitions: &[i32], key: &[u8]) -> Result<Option<KeyRecord>, ClientError> { <Client>::lookup_key(it, topic, partitions, key) }
fn gather_sizes_154(it: &mut Client, partitions: &[TopicPartition]) -> Gathered<BTreeMap<TopicPartition, i64>> { <Client>::gather_sizes(it, partitions) }
fn gather_configs_155(it: &mut Client, owner: ConfigOwner, names: &[&str], keys: Option<&[&str]>) -> Result<Gathered<BTreeMap<String, ConfigSet>>, ClientError> { <Client>::gather_configs(it, owner, names, keys) }
fn inherited_configs_156(it: &mut Client, topic: &str) -> Result<BTreeMap<String, String>, ClientError> { <Client>::inherited_configs(it, topic) }
fn configured_groups_157(it: &mut Client) -> Result<Vec<String>, ClientError> { <Client>::configured_groups(it) }
fn alter_configs_of_158(it: &mut Client, owner: ConfigOwner, name: &str, changes: &[ConfigChange], validate_only: bool) -> Result<(), ClientError> { <Client>::alter_configs_of(it, owner, name, changes, validate_only) }
fn add_topic_159(it: &mut Client, topic: &NewTopic, validate_only: bool) -> Result<CreatedTopic, ClientError> { <Client>::add_topic(it, topic, validate_only) }
fn ensure_topic_160(it: &mut Client, topic: &NewTopic) -> Result<bool, ClientError> { <Client>::ensure_topic(it, topic) }
fn describe_topics_161(it: &mut Client, names: &[&str]) -> Result<BTreeMap<String, Result<Topic, Refusal>>, ClientError> { <Client>::describe_topics(it, names) }
fn grow_topic_162(it: &mut Client, topic: &str, count: i32, assignments: &[Vec<BrokerId>], validate_only: bool) -> Result<(), ClientError> { <Client>::grow_topic(it, topic, count, assignments, validate_only) }
fn update_feature_163(it: &mut Client, name: &str, version: i16, validate_only: bool) -> Result<(), ClientError> { <Client>::update_feature(it, name, version, validate_only) }
fn cluster_version_164(it: &mut Client) -> Result<Option<i16>, ClientError> { <Client>::cluster_version(it) }
fn mirror_bytes_max_165(it: &mut Client) -> Result<usize, ClientError> { <Client>::mirror_bytes_max(it) }
fn describe_health_166(it: &mut Client, broker: BrokerId) -> Result<Vec<HealthProblem>, ClientError> { <Client>::describe_health(it, broker) }
fn describe_disks_167(it: &mut Client, broker: BrokerId) -> Result<Vec<LogDir>, ClientError> { <Client>::describe_disks(it, broker) }
fn catch_up_168(it: &mut Client) -> Result<(), ClientError> { <Client>::catch_up(it) }
fn check_right_169(it: &mut Client, query: RightQuery<'_>) -> Result<RightDecision, ClientError> { <Client>::check_right(it, query) }
fn append_at_170(it: &mut Client, partition: &TopicPartition, topic_id: TopicId, end: Offset, batch: &[u8]) -> Result<(), ClientError> { <Client>::append_at(it, partition, topic_id, end, batch) }
fn export_credentials_171(it: &mut Client) -> Result<BTreeMap<String, Vec<StoredCredential>>, ClientError> { <Client>::export_credentials(it) }
fn import_credentials_172(it: &mut Client, user: &str, credentials: &[StoredCredential]) -> Result<(), ClientError> { <Client>::import_credentials(it, user, credentials) }
fn describe_tenants_173(it: &mut Client, id: Option<&str>) -> Result<Vec<TenantDescription>, ClientError> { <Client>::describe_tenants(it, id) }
fn alter_tenant_174(it: &mut Client, id: &str, is_new: bool, change: &TenantChange, validate_only: bool) -> Result<(), ClientError> { <Client>::alter_tenant(it, id, is_new, change, validate_only) }
fn delete_tenant_175(it: &mut Client, id: &str, force: bool, validate_only: bool) -> Result<(), ClientError> { <Client>::delete_tenant(it, id, force, validate_only) }
fn set_patience_176(it: &mut Client, patience: Duration) -> Duration { <Client>::set_patience(it, patience) }
fn set_connect_timeout_177(it: &mut Client, timeout: Duration) -> Duration { <Client>::set_connect_timeout(it, timeout) }
fn set_request_timeout_178(it: &mut Client, timeout: Duration) -> Duration { <Client>::set_request_timeout(it, timeout) }
fn open_179(host: &str, port: u16, timeout: Duration, security: &Security) -> Result<Box<dyn Stream>, ClientError> { open(host, port, timeout, security) }
fn finish_180<T>(call: impl Future<Output = T>) -> T { finish::<T>(call) }
