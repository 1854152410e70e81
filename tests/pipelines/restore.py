"""A backup under load, the loss of the cluster, and a restore."""

import json
import shutil
import signal
import subprocess

from applications import rewind_source
from connect import POSITIONS
from launcher import COMMAND_S, wait_until
from outputs import position_of, records_of, torn_steps

# The warning of a backup that has found no instant between commits, as on a busy machine.
BUSY = "transactions kept committing"
BACKUPS_MAX = 3


def check(journey):
    """Nothing may be lost. Without a warning, only the sink may repeat records: its file is in no backup."""
    apps, folder, bed = journey.apps, journey.home / "backups", journey.new_bed([])
    with journey.shop.working():
        compact_positions(apps)
    apps.settle()
    savepoint = apps.save()
    with journey.shop.working():
        apps.await_progress()
        begun = {source: position_of(apps.site.operator, source) for source in apps.sources}
        # A backup without that warning promises more, so it is the better one to check.
        for _ in range(BACKUPS_MAX):
            if BUSY not in back_up_slowly(apps, folder):
                break
        journey.report(apps.site, "backup", "verify", "--from", folder)
        # Now the slot, the sink's file and the local state get ahead of the backup.
        apps.await_progress()
        last = apps.lose_cluster()
        warnings = journey.report(bed, "backup", "restore", "--from", folder)["warnings"]
        is_busy = any(BUSY in warning for warning in warnings)
        repeating = {apps.copy, apps.statements} if is_busy else {apps.copy}
        for source in apps.sources:
            position, torn = position_of(bed.operator, source), torn_steps(bed.operator, source)
            journey.check(f"the position of {source.name} is not older than the backup",
                          position < begun[source] and f"{position} is below {begun[source]}")
            journey.check(f"it fits its records{', or the restore has warned' if is_busy else ''}",
                          torn and not is_busy and f"{len(torn)} steps are torn; the restore warns of {warnings}")
            if torn:
                rewind_source(bed.operator, source, savepoint)
                repeating.add(source)
        journey.allow_repeats(repeating, savepoint.steps, last)
        apps.start(bed)
        apps.await_progress()
    journey.compare()


def compact_positions(apps):
    """Leaves gaps in the topic of the positions, as each worker has after some time."""
    user = apps.site.operator

    def held():
        return {(one.partition(), one.offset()) for one in records_of(user, POSITIONS)}

    old = held()
    user.run("topic", "alter", POSITIONS, "--set=max.compaction.lag.ms=1000")
    apps.wait("the positions are compacted", lambda: not old & held())
    user.run("topic", "alter", POSITIONS, "--unset=max.compaction.lag.ms", "--set=min.compaction.lag.ms=1d")


def back_up_slowly(apps, folder):
    """Holds a backup at its first file while the applications go on, as a large topic would. Returns its warnings."""
    shutil.rmtree(folder, ignore_errors=True)
    words = ["backup", "create", "--to", folder, "--parallel=1", "--format=json"]
    with apps.site.operator.spawn(*words, stdout=subprocess.PIPE) as backup:
        try:
            wait_until("the backup copies", lambda: backup.poll() is not None or any(folder.glob("chunks/*/*")),
                       COMMAND_S, 0.002)
            backup.send_signal(signal.SIGSTOP)
            apps.await_progress()
            backup.send_signal(signal.SIGCONT)
            output, _ = backup.communicate(timeout=COMMAND_S)
        finally:
            backup.kill()
    assert backup.returncode == 0, "the backup has failed"
    return " ".join(json.loads(output)["warnings"])
