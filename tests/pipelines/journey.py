"""One journey: `journey.py BINARY LEG...`. Each leg begins on the cluster on which the last one ended."""

import collections
import contextlib
import faulthandler
import json
import pathlib
import shutil
import sys
import tempfile
import time
import traceback

import failover
import move
import queries
import restore
from applications import LOGINS, Applications
from launcher import ROOT, Bed
from origin import Origin
from postgres import Postgres
from shop import Shop
from suite import conclude

LEGS = {"move": move.check, "restore": restore.check, "failover": failover.check, "sql": queries.check}
LOGS = ROOT / "target" / "pipelines"
SECONDS_MAX = 2_400
SETTINGS = {"topics.retention_check_interval_ms": 1_000, "groups.initial_rebalance_delay_ms": 0}


class Journey:
    def __init__(self, binary, exits):
        self.binary, self._exits, self._began = binary, exits, time.monotonic()
        self.counts = dict.fromkeys(["passed", "failed", "skipped"], 0)
        self.home = pathlib.Path(exits.enter_context(tempfile.TemporaryDirectory()))
        self.shop = Shop(self.home, exits.enter_context(Postgres().running(LOGS / "postgres.log")))
        self.apps = Applications(self.shop, self.home, LOGS)
        self.leg, self._password, self._repeatable = "start", None, collections.defaultdict(set)

    def begin(self, is_on_kafka):
        if is_on_kafka:
            self.apps.deploy(self._exits.enter_context(Origin(self.binary, LOGS, LOGINS)), purge_ms=1_000)
        else:
            self.apps.deploy(self.new_bed(LOGINS))
        with self.shop.working():
            self.apps.await_progress()
        self.compare()

    def new_bed(self, logins):
        bed = Bed(self.binary, LOGS, self.leg, SETTINGS, is_empty=True)
        # Restored users keep their passwords, and a bed gives all its users the admin's.
        self._password = bed.files.admin_password = self._password or bed.files.admin_password
        (bed.files.home / "admin.password").write_text(self._password)
        self._exits.enter_context(bed)
        for login in logins:
            bed.add_user(login)
        return bed

    def report(self, bed, *words):
        """Runs a command, and keeps its report with the logs."""
        text = bed.operator.run(*words, "--format=json")
        with (LOGS / "reports.log").open("a") as log:
            print(*words, text, file=log)
        return json.loads(text)

    def check(self, claim, fault):
        """Counts a check, which has passed if `fault` is empty. The journey goes on either way."""
        self.counts["failed" if fault else "passed"] += 1
        print(f"{time.monotonic() - self._began:4.0f} s  {self.leg}: {claim}: {f'FAILED: {fault}' if fault else 'ok'}")

    def allow_repeats(self, outputs, after, until):
        for output in outputs:
            self._repeatable[output.name].update(range(after + 1, until + 1))

    def compare(self):
        """Each output has each step of the load, and only once unless `allow_repeats` covers it."""
        self.apps.settle()
        wanted = set(range(1, self.shop.steps + 1))
        for output in (*self.apps.sources, *self.apps.readers):
            found = collections.Counter(output.numbers(self.apps.site.operator))
            repeated = {number for number, count in found.items() if count > 1}
            faults = {"lost": wanted - set(found), "invented": set(found) - wanted,
                      "repeated": repeated - self._repeatable[output.name]}
            self.check(f"{output.name} has all {len(wanted)} steps, {len(repeated)} of them again", "; ".join(
                f"{len(some)} {how}, from {min(some)} to {max(some)}" for how, some in faults.items() if some))


def main(binary, *legs):
    faulthandler.dump_traceback_later(SECONDS_MAX, exit=True)
    shutil.rmtree(LOGS, ignore_errors=True)
    LOGS.mkdir(parents=True)
    with contextlib.ExitStack() as exits:
        journey, left = Journey(binary, exits), list(legs)
        try:
            journey.begin("move" in legs)
            while left:
                journey.leg = left.pop(0)
                LEGS[journey.leg](journey)
                assert journey.apps.site.alive(), journey.apps.site.last_words()
        except Exception:
            journey.check("the leg reaches its end", traceback.format_exc())
        finally:
            journey.apps.kill()
        for leg in left:
            journey.counts["skipped"] += 1
            print(f"{leg}: SKIPPED, because an earlier leg did not end")
    print(f"the logs are in {LOGS}")
    return conclude("pipelines", journey.counts)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
