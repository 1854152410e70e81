"""What a group of every client goes through; the programs in other languages do the same.

A topic has 6 partitions. In each round all members settle, 50 records are written to each partition, and the members
must read each record once and commit it. Two members begin, one leaves, a third joins, all leave, and one comes back.
With CLIENT_BRIEF set, one member reads, leaves and comes back.
"""

import itertools
import os
import time

import records

PARTITIONS = 6
# Records that a round writes to each partition.
ROUND = 50
BRIEF = "CLIENT_BRIEF" in os.environ


class Group:
    """The members and what they have read. `join` makes a member with poll() -> [(partition, offset)], partitions(),
    commit() and close(); `write(partitions, count)` produces; `each` calls a function with every member, as map does."""

    def __init__(self, join, write, each=map):
        self._join, self._write, self._each = join, write, each
        self.members, self._rounds, self._started = [], 0, itertools.count()

    def join(self, *arguments):
        """One more member."""
        self.members.append(self._join(*arguments))

    def leave(self, index=0):
        """A member closes its consumer."""
        self.members.pop(index).close()

    def settle(self):
        """Waits until every member has partitions and each partition has one member."""
        self._poll(lambda got: self._shared(), "no assignment", 0)

    def _shared(self):
        shares = [set(member.partitions()) for member in self.members]
        return all(shares) and sorted(itertools.chain(*shares)) == list(range(PARTITIONS))

    def _poll(self, done, what, wanted):
        got, deadline = [], time.monotonic() + records.DEADLINE_S
        while not done(got):
            if time.monotonic() > deadline:
                shares = [sorted(member.partitions()) for member in self.members]
                raise AssertionError(f"round {self._rounds}: {what}: members have {shares}, {len(got)} records")
            got += itertools.chain(*self._each(lambda member: member.poll(), self.members))
        records.equal(f"records of round {self._rounds}", wanted, len(got))
        return got

    def round(self):
        """Each record is read once, from where the group had committed."""
        self.settle()
        self._write(PARTITIONS, ROUND)
        begin = self._rounds * ROUND
        wanted = [(p, at) for p in range(PARTITIONS) for at in range(begin, begin + ROUND)]
        got = self._poll(lambda got: len(got) >= len(wanted), "too few records", len(wanted))
        records.equal("records read", wanted, sorted(got))
        for member in self.members:
            member.commit()
        self._rounds += 1


def run(join, write, each=map):
    """The whole story with one way to assign partitions."""
    group = Group(join, write, each)
    group.join()
    if BRIEF:
        group.round()
    else:
        group.join()
        group.round()
        group.leave()
        group.round()
        group.join()
        group.round()
        group.leave()
    group.leave()
    group.join()
    group.round()
    group.leave()
