"""kcat (librdkafka, by its command line): produce with every codec, consume whole and by time; groups.

kcat can neither create nor delete a topic, nor set a partition and a timestamp for each record: the
topic is made and deleted through confluent-kafka-python, one kcat run fills one partition, and the
timestamps checked are those that kcat gave. A member of a group says on its standard error what it was assigned, and
commits now and then: whether it has is asked through confluent-kafka-python.
"""

import os
import re
import subprocess
import tempfile
import time

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

import confluent
import groups
import records
import security

# Fields apart by \x01 (a key or value here never holds it), records by lines.
FORMAT = "%p\x01%o\x01%T\x01%k\x01%s\x01%h\n"
HEADERS = "kind=kcat,empty="


def kcat(arguments, stdin=None):
    """Runs kcat; its standard output."""
    done = subprocess.run(["kcat", *arguments], input=stdin, capture_output=True, timeout=records.DEADLINE_S,
                          check=False)
    if done.returncode != 0:
        raise AssertionError(f"kcat {' '.join(arguments)} ended with {done.returncode}: {done.stderr.decode()[-300:]}")
    return done.stdout.decode()


def consume(bootstrap, topic, start):
    """All records from `start` (kcat's -o) to the ends, as fields."""
    text = kcat(["-b", bootstrap, "-C", "-t", topic, "-o", start, "-e", "-q", "-f", FORMAT])
    rows = [line.split("\x01") for line in text.splitlines()]
    rows = [(int(row[0]), int(row[1]), int(row[2]), *row[3:]) for row in rows]
    return sorted(rows)


def round_trip(bootstrap, codec):
    """One codec, from topic creation to deletion."""
    topic = records.topic_name("kcat", codec)
    admin = AdminClient(confluent.server(bootstrap))
    admin.create_topics([NewTopic(topic, records.PARTITIONS, -1)], operation_timeout=30)[topic].result()
    expected = [r for r in records.records(records.base_ms(), codec) if r.key and r.value]
    started = int(time.time() * 1000)
    for partition in range(records.PARTITIONS):
        lines = b"".join(r.key + b"\x01" + r.value + b"\n" for r in expected if r.partition == partition)
        kcat(["-b", bootstrap, "-P", "-t", topic, "-p", str(partition), "-z", codec, "-K", "\x01", "-H", "kind=kcat",
              "-H", "empty=", "-X", "enable.idempotence=true", "-X", "acks=all"], lines)
    ended = int(time.time() * 1000)

    got = consume(bootstrap, topic, "beginning")
    wanted = []
    for partition in range(records.PARTITIONS):
        own = [r for r in expected if r.partition == partition]
        wanted += [(partition, at, r.key.decode(), r.value.decode(), HEADERS) for at, r in enumerate(own)]
    for want, have in zip(wanted, got):
        records.equal("record", want, (have[0], have[1], *have[3:]))
        if not started <= have[2] <= ended:
            raise AssertionError(f"timestamp {have[2]} is not between {started} and {ended}")
    records.equal("records", len(wanted), len(got))

    middle = got[len(got) // 2][2]
    later = consume(bootstrap, topic, f"s@{middle}")
    records.equal("records from a timestamp on", after(got, middle), later)

    listing = kcat(["-b", bootstrap, "-L", "-t", topic])
    records.equal("partitions listed", records.PARTITIONS, len(re.findall(r"partition \d+, leader", listing)))
    admin.delete_topics([topic], operation_timeout=30)[topic].result()


def after(rows, when):
    """The rows from each partition's first one whose timestamp is `when` or later."""
    kept, reached = [], set()
    for row in rows:
        if row[2] >= when:
            reached.add(row[0])
        if row[0] in reached:
            kept.append(row)
    return kept


def main(bootstrap):
    """All codecs."""
    for codec in records.CODECS:
        round_trip(bootstrap, codec)


def whole_lines(file):
    """What kcat has written so far. It shares the file's position, so a seek would move its next write."""
    text = os.pread(file.fileno(), os.fstat(file.fileno()).st_size, 0).decode()
    return text[:text.rfind("\n") + 1]


class Member:
    """A kcat in a group."""

    def __init__(self, bootstrap, topic):
        self._output, self._log = (tempfile.TemporaryFile("w+") for _ in range(2))
        self._at, self._read = 0, {}
        self._process = subprocess.Popen(
            ["kcat", "-b", bootstrap, "-u", "-f", "%p %o\n", "-X", "partition.assignment.strategy=roundrobin",
             "-X", "auto.offset.reset=earliest", "-X", "heartbeat.interval.ms=500",
             "-G", topic, topic], stdin=subprocess.DEVNULL, stdout=self._output, stderr=self._log)
        self._offsets = Consumer({**confluent.server(bootstrap), "group.id": topic})
        self._topic = topic

    def poll(self):
        """The lines that are whole by now, as (partition, offset)."""
        time.sleep(0.05)
        text = whole_lines(self._output)[self._at:]
        self._at += len(text)
        got = [tuple(map(int, line.split())) for line in text.splitlines()]
        self._read.update({partition: offset + 1 for partition, offset in got})
        return got

    def partitions(self):
        """Its share, by the last line about it."""
        said = re.findall(r"rebalanced.*: (\w+): (.*)", whole_lines(self._log)) or [("revoked", "")]
        return [int(p) for p in re.findall(r"\[(\d+)\]", said[-1][1])] if said[-1][0] == "assigned" else []

    def commit(self):
        """Waits until it has committed what it read."""
        deadline = time.monotonic() + records.DEADLINE_S
        wanted = {partition: self._read[partition] for partition in self.partitions()}
        committed = {}
        while committed != wanted:
            if time.monotonic() > deadline:
                raise AssertionError(f"wanted offsets {wanted}, committed are {committed}")
            time.sleep(0.05)
            asked = [TopicPartition(self._topic, partition) for partition in wanted]
            committed = {found.partition: found.offset for found in self._offsets.committed(asked, timeout=10)}

    def close(self):
        """Leaves the group."""
        self._process.terminate()
        records.equal("exit code", 0, self._process.wait(records.DEADLINE_S))
        self._offsets.close()


def main_groups(bootstrap):
    """With one way to assign partitions, for it commits every 5 seconds."""
    topic, write = confluent.group_topic(bootstrap, "kcat")
    groups.run(lambda: Member(bootstrap, topic), write)


def one_transaction(bootstrap):
    """kcat writes all its input in one transaction. The marker takes the offset behind the records."""
    topic, values = records.topic_name("kcat", "transaction"), ["a", "b", "c"]
    admin = AdminClient(confluent.server(bootstrap))
    admin.create_topics([NewTopic(topic, 1, -1)], operation_timeout=30)[topic].result()
    kcat(["-b", bootstrap, "-P", "-t", topic, "-X", f"transactional.id={topic}"], "\n".join(values).encode())
    read = kcat(["-b", bootstrap, "-C", "-t", topic, "-X", "isolation.level=read_committed", "-c", str(len(values)), "-q"])
    records.equal("committed values", values, read.split())
    records.equal("end of the partition", str(len(values) + 1), kcat(["-b", bootstrap, "-Q", "-t", f"{topic}:0:-1"]).split()[-1])


if __name__ == "__main__":
    found = re.search(r"Version (\S+) .*librdkafka (\S+)", kcat(["-V"]), re.S)
    # A file keeps the password out of kcat's arguments.
    with tempfile.NamedTemporaryFile("w") as settings:
        settings.writelines(f"{key}={value}\n" for key, value in security.librdkafka().items())
        settings.flush()
        os.environ["KCAT_CONFIG"] = settings.name
        records.report("kcat", f"{found[1]}-librdkafka-{found[2]}",
                       {"records": main, "groups": main_groups, "one-transaction": one_transaction})
