"""Stored queries give DuckDB's rows: live, as a backfill, and with pauses. Also with long transactions, and while
their schemas evolve.
"""

import dataclasses
import json
import struct
import subprocess
import time

import generate
import market
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from launcher import wait_until
from oracle import difference
from wire import Avro, Protobuf, layout

PATIENCE_SECONDS = 120
IDLE_SECONDS = 2
RECORDS = 300
# The records come in three sessions of this length. The input is idle between them.
SESSION_MS = RECORDS * 200 // 3
# A look-up does not wait for an idle table. So the table's sessions reach as far ahead as a look-up does.
LOOK_AHEAD_MS = 1500
MODES = ["live", "paused", "backfill"]
# One query of each line runs.
KINDS = [
    ["tumbling", "hopping", "cascade", "session", "earliest"],
    ["interval_join", "window_join", "join_then_window", "look_up"],
    ["moving", "top", "over_windows", "united", "unnested", "two_cases", "united_ties"],
]


class Topics:
    """Writes and reads records with librdkafka, in the format that each topic has in the registry."""

    def __init__(self, backend):
        self.user, self.codecs, self.latest = backend.user, {}, {}
        self.producer = self.transactional("feed")
        reading = {"group.id": "judge", "enable.auto.commit": False, "enable.partition.eof": True}
        self.consumer = Consumer({**self.user.librdkafka(), **reading, "fetch.wait.max.ms": 10})

    def transactional(self, name):
        producer = Producer({**self.user.librdkafka(), "transactional.id": name, "log_level": 3})
        producer.init_transactions(PATIENCE_SECONDS)
        return producer

    def register(self, topic, codec):
        body = {"schema": codec.text, "schemaType": codec.kind}
        status, text = self.user.exchange(f"POST /registry/subjects/{topic}-value/versions", body)
        assert status == 200, text
        self.latest[topic] = struct.pack(">bi", 0, json.loads(text)["id"])
        self.codecs[self.latest[topic]] = codec

    def send(self, producer, records):
        """A row has the latest version of its topic's schema, unless `schema` has the front of another."""
        producer.begin_transaction()
        for topic, pairs in records.items():
            for partition, row in pairs:
                front = row.get("schema", self.latest.get(topic))
                if codec := self.codecs.get(front):
                    own = {name: item for name, item in row.items() if name in codec.fields}
                    value = front + codec.indexes + codec.write(own)
                else:
                    value = json.dumps(row)
                producer.produce(topic, value, partition=partition)

    def write(self, records):
        """All topics get their records at once."""
        self.send(self.producer, records)
        self.producer.commit_transaction(PATIENCE_SECONDS)

    def write_slowly(self, records, slow_partition, seconds):
        """The records of one partition come first, in a transaction that outlasts the others' by this time."""
        slow, prompt = (
            {topic: [it for it in pairs if (it[0] == slow_partition) == is_slow] for topic, pairs in records.items()}
            for is_slow in (True, False)
        )
        producer = self.transactional("batch")
        self.send(producer, slow)
        assert producer.flush(PATIENCE_SECONDS) == 0
        self.write(prompt)
        time.sleep(seconds)
        producer.commit_transaction(PATIENCE_SECONDS)

    def read(self, topic, is_updating=False):
        left, rows = set(self.consumer.list_topics(topic, PATIENCE_SECONDS).topics[topic].partitions), {}
        self.consumer.assign([TopicPartition(topic, one, OFFSET_BEGINNING) for one in left])
        while left:
            record = self.consumer.poll(PATIENCE_SECONDS)
            if record.error():
                assert record.error().code() == KafkaError._PARTITION_EOF, record.error()
                left.discard(record.partition())
                continue
            value, codec = record.value(), self.codecs.get(record.value()[:5])
            row = codec.read(value[5 + len(codec.indexes) :]) if codec else json.loads(value)
            rows[record.key() if is_updating else len(rows)] = row
        self.consumer.unassign()
        return list(rows.values())

    def compare(self, name, expected, is_updating=False, within_s=PATIENCE_SECONDS):
        """Waits until the sink of a query has these rows, apart from those of the closing records."""

        def differs():
            rows = [row for row in self.read(name, is_updating) if row.get("sym") != "END"]
            rows = [market.exact(row) for row in rows if row.get("one", row.get("id")) != -1]
            return difference(rows, expected)

        try:
            wait_until(name, lambda: not differs(), within_s, 0.5)
        except RuntimeError:
            aside = self.read(f"_query.{name}.rejected")[:1]
            return [f"{differs()}\n{aside}\n{self.user.run('query', 'describe', name)}"]
        return []


@dataclasses.dataclass
class Job:
    name: str
    sql: str
    rows: list
    # The layout of its sink, unless that is JSON.
    fields: dict | None = None


def prepare(topics, oracle, chance, formats):
    """Creates the sources. Returns their records by session, and the queries."""
    sessions = [{}, {}, {}]
    for topic, codec in zip(["trades", "quotes", "a", "b"], [*formats, None, None], strict=True):
        topics.user.run("topic", "create", topic, f"--partitions={generate.PARTITIONS}")
        pairs, end = (market if codec else generate).records(chance, RECORDS), generate.START + 10**7
        if codec:
            topics.register(topic, codec(market.FIRST_FIELDS))
            for _, row in chance.sample(pairs, RECORDS // 3):
                row |= {"schema": topics.latest[topic], "lot": market.DEFAULTS["lot"] if codec is Avro else None}
            topics.register(topic, codec(market.FIELDS, None, market.DEFAULTS))
            market.load(oracle, topic, pairs)
        else:
            oracle.load(topic, pairs, generate.COLUMNS)
        last = market.record(chance, -1, "END", end * 10**6) if codec else {"id": -1, "ts": end}
        for partition, row in pairs + [(partition, last) for partition in range(generate.PARTITIONS)]:
            ms = row["ns"] // 10**6 if codec else row["ts"]
            if topic == "b":
                ms = max(generate.START, ms - LOOK_AHEAD_MS)
            sessions[min(2, (ms - generate.START) // SESSION_MS)].setdefault(topic, []).append((partition, row))
    queries = [generate.query(chance, chance.choice(kinds), generate.DISORDER) for kinds in KINDS]
    jobs = [Job(query.kind, query.ours, oracle.rows(query.duck)) for query in queries]
    for name, (fields, sql) in market.QUERIES.items():
        rows = [market.exact(row) for row in market.expected(oracle, layout(fields), sql)]
        assert rows, f"{name} has no rows"
        jobs.append(Job(name, sql, rows, layout(fields)))
    return sessions, jobs


def in_each_mode(backend, oracle, chance, arguments):
    topics, user = Topics(backend), backend.user
    formats = [Avro, Protobuf] if arguments.seed % 2 else [Protobuf, Avro]
    sessions, jobs = prepare(topics, oracle, chance, formats)

    def create(mode):
        for job in jobs:
            name = f"{job.name}_{mode}"
            if job.fields:
                topics.register(name, formats[MODES.index(mode) % 2](job.fields))
            sql = f"INSERT INTO {name} {job.sql} WITH (idle_timeout = '{IDLE_SECONDS} seconds')"
            user.call("POST /queries", {"name": name, "sql": sql, "partitions": 2})

    def fall_idle(*modes):
        for line in (f"GET /queries/{job.name}_{mode}" for job in jobs for mode in modes):
            wait_until(line, lambda line=line: user.call(line)["lag"] == 0, PATIENCE_SECONDS, 0.5)
        time.sleep(IDLE_SECONDS + 1)

    def change(verb):
        for job in jobs:
            user.call(f"POST /queries/{job.name}_paused/{verb}")

    create("live")
    create("paused")
    topics.write(sessions[0])
    fall_idle("live", "paused")
    change("pause")
    topics.write_slowly(sessions[1], chance.randrange(generate.PARTITIONS), 3 * IDLE_SECONDS)
    fall_idle("live")
    topics.write(sessions[2])
    change("resume")
    create("backfill")
    failures = []
    for job, mode in ((job, mode) for mode in MODES for job in jobs):
        patience = 5 if failures else PATIENCE_SECONDS
        failures += topics.compare(f"{job.name}_{mode}", job.rows, job.name in market.UPDATING, patience)
    print(f"{len(jobs)} queries in {len(MODES)} ways, {sum(len(job.rows) for job in jobs)} rows")
    return failures


def evolution(backend, *_):
    topics, user, failures = Topics(backend), backend.user, []
    old, new = layout("id:int px:int"), layout("id:int price:int venue:text")
    for codec in [Avro, Protobuf]:
        source, copy, named = (f"{codec.kind}_{name}" for name in ["source", "copy", "named"])
        user.run("topic", "create", source, "--partitions=1")
        for topic in [source, copy]:
            topics.register(topic, codec(old))
        unfit = user.attempt("query", "create", copy, f"--sql=INSERT INTO {copy} SELECT _timestamp AS px FROM {source}")
        assert unfit.returncode == 1 and "epoch_ms" in unfit.stderr, unfit
        for name, listed in [(copy, "*"), (named, "px")]:
            user.run("query", "create", name, f"--sql=INSERT INTO {name} SELECT {listed} FROM {source}")
        rows = [{"id": 1, "px": 5}, {"id": 2, "price": 6, "venue": "X"}]
        topics.write({source: [(0, rows[0])]})
        failures += topics.compare(copy, rows[:1])
        for topic in [source, copy]:
            topics.register(topic, codec(new, {"price": ["px"]}))
        topics.write({source: [(0, rows[1])]})
        failures += topics.compare(copy, rows) + topics.compare(named, [{"px": 5}, {"px": 6}])
        assert backend.rows(f"SELECT sum(price) AS total FROM {source}") == [{"total": 11}]
    # Only the source gets this field.
    topics.register(source, codec(new | {"more": "int"}))
    topics.write({source: [(0, {"more": 1})] * 50})
    for line, words in [("/metrics", 'query_tasks{state="failing"} 1'), (f"/api/v1/queries/{copy}", "nearly all")]:
        wait_until(words, lambda line=line, words=words: words in user.exchange(f"GET {line}")[1], PATIENCE_SECONDS)
    return failures


def backlog(backend, *_):
    """A look-up in ten keys stays within a small state, whichever side has the history, also on two workers."""
    topics, user, count = Topics(backend), backend.user, 30_000
    for topic in ["few", "many"]:
        user.run("topic", "create", topic, "--partitions=2")
    rows = [(n % 2, {"k": n % 10, "ts": generate.START + n * 100}) for n in range(count)]
    topics.write({"few": [(0, row) for _, row in rows[:10]], "many": rows})
    for name, left, right in [("named", "many", "few"), ("quoted", "few", "many")]:
        sql = f"""INSERT INTO {name} SELECT count(*) AS n, sum(x.ts - y.ts) AS age FROM {left} x
            ASOF JOIN {right} y ON x.k = y.k AND x.ts >= y.ts WITH (idle_timeout = '5 seconds')"""
        user.run("query", "create", name, "--external", "--partitions=1", "--state-limit=2MiB", f"--sql={sql}")
    workers = [user.spawn("query", "worker", "--threads=1") for _ in range(2)]
    try:
        failures = topics.compare("named", [{"n": count, "age": sum(n // 10 * 1000 for n in range(count))}], True)
        wait_until("the quotes are read", lambda: user.call("GET /queries/quoted")["lag"] == 0, PATIENCE_SECONDS, 0.5)
        topics.write({"few": rows[-1:]})
        return failures + topics.compare("quoted", [{"n": 11, "age": 0}], True)
    finally:
        for worker in workers:
            worker.kill()


def burst(backend, *_):
    """An order ends a quiet time while the look-up is behind with more quotes than its state can hold."""
    topics, user, count = Topics(backend), backend.user, 15_000
    for topic in ["orders", "quotes"]:
        user.run("topic", "create", topic, "--partitions=1")
    sql = "SELECT o.ts - q.ts AS age FROM orders o ASOF JOIN quotes q ON o.ts >= q.ts WITH (idle_timeout = '1 second')"
    topics.write({topic: [(0, {"ts": generate.START})] for topic in ["orders", "quotes"]})
    user.run("query", "create", "priced", "--state-limit=2MiB", f"--sql=INSERT INTO priced {sql}")
    failures = topics.compare("priced", [{"age": 0}])
    # As the open transaction of a dead worker does, this one keeps the look-up from reading on.
    [shuffle] = [name for name in topics.consumer.list_topics(timeout=PATIENCE_SECONDS).topics if "shuffle" in name]
    blocker = topics.transactional("blocker")
    blocker.begin_transaction()
    blocker.produce(shuffle, b"")
    assert blocker.flush(PATIENCE_SECONDS) == 0
    topics.write({"quotes": [(0, {"ts": generate.START + n * 100}) for n in range(count)]})

    def has_stopped():
        query = user.call("GET /queries/priced")
        return query["read"] > 2 and query["read_per_second"] == 0

    wait_until("the source of quotes rests", has_stopped, PATIENCE_SECONDS, 0.5)
    topics.write({"orders": [(0, {"ts": generate.START + count * 100})]})
    blocker.abort_transaction(PATIENCE_SECONDS)
    return failures + topics.compare("priced", [{"age": 0}, {"age": 100}])


def held(backend, *_):
    """A long transaction holds time back: in a query, in the reader of another query's sink, and on a live tail."""
    topics, user = Topics(backend), backend.user
    user.run("topic", "create", "sales", "--partitions=2")
    counts = """SELECT count(*) AS n FROM TUMBLE({}, ts, INTERVAL 1 SECOND) GROUP BY window_start
        WITH (lateness = 0, idle_timeout = '1 second')"""
    topics.write({"sales": [(partition, {"ts": generate.START}) for partition in range(2)]})
    queries = {"copy": "SELECT * FROM sales", "direct": counts.format("sales"), "chained": counts.format("copy")}
    for name, sql in queries.items():
        user.run("query", "create", name, f"--sql=INSERT INTO {name} {sql}")
        wait_until(name, lambda name=name: user.call(f"GET /queries/{name}")["read"] == 2, PATIENCE_SECONDS)
    words = ["sql", "-f", "--from=start", "--format=json", counts.format("sales") + " LIMIT 5"]
    with user.spawn(*words, stdout=subprocess.PIPE) as tail:
        try:
            sales = [(one, {"ts": generate.START + second * 1000}) for second in range(1, 6) for one in range(2)]
            topics.write_slowly({"sales": sales}, 1, 6)
            rows = [json.loads(line) for line in tail.communicate(timeout=PATIENCE_SECONDS)[0].splitlines()]
        finally:
            tail.kill()
    wanted = [{"n": 2}] * 5
    failures = [f"the tail: {wrong}"] if (wrong := difference(rows, wanted)) else []
    return failures + topics.compare("direct", wanted, within_s=30) + topics.compare("chained", wanted, within_s=30)


def units(backend, *_):
    """The unit of an Avro time is never guessed: in the key of a join, and in a duration."""
    topics, user = Topics(backend), backend.user
    for topic in ["typed", "plain"]:
        user.run("topic", "create", topic, "--partitions=1")
    topics.register("typed", Avro(layout("sent:us got:us")))
    topics.write({"typed": [(0, {"sent": 1_000, "got": 2_000_001_000})], "plain": [(0, {"n": 1})]})
    sql = "SELECT p.n FROM typed t ASOF JOIN plain p ON t.got >= p.n AND p.n = t.sent"
    for command in [["sql", sql], ["query", "create", "joined", f"--sql=INSERT INTO joined {sql}"]]:
        refused = user.attempt(*command)
        assert refused.returncode == 1 and "BIGINT" in refused.stderr, refused
    assert backend.rows(f"{sql}::BIGINT") == [{"n": 1}]
    sql = "SELECT epoch(avg(got - sent)) AS s, max(got - sent) AS us, epoch_ms(max(got) - min(sent)) AS ms FROM typed"
    assert backend.rows(sql) == [{"s": 2, "us": 2_000_000, "ms": 2_000}]
    return []
