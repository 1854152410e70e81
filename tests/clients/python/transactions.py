"""What the transactional producers of every client go through; the programs in other languages do the same.

A producer writes 20 transactions, with an offset of a group in each, and aborts every third. Who reads committed records
must see what was committed and no more. Then a second producer takes the transactional id over, which fences the first.
"""

import time

import records

COUNT = 20
# Values that a transaction writes.
VALUES = 5


def run(client):
    """`client` has producer(), which takes the transactional id over, offset() of the group, read(isolation) to the end of the
    topic, and is_fenced(error). A producer has begin(), write(values), commit_offset(offset) and end(commit)."""
    producer, expected = client.producer(), []
    for number in range(COUNT):
        values, commit = [b"%d-%d" % (number, each) for each in range(VALUES)], number % 3 != 1
        producer.begin()
        producer.write(values)
        producer.commit_offset(number)
        producer.end(commit)
        expected += values if commit else []
    records.equal("committed values", expected, client.read("read_committed"))
    records.equal("number of all values", COUNT * VALUES, len(client.read("read_uncommitted")))
    records.equal("offset of the last committed transaction", 18, client.offset())

    producer.begin()
    producer.write([b"fenced"])
    second = client.producer()
    second.begin()
    second.write([b"last"])
    second.end(True)
    try:
        producer.end(True)
    except Exception as error:  # noqa: BLE001: each client has its own
        if not client.is_fenced(error):
            raise
        # A commit is answered before its marker is written. Until then, readers see the old values.
        seen, deadline = expected, time.monotonic() + records.DEADLINE_S
        while seen == expected and time.monotonic() < deadline:
            seen = client.read("read_committed")
        records.equal("committed values", [*expected, b"last"], seen)
    else:
        raise AssertionError("two producers have one transactional id")
