"""Differences from Apache Kafka 4.4.0 that stay, each with its reason."""

import dataclasses
import re


@dataclasses.dataclass(frozen=True)
class Allowed:
    """Which API, case and field (regular expressions over the whole of each) may differ, and why."""

    api: str
    case: str
    path: str
    reason: str

    def covers(self, api, case, path):
        """Whether this difference is meant."""
        return all(re.fullmatch(pattern, text) for pattern, text in
                   ((self.api, api), (self.case, case), (self.path, path)))


# Broker settings that the two processes are started with.
OWN_SETTINGS = (r"(advertised\.)?listeners|listener\.security\.protocol\.map|controller\..*|log\.dirs?|"
                r"max\.connections(\.per\.ip)?|share\.coordinator\.state\.topic\.num\.partitions|"
                r"(offsets|transaction\.state|share\.coordinator\.state)\..*(replication\.factor|min\.isr)")
ALLOWED = [
    Allowed("ApiVersions", ".*", r"(supported|finalized)_features.*",
            "only the features that are served are listed, with the version of the cluster"),
    Allowed("(Add|Remove)RaftVoter", ".*", "error_message", "the message names both clusters"),
    Allowed("ApiVersions", ".*", r"api_keys\[.*",
            "APIs that are not served yet; the versions of each that is must be Kafka's, or its own part fails"),
    Allowed("Produce", "damaged", r".*\.error_message", "the message says what is damaged; Kafka has none"),
    Allowed("Produce", "no key in a compacted topic", r".*\.log_start_offset",
            "no client reads it in a refusal"),
    Allowed("Produce", ".*: .*", r".*\.error_message",
            "a refusal says why; Kafka has the code alone"),
    Allowed("Produce", ".*: .*", r".*\.log_start_offset", "no client reads it in a refusal"),
    Allowed("Produce", ".*repeated", r".*\.log_append_time_ms",
            "on a topic with CreateTime the client keeps its own time; Kafka answers the batch's largest"),
    Allowed("Fetch", "past the end|before the start|deleted: from (3|13)|session: .*beyond the end", r".*\.(high_watermark|last_stable_offset|log_start_offset)",
            "the log's true ends, so that one sees why the offset is out of range; Kafka sends -1"),
    Allowed("CreateTopics", ".*", r"topics\[new\]\.topic_id",
            "a topic that is only judged has no id; Kafka draws one that nothing has"),
    Allowed("CreatePartitions", "unknown topic", r".*\.error_message", "the message names the topic; Kafka has none"),
    Allowed("(Incremental)?AlterConfigs", "null value", r".*\.error_code",
            "INVALID_CONFIG, as both answer it in CreateTopics; Kafka says INVALID_REQUEST here"),
    Allowed("IncrementalAlterConfigs", "unknown operation", r".*\.(error_code|error_message)",
            "INVALID_REQUEST with the reason; Kafka fails with UNKNOWN_SERVER_ERROR"),
    Allowed("DescribeConfigs", "unknown topic", r".*\.error_message", "the message names the topic; Kafka's is empty"),
    Allowed("DescribeConfigs", "topic.*|broker, all",
            r".*\.synonyms(\[log\.((retention|roll|roll\.jitter)\.hours|flush\.scheduler\.interval\.ms)/5\].*)?",
            "where the default is another setting's, as hours are, that one is listed as well"),
    Allowed("DescribeConfigs", "broker, all", rf".*\.configs\[({OWN_SETTINGS})\]\..*",
            "where each listens, keeps its data, and how it was started"),
    Allowed("DescribeConfigs", "broker, all", r".*\.read_only",
            "here it is read at the start only, or nothing depends on it; an attempt to change it says which"),
    Allowed("DescribeConfigs", "loggers", r"results\[.*\]\.configs.*",
            "the loggers of each are its own program's"),
    Allowed("DescribeConfigs", "group", r".*\[consumer\.heartbeat\.interval\.ms\].*\.value",
            "heartbeats are cheap here, so groups move sooner"),
    Allowed("DescribeConfigs", "group",
            r".*\[(share\.(auto\.offset\.reset|isolation\.level|renew\.acknowledge\.enable)|errors\..*)\]\.synonyms.*",
            "Kafka lists these defaults as synonyms of themselves"),
    Allowed("DescribeConfigs", "group", r".*\[streams\.assignor\.name\]\.synonyms.*", "there is one assignor"),
    Allowed("DeleteGroups", ".*: (delete with a member|in use)", r".*\.error_message",
            "the message has the remedy; Kafka has none"),
    Allowed("letters", r"target (dlq\..*|with-letters)", r".*\.error_(code|message)",
            "a target that cannot take letters is refused at once; Kafka stores its name"),
    Allowed("letters", "copies .*", r".*\.errors\.message", "each has its own words"),
    Allowed("letters", "copies true", r".*\.trace", "a copy has the headers of its record; Kafka drops them"),
    Allowed("(Incremental)?AlterConfigs", ".* subscription|short interval|unknown label|wrong pattern",
            r".*\.error_message", "the message has the remedy"),
    Allowed("DescribeConfigs", "broker, all",
            r".*\[group\.(consumer\.(min\.)?heartbeat\.interval\.ms|coordinator\.rebalance\.protocols)\].*\.value",
            "heartbeats are cheap here, so groups move sooner; streams groups are always on"),
    Allowed("DescribeConfigs", "broker, all", r".*\[replica\.lag\.time\.max\.ms\].*\.value",
            "producers wait 10 s for a copy that hangs, not 30"),
    Allowed("DeleteRecords", "compacted only", r".*\.partitions\[9\]\.error_code",
            "what the topic allows is judged before its partitions"),
    Allowed("DescribeLogDirs", "all", r".*\[both\]\.partitions\[0\]\.partition_size",
            "all records are deleted; Kafka counts their segment until it goes"),
    Allowed("DescribeQuorum", "metadata log", r".*\.(log_end_offset|high_watermark|leader_epoch)",
            "the length of each one's own metadata log, and the number of its elections"),
    Allowed("DescribeQuorum", "metadata log", r".*\.listeners.*",
            "Kafka has a listener for controllers; here the controller is reached where brokers are"),
    Allowed("DescribeQuorum", "metadata log", r".*\.replica_directory_id", "data directories have no id"),
    Allowed("ConsumerGroupDescribe", "some", r"groups\[None\]\.error_.*",
            "offsets can be committed for a group without a name, so it is described as any other"),
    Allowed("ConsumerGroupHeartbeat", ".*", "heartbeat_interval_ms",
            "shorter here, and shorter still while partitions move: heartbeats are cheap"),
    Allowed("ConsumerGroup(Heartbeat|Describe)", "(consumer-group|members): .*", r"(.*\.)?(member|group|assignment)_epoch",
            "Kafka's new groups begin at epoch 2"),
    Allowed("ShareGroup(Heartbeat|Describe)", "share-group: (joined|described)", r"(.*\.)?(member|group|assignment)_epoch",
            "Kafka's new groups begin at epoch 2"),
    Allowed("Share(GroupHeartbeat|Fetch|Acknowledge)",
            ".*no (member|session)|opens .*|.*: (backwards|out of order|too many types|unknown type|wrong epoch)",
            r"(.*\.)?error_message", "a refusal says why; Kafka has the code alone"),
    Allowed("DescribeConfigs", "group", r".*\.configs\[share\.redelivery\..*", "Kafka has no delay before redelivery"),
    Allowed("DescribeProducers", "unknown topic", r".*\.error_message",
            "the code says it; Kafka has a message for a topic and none for a partition"),
    Allowed("TxnOffsetCommit", "unknown (topic|partition)", r".*\.error_code",
            "nobody knows the producer either, which is judged first"),
    Allowed("WriteTxnMarkers", "no partitions", "markers.*", "answered as any other marker; Kafka leaves it out"),
    Allowed("WriteTxnMarkers", "markers: earlier epoch", r".*\.error_code",
            "INVALID_PRODUCER_EPOCH; Kafka fails with UNKNOWN_SERVER_ERROR"),
    Allowed("WriteTxnMarkers|DescribeProducers", "markers: .*", r".*\.(coordinator_epoch|error_code)",
            "an operator's marker may name any coordinator epoch, so it does not count; in Kafka it locks out the coordinator"),
    Allowed("Fetch", "transactions-.: committed: committed|markers: aborted: committed", r".*\.records",
            "the answer includes the marker at the end of the log; Kafka's stops before it, also when asked again (cause unknown)"),
    Allowed("Fetch|ListOffsets|DescribeProducers", "markers: (aborted again|unknown producer): .*", ".*",
            "an operator's marker is written only where a transaction is open"),
    Allowed("DescribeUserScramCredentials", ".*", r"(results\[a\]\.)?error_message",
            "a success has null, as in every other answer; Kafka sends ''"),
    Allowed("GetTelemetrySubscriptions", ".*", "subscription_id|push_interval_ms|accepted_compression_types",
            "the id is opaque; a client learns of a first subscription within 30 s; no push is decompressed"),
    Allowed("GetTelemetrySubscriptions", ".*", "delta_temporality",
            "only the last push is kept, so its sums must count from the client's start"),
    Allowed("AlterPartitionReassignments", "none", "error_message", "null as in every other answer; Kafka sends ''"),
]
