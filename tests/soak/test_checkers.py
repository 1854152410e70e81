"""Each checker takes a sound history, and refuses each kind of wrong one."""

import threading
import time
import unittest

import checkers
from checkers import Violation
from load import STALL_S, Load, Supervisor
from records import REMOVAL_S, Stream, key_of, latest_before, successor


class Checkers(unittest.TestCase):
    def refuses_only_the_last(self, see, history):
        for one in history[:-1]:
            see(*one)
        self.assertRaises(Violation, see, *history[-1])

    def test_a_changed_or_uncommitted_record(self):
        stream = Stream("t", 1, 60, sent=2)

        def record(number):
            return key_of(number), stream.value(0, number), stream.timestamp_ms(number)

        key, value, timestamp = record(1)
        for wrong in [(1, 1, record(1)), (0, 2, record(2)), (0, -1, record(-1)), (0, 1, (b"x", value, timestamp)),
                      (0, 1, (key, value[1:], timestamp)), (0, 1, (key, value, timestamp + 1))]:
            self.refuses_only_the_last(checkers.check_record, [(stream, 0, 1, record(1)), (stream, *wrong)])

    def test_a_lost_or_doubled_record(self):
        for wrong in [(0, 0), (0, 1), (0, 3), (2, 1)]:
            self.refuses_only_the_last(checkers.Order().see, [(0, 0), (1, 0), (0, 1), wrong])

    def test_a_view_that_leaks_loses_or_repeats(self):
        # Records 0 and 3 may have expired before the reader began, but not while it reads.
        for wrong in [(0, 4), (0, 0), (0, 3), (0, 9), (1, 6), (2, 9)]:
            order = checkers.ViewOrder(lambda number: number % 3 == 0, lambda number: number <= 3)
            self.refuses_only_the_last(order.see, [(0, 3), (1, 0), wrong])
            self.assertEqual(order.next, [6, 3, 0])

    def test_the_latest_record_of_a_key_follows_from_its_first(self):
        for end in (0, 1, 16, 17, 33, 500):
            newest = {key_of(number): number for number in range(end)}
            for first in (0, 5, 16, 53, 112):
                self.assertEqual(latest_before(first, end), newest.get(key_of(first)), (first, end))

    def test_a_latest_record_that_is_stale_early_absent_foreign_or_doubled(self):
        def see(*found):
            checkers.check_latest([0, 16, 112], 70, found, lambda number: number < 20)

        for wrong in [(32, 16), (96, 16), (16,), (64, 16, 65), (64, 16, 112), (64, 64, 16)]:
            self.refuses_only_the_last(see, [(64, 16), (64,), wrong])

    def test_retention_that_is_early_or_late(self):
        stream = Stream("t", 1, 60, began=0, sent=100)
        self.refuses_only_the_last(checkers.Order(lambda number: stream.may_lack(number, 100)).see, [(0, 40), (1, 41)])
        self.assertEqual([stream.is_overdue(number, 100 + REMOVAL_S) for number in (38, 39)], [True, False])

    def test_compaction_may_remove_all_but_the_newest_of_a_key(self):
        stream = Stream("t", 1, 60, is_compacted=True, began=0, sent=1_000)
        newest = {key_of(number): number for number in range(1_000)}
        self.assertEqual({n for n in range(1_000) if not stream.may_lack(n, 2_000)}, set(newest.values()))
        self.assertFalse(stream.may_lack(0, 60))
        self.assertEqual([stream.is_overdue(0, successor(0) + REMOVAL_S + s) for s in (60, 62)], [False, True])

    def test_a_group_that_skips_or_forgets_a_commit(self):
        for history in [[("b", 0, 1)], [("b", 0, 5)], [("b", 0, 2), ("b", 0, 4)], [("b", 0, 4), ("a", 0, 3)]]:
            group = checkers.GroupProgress()
            group.assign("a", 0)
            for number in range(4):
                group.see("a", 0, number)
            group.committed[0] = 2
            group.assign("b", 0)
            self.refuses_only_the_last(group.see, history)

    def test_a_job_that_never_comes(self):
        seen = checkers.Coverage()
        for number in (1, 0, 1, 3):
            seen.see(0, number)
        self.assertEqual(seen.next, [2, 0, 0])
        self.refuses_only_the_last(seen.see, [(0, 4 + more) for more in range(checkers.AHEAD_MAX)])

    def test_a_job_that_is_done_twice(self):
        for again in (0, 1, 4):
            history = [(0, 1), (0, 0), (1, 0), (0, 4), (0, again)]
            self.refuses_only_the_last(checkers.Acknowledgements(4).confirm, history)

    def test_a_wrong_or_repeated_total(self):
        for wrong in [(5, 6, 3), (4, 7, 3), (3, 3, 2)]:
            rows = [[{"p": 0, "records": n, "total": total, "newest": last}] for n, total, last in [(3, 3, 2), wrong]]
            self.refuses_only_the_last(checkers.Totals().see, rows)

    def test_growth_and_runs_that_cannot_tell(self):
        for result, value, seconds, every_s in [
            ("passed", lambda at: min(at, 300), 3_600, 5), ("passed", lambda at: 100 + at % 90, 3_600, 5),
            ("failed", lambda at: 100 + at / 15, 3_600, 5), ("skipped", lambda _: 1, 800, 5),
            ("skipped", lambda _: 1, 3_600, 600),
        ]:
            for unit in checkers.GROWTH_MAX:
                samples = [(at, value(at)) for at in range(0, seconds, every_s)]
                self.assertEqual(checkers.judge_level(unit, samples, seconds)[0], result, unit)

    def test_only_a_failed_disk_excuses_damage(self):
        damage, panic = 'streambus_damage_found_total{core="7"} 2', "streambus_service_panics_total 1"
        metrics = f'streambus_damage_found_total{{core="6"}} 0\n{damage}\n{panic}\n'
        self.assertEqual(checkers.alarms(metrics, has_failed_disk=False), [damage, panic])
        self.assertEqual(checkers.alarms(metrics, has_failed_disk=True), [panic])

    def supervised(self, step):
        supervisor, load = Supervisor(), Load("idle")
        load.step, load.progress = step, lambda: 0
        supervisor.start(load)
        return supervisor

    def test_a_load_that_stalls(self):
        supervisor = self.supervised(lambda: time.sleep(60))
        self.refuses_only_the_last(supervisor.check, [[time.monotonic()], [time.monotonic() + STALL_S + 1]])

    def test_a_stall_tells_where_the_load_waits(self):
        waits = threading.Event()

        def hangs_here():
            waits.set()
            time.sleep(60)

        supervisor = self.supervised(hangs_here)
        waits.wait()
        self.assertRaisesRegex(Violation, "in hangs_here", supervisor.check, time.monotonic() + STALL_S + 1)

    def test_a_load_that_fails(self):
        self.assertRaisesRegex(Violation, "ZeroDivision", self.supervised(lambda: 1 / 0).sleep, 60)

    def test_a_call_that_fails_without_a_fault(self):
        def call():
            raise RuntimeError("503")

        self.assertRaisesRegex(Violation, "without a fault: 503", Supervisor().patiently, call)
