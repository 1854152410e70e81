"""What the clients were told, and the checkers that compare it with the partitions at the end.

A record's value is a number. It grows within each partition. In TRANSACTED it is the number of the transaction, which
writes one record to each partition. A partition is named by (topic, index).
"""

import collections
import dataclasses

PLAIN, TRANSACTED = TOPICS = ("plain", "transacted")
Record = collections.namedtuple("Record", "partition offset number")
NO_OFFSET = -1


@dataclasses.dataclass
class History:
    """The clients only add to it."""

    # The records of the idempotent producer and of committed transactions.
    acknowledged: set = dataclasses.field(default_factory=set)
    # The numbers of transactions.
    committed: set = dataclasses.field(default_factory=set)
    aborted: set = dataclasses.field(default_factory=set)
    # The records that members of the group have read.
    read: set = dataclasses.field(default_factory=set)

    def all_read(self):
        """Whether the group has read each acknowledged record whose offset is known."""
        return all(one.offset == NO_OFFSET for one in self.acknowledged - self.read)

    def summary(self):
        """How much was checked."""
        return f"{len(self.acknowledged)} records, {len(self.committed)} commits, {len(self.aborted)} aborts"


def breaches(history, log):
    """An example of each kind of breach. `log` is all records, as a `read_committed` consumer gets them at the end.

    The producers retry until they know each outcome, so the log must hold exactly what was acknowledged.
    """
    kept = set(log)
    counts = collections.Counter((one.partition, one.number) for one in log)
    ordered = sorted(log, key=lambda one: one.partition)
    # If a batch times out and the next one succeeds, librdkafka acknowledges both, the first without an offset.
    places = {one._replace(offset=NO_OFFSET): one for one in log}
    acknowledged = {places.get(one, one) for one in history.acknowledged}
    found = {
        "lost": acknowledged - kept,
        "never acknowledged": kept - acknowledged,
        "doubled": [one for one in log if counts[one.partition, one.number] > 1],
        "reordered": [after for before, after in zip(ordered, ordered[1:])
                      if before.partition == after.partition and before.number > after.number],
        "aborted read": [one for one in kept | history.read
                         if one.partition[0] == TRANSACTED and one.number in history.aborted],
        "read, then gone": history.read - kept,
        "not read by the group": kept - history.read,
    }
    return {kind: f"{len(records)}, first {min(records)}" for kind, records in found.items() if records}


def prove_checkers():
    """Each checker must find a breach that is planted in a small log."""
    one, two, three = (Record((TRANSACTED, 0), number, number) for number in (1, 2, 3))
    history = History(acknowledged={one, two}, committed={1, 2}, aborted={3}, read={one, two})
    assert not breaches(history, [one, two])
    for log, kinds in (([one], {"lost", "read, then gone"}), ([one, two, two], {"doubled"}), ([two, one], {"reordered"}),
                       ([one, two, three], {"aborted read", "never acknowledged", "not read by the group"})):
        assert set(breaches(history, log)) == kinds, kinds
