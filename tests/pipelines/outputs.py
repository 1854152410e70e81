"""The four outputs. Each has `numbers(user)`: the steps of the load that it holds, with their repeats."""

import json

from connect import JSON, POSITIONS
from shop import LINE_BYTES
from state import patiently, read

PAYMENTS, ORDERS, STATEMENTS = "shop.payments", "shop.public.orders", "statements"
REPARTITION, CHANGELOG = "ledger-accounts-repartition", "ledger-lists-changelog"
# Each of these topics has this many, and so has the topic of Connect's positions.
PARTITIONS = 2


def partitions_of(*topics):
    return [(topic, index) for topic in topics for index in range(PARTITIONS)]


def records_of(user, *topics):
    return patiently(lambda: read(user, partitions_of(*topics)))


def position_of(user, source):
    """The last step that a source has written, by its position."""
    own = [one for one in records_of(user, POSITIONS) if json.loads(one.key())[0] == source.name]
    return source.number_at(json.loads(own[-1].value()))


def torn_steps(user, source):
    """The steps on which the position of a source and its topic disagree."""
    return set(range(1, position_of(user, source) + 1)) ^ set(source.numbers(user))


class FileSource:
    name, topic, transactional_prefix = "file-source", PAYMENTS, "connect-file-source-"

    def __init__(self, shop):
        self.settings = {"connector.class": "FileStreamSource", "file": str(shop.file), "topic": self.topic,
                         "exactly.once.support": "required",
                         # Small batches spread the lines of a transaction over the partitions.
                         "producer.override.batch.size": 128}

    def numbers(self, user):
        return [int(one.value()) for one in records_of(user, self.topic)]

    def number_at(self, position):
        return position["position"] // LINE_BYTES


class Debezium:
    name, topic, transactional_prefix = "debezium", ORDERS, "connect-debezium-"

    def __init__(self, home, database):
        self._database, secret = database, home / "database.properties"
        secret.write_text(f"password={database.password}\n")
        self.settings = {
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput",
            "database.hostname": "127.0.0.1", "database.port": database.port, "database.dbname": "postgres",
            "database.user": "postgres", "database.password": f"${{file:{secret}:password}}",
            "topic.prefix": "shop", "table.include.list": "public.orders", "exactly.once.support": "required",
            "offset.mismatch.strategy": "trust_offset", "key.converter": JSON, "value.converter": JSON,
        }

    def numbers(self, user):
        events = [json.loads(one.value())["payload"] for one in records_of(user, self.topic) if one.value()]
        history = {row["tx"]: row for row in self._database.rows("SELECT * FROM history")}
        numbers = []
        for event in events:
            change, row = history[event["source"]["txId"]], event["after"] or event["before"]
            assert (event["op"], row["id"], row["card"]) == (change["op"], change["id"], change["card"]), event
            numbers.append(change["number"])
        return numbers

    def number_at(self, position):
        return int(self._database.run(f"SELECT max(number) FROM history WHERE tx <= {position['txId']}"))


class FileSink:
    name, group, inputs = "file-sink", "connect-file-sink", [PAYMENTS]

    def __init__(self, home):
        self._file = home / "copy"
        self._file.touch()
        self.settings = {"connector.class": "FileStreamSink", "file": str(self._file), "topics": PAYMENTS}

    def numbers(self, _user):
        return [int(line) for line in self._file.read_text().split()]


class Statements:
    name, group, inputs, transactional_prefix = "streams", "ledger", [PAYMENTS, REPARTITION], "ledger-"

    def numbers(self, user, topic=STATEMENTS):
        newest = {one.key(): one.value() for one in records_of(user, topic)}
        return [int(number) for statement in newest.values() for number in statement.split()]
