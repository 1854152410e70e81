"""Sends every served API as a user without rights to Apache Kafka and to each of three nodes. The answers must agree.

The requests are those of `compare.py`, in every version, and some that only a denial makes safe. They name topics, a
group and a transactional id that exist, and others that do not. Most nodes neither lead nor coordinate what a request
names, so an answer shows it if a node looks before it authorizes. Messages are not compared."""

import dataclasses
import ssl

from lib import batches, compare, secured
from lib import compare_groups as groups
from lib import compare_transactions as transactions
from lib.cluster import wait_until
from lib.compare_allowed import Allowed
from lib.compare_cases import CASES, TIMEOUT, TOPICS, create, delete_records, fetch, topic_id
from lib.compare_shares import SHARE_CASES
from lib.compare_streams import STREAMS_CASES
from lib.outcome import Outcome
from lib.secured import ADMIN, APIS

USER = "nobody"
# The name of a group and of a transactional id that exist.
TAKEN = "taken"
PRODUCER = {**transactions.NOBODY, "transactional_id": TAKEN}
IN_TRANSACTION = batches.batch([(b"k", b"v")], producer=(7_777, 0, 0), attributes=transactions.TRANSACTIONAL)
OWN_CASES = [
    ("Produce", "in a transaction", {**transactions.produce(0, IN_TRANSACTION), "transactional_id": TAKEN}, 3),
    ("Metadata", "new topic", {"topics": [{"name": "new"}], "allow_auto_topic_creation": True}, 0),
    ("Metadata", "internal topic", {"topics": [{"name": "__consumer_offsets"}]}, 0),
    ("CreateTopics", "in earnest", create(validate_only=False), 2),
    ("DeleteTopics", "by name", {**TIMEOUT, "topic_names": ["data"], "topics": [{"name": "data"}]}, 1),
    ("DeleteTopics", "by id", {**TIMEOUT, "topics": [{"name": None, "topic_id": topic_id("data")}]}, 6),
    ("DeleteRecords", "of a topic", delete_records("data", (0, -1)), 0),
    ("Fetch", "as a replica", fetch(0, 0, replica_id=2, replica_state={"replica_id": 2}), 4),
    ("FindCoordinator", TAKEN, {"key": TAKEN, "coordinator_keys": [TAKEN]}, 0),
    ("JoinGroup", TAKEN, groups.join(TAKEN), 0),
    ("SyncGroup", TAKEN, groups.sync(TAKEN, "x", 1), 0),
    ("Heartbeat", TAKEN, groups.beat(TAKEN, "x", 1), 0),
    ("LeaveGroup", TAKEN, groups.leave(TAKEN, "x"), 0),
    ("OffsetCommit", TAKEN, groups.commit(TAKEN), 0),
    ("OffsetFetch", TAKEN, groups.offsets(TAKEN), 0),
    ("OffsetFetch", f"all of {TAKEN}", groups.offsets(TAKEN, None), 2),
    ("OffsetDelete", TAKEN, groups.delete_offsets(TAKEN), 0),
    ("DescribeGroups", TAKEN, {"groups": [TAKEN], "include_authorized_operations": True}, 0),
    ("DeleteGroups", TAKEN, {"groups_names": [TAKEN]}, 0),
    ("ConsumerGroupHeartbeat", TAKEN, groups.consume(TAKEN), 0),
    ("ConsumerGroupDescribe", TAKEN, {"group_ids": [TAKEN], "include_authorized_operations": True}, 0),
    ("InitProducerId", TAKEN, transactions.init(TAKEN), 0),
    ("AddPartitionsToTxn", TAKEN, transactions.add(PRODUCER, ("data", [0])), 0),
    ("AddOffsetsToTxn", TAKEN, {**PRODUCER, "group_id": TAKEN}, 0),
    ("TxnOffsetCommit", TAKEN, transactions.commit_offset(PRODUCER, TAKEN), 0),
    ("EndTxn", TAKEN, {**PRODUCER, "committed": True}, 0),
    ("DescribeTransactions", TAKEN, {"transactional_ids": [TAKEN]}, 0),
]
ALL_CASES = [*CASES, *groups.GROUP_CASES, *transactions.TRANSACTION_CASES, *SHARE_CASES, *STREAMS_CASES, *OWN_CASES]
# Kafka never answers a denied request for the users null. An empty list means all users too.
FOR_KAFKA = {("DescribeUserScramCredentials", "all"): {"users": []}}
CODE = r"(.*\.)?error_code"
DENIED_FIRST = "the request is invalid too; the denial comes first here, and last in Kafka"
REPEATED = "the denial of the whole request is repeated for each entry that it names"
ALLOWED = [
    Allowed(".*", ".*", r"(.*\.)?error_message", "each broker has its own words"),
    Allowed("Metadata|DescribeCluster", ".*", r"brokers\[.*|controller_id", "three nodes here, and one of Kafka"),
    Allowed("ApiVersions", ".*", r"(api_keys|supported_features|finalized_features).*", "`compare` checks these"),
    Allowed("SaslHandshake", ".*", "error_code|mechanisms",
            "a client may log in again at any time; Kafka allows that only if logins expire"),
    Allowed("(Incremental)?AlterConfigs", "null value|fixed broker setting|unknown broker|(same key )?twice", CODE,
            DENIED_FIRST),
    Allowed("CreateTopics", "reserved name", CODE, DENIED_FIRST),
    Allowed("SyncGroup", "no protocol", CODE, DENIED_FIRST),
    Allowed("FindCoordinator", "unknown kind", CODE, DENIED_FIRST),
    Allowed("OffsetFetch|OffsetDelete|DescribeQuorum", ".*", "topics.*", REPEATED),
    Allowed("DeleteShareGroupOffsets", ".*", "responses.*", REPEATED),
    Allowed("LeaveGroup", ".*", "members.*", REPEATED),
    Allowed("UpdateFeatures", ".*", "results.*", REPEATED),
    Allowed("AlterUserScramCredentials", "twice", r"results\[b#1\].*", "each entry is denied; Kafka names a user once"),
    Allowed("DescribeUserScramCredentials", ".*", "results.*", "each denial names its user; Kafka's have no name"),
    Allowed("ListPartitionReassignments", "some", r"topics(\[data\].*)?", "Kafka's denial repeats the request's names"),
    Allowed("WriteTxnMarkers", "no partitions", "markers.*", "Kafka leaves out a topic without partitions"),
    Allowed("Fetch", ".*", r".*\.aborted_transactions", "null for Kafka's empty list; no client reads it in a refusal"),
    Allowed("DescribeClientQuotas", ".*", "entries", "empty for Kafka's null; no client reads it in a refusal"),
    Allowed("JoinGroup", ".*", "protocol_name", "empty for Kafka's null; no client reads it in a refusal"),
    Allowed("Metadata", "internal.*", r".*\.is_internal", "it follows from the name, whether the topic exists or not"),
]
# These change the state of a connection, so the next request takes a new one.
LOGINS = ("SaslHandshake", "SaslAuthenticate")


def kafka_settings(files):
    """What makes Kafka deny by default. Its controller's listener has no login, so that user needs all rights."""
    users = " ".join(f'user_{user}="{files.password(user)}"' for user in (ADMIN, USER))
    return "\n".join([
        "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:SASL_PLAINTEXT",
        "inter.broker.listener.name=PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        "sasl.mechanism.inter.broker.protocol=PLAIN",
        "listener.name.plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule "
        f'required username="{ADMIN}" password="{files.password(ADMIN)}" {users};',
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        f"super.users=User:{ADMIN};User:ANONYMOUS",
        "offsets.topic.num.partitions=1",
        "transaction.state.log.num.partitions=1",
    ])


@dataclasses.dataclass
class Side:
    """One user at one broker."""

    address: str
    broker: int
    tls: ssl.SSLContext | None
    user: str
    password: str
    topics: dict  # name: id
    connection = None

    def connect(self):
        """Logs in, unless it has. Returns whether the broker knows the user yet."""
        try:
            self.connection = self.connection or secured.log_in(self.address, self.tls, self.user, self.password)
        except PermissionError:
            return False
        return True

    def close(self):
        """Ends the connection."""
        if self.connection:
            self.connection.socket.close()
        self.connection = None

    def ask(self, name, version, values):
        """The fields of the answer. A closed connection is an answer too."""
        assert self.connect(), f"{self.address} refused the login of {self.user}"
        values = compare.filled(values, self.facts())
        known = {field.name for field in APIS[name].request.fields if field.has(version)}
        try:
            answer = self.connection.ask(APIS[name], version, {key: values[key] for key in values.keys() & known})
        except (ConnectionError, ssl.SSLEOFError):
            answer = {"connection": "closed"}
        if name in LOGINS or "connection" in answer:
            self.close()
        return answer

    def answer(self, name, version, values):
        """The answer in plain names, as {path: value}."""
        found = {}
        compare.flat("", compare.plain("", self.ask(name, version, values), self.facts()), found)
        return found

    def facts(self):
        """What a request or an answer may name."""
        return compare.Facts(self.address, self.broker, int(self.address.rpartition(":")[2]), "/data", self.topics)

    def accepts(self, name, version, values):
        """Whether the answer has error codes, and all are 0."""
        found = self.answer(name, version, values)
        return {code for path, code in found.items() if path.endswith("error_code")} == {0}


def prepare(admins):
    """Makes what the user must not see. `admins` has the admin at each node of a cluster."""
    def at_one(name, version, values):
        wait_until(f"a node accepts {name}", lambda: any(admin.accepts(name, version, values) for admin in admins))

    made = admins[0].ask("CreateTopics", 7, {"topics": TOPICS, "timeout_ms": 15_000})["topics"]
    assert not any(topic["error_code"] for topic in made), f"{admins[0].address} refused {made}"
    admins[0].topics.update({topic["name"]: topic["topic_id"] for topic in made})
    for key_type in (0, 1):
        at_one("FindCoordinator", 4, {"key_type": key_type, "coordinator_keys": [TAKEN]})
    at_one("Produce", 9, transactions.produce(0, batches.batch([(b"k", b"v")]), "data"))
    at_one("OffsetCommit", 8, groups.commit(TAKEN))
    at_one("InitProducerId", 4, transactions.init(TAKEN))


def grants(name, case, theirs, own):
    """What no row of ALLOWED excuses: a success that Kafka does not answer, and a committed offset."""
    for path, value in own.items():
        succeeded = path.endswith("error_code") and value == 0 and theirs.get(path) != 0 and name != "SaslHandshake"
        if succeeded or path.endswith("committed_offset") and value != -1:
            yield f"{case}: {path} is {value} without the right"


def walk(name, versions, kafka, nodes):
    """One API: every case in every version, at every node."""
    asked, different, allowed = 0, [], set()
    for case, values, since in [case[1:] for case in ALL_CASES if case[0] == name]:
        for version in range(max(versions[0], APIS[name].request.versions[0], since), versions[1] + 1):
            theirs = kafka.answer(name, version, FOR_KAFKA.get((name, case), values))
            for node in nodes:
                asked += 1
                own = node.answer(name, version, values)
                found = [*grants(name, case, theirs, own),
                         *compare.differences(name, case, theirs, own, allowed, ALLOWED)]
                different += [f"node {node.broker} v{version} {text}" for text in found]
    if not asked:
        return Outcome(f"compare denied {name}", "FAIL", "it is served and has no case")
    return compare.judged(f"denied {name}", asked, different, allowed)


def run(files, kafka_address, cluster):
    """Yields an outcome for each API that the nodes list."""
    def sides(user, topics):
        own = [Side(node.bootstrap["node"], node.number, files.tls(), user, files.password(user), topics[1])
               for node in cluster.nodes]
        return Side(kafka_address, 1, None, user, files.password(user), topics[0]), own

    topics = {}, {}
    (kafka_admin, admins), (kafka, nodes) = sides(ADMIN, topics), sides(USER, topics)
    try:
        prepare([kafka_admin])
        prepare(admins)
        secured.create_user(admins[0].connection, USER, files.password(USER))
        wait_until("all nodes know the user", lambda: all(node.connect() for node in nodes))
        names = {api.key: name for name, api in APIS.items()}
        for row in nodes[0].ask("ApiVersions", 0, {})["api_keys"]:
            yield walk(names[row["api_key"]], (row["min_version"], row["max_version"]), kafka, nodes)
    finally:
        for side in (kafka_admin, *admins, kafka, *nodes):
            side.close()
