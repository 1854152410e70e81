"""Compares dead letters (KIP-1191): which targets a group may name, and what arrives there."""

import json
import subprocess

from lib import batches
from lib.compare_shares import REJECT, RELEASE, acknowledge, beat, configure, fetch, reset

PREFIX = "errors.deadletterqueue."
TOPIC, GROUP = 2, 32
SOURCE = "with-letters"
SECONDS_MAX = 120


def setting(kind, resource, name, value):
    """Fields of IncrementalAlterConfigs."""
    return {"resources": [{"resource_type": kind, "resource_name": resource,
                           "configs": [{"name": PREFIX + name, "value": value}]}]}


def kcat(side, *words, given=None):
    command = ["kcat", "-q", "-b", side.address, *words]
    return subprocess.run(command, input=given, text=True, check=True, capture_output=True, timeout=SECONDS_MAX).stdout


def letters(side, copies):
    """Rejects one record, and releases another up to its limit. Returns the fields of both letters."""
    group, target = f"copies-{copies}", f"dlq.copies-{copies}"
    side.create(target)
    for fields in (setting(TOPIC, target, "group.enable", "true"), configure(group, 2),
                   setting(GROUP, group, "topic.name", target), setting(GROUP, group, "copy.record.enable", copies)):
        answer = side.ask("IncrementalAlterConfigs", 1, fields)["responses"][0]
        assert not answer["error_code"], answer
    # Kafka applies changes in order, so it knows the settings once it serves this topic.
    side.create(f"after-{group}")
    with side.one_connection():
        side.answer("AlterShareGroupOffsets", 0, reset(group, SOURCE))
        side.answer("ShareGroupHeartbeat", 1, beat(group, 0, [SOURCE]))
        for epoch, done in ((0, (0, 1, REJECT, RELEASE)), (2, (1, 1, RELEASE))):
            side.answer("ShareFetch", 2, fetch(group, epoch, topic=SOURCE, max_wait_ms=20_000))
            side.answer("ShareAcknowledge", 2, acknowledge(group, epoch + 1, done, topic=SOURCE))
        lines = kcat(side, "-C", "-t", target, "-o", "beginning", "-c", "2", "-J").splitlines()
    found = {}
    for letter in map(json.loads, lines):
        headers = dict(zip(letter["headers"][::2], letter["headers"][1::2], strict=True))
        fields = {**headers, "key": letter["key"], "value": letter["payload"],
                  "has the time of its record": letter["ts"] - batches.TIMESTAMP in (0, 1)}
        found.update({f"[{headers['__dlq.errors.offset']}].{name}": value for name, value in fields.items()})
    return found


def answers(side):
    """Each case with its fields."""
    for topic in (SOURCE, "dlq.closed"):
        side.create(topic)
    records = batches.batch([(b"k0", b"v0"), (b"k1", b"v1")], headers=[(b"trace", b"t")])
    side.ask("Produce", 9, {"acks": -1, "timeout_ms": 10_000, "topic_data": [
        {"name": SOURCE, "partition_data": [{"index": 0, "records": records}]}]})
    for target in ("", "dlq.closed", "dlq.missing", SOURCE, "__consumer_offsets"):
        yield f"target {target}", side.answer("IncrementalAlterConfigs", 1, setting(GROUP, "g", "topic.name", target))
    for copies in ("false", "true"):
        yield f"copies {copies}", letters(side, copies)


def run(kafka, ours, differences):
    """The number of answers, their differences, and the rows that have allowed others."""
    pairs, allowed = list(zip(answers(kafka), answers(ours), strict=True)), set()
    found = [text for (case, theirs), (_, own) in pairs for text in differences("letters", case, theirs, own, allowed)]
    return len(pairs), found, allowed
