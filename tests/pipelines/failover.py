"""A failover under load, while two topics lag. That tears transactions of Debezium and of Streams."""

import collections

from applications import LOGINS, offsets_by_partition, rewind_source, rewind_streams
from outputs import CHANGELOG, ORDERS, partitions_of, position_of, torn_steps

LAGGING = [ORDERS, CHANGELOG]
LINK_ACLS = ["--operation=read,describe-configs --topic=* --topic=_schemas",
             "--operation=describe --cluster --group=* --transactional-id=*"]


def check(journey):
    """The reports must name all that is torn. After the manual's repair, nothing may be lost."""
    apps, east, west = journey.apps, journey.apps.site, journey.new_bed(LOGINS)
    savepoint = apps.save()
    stand_by(journey, east, west)
    with journey.shop.working():
        apps.await_progress()
        journey.report(west, "mirror", "verify", "dr")
        lag_unevenly(journey, east, west)
        transactions = journey.report(east, "transaction", "list")
        last = apps.lose_cluster()
        reports = {"dry run": journey.report(west, "mirror", "failover", "dr", "--dry-run"),
                   "failover": journey.report(west, "mirror", "failover", "dr")}
        torn = [source for source in apps.sources if torn_steps(west.operator, source)]
        output, state = apps.statements.numbers(west.operator), apps.statements.numbers(west.operator, CHANGELOG)
        assert apps.orders in torn and set(output) - set(state), "the lag has torn nothing"
        for what, report in reports.items():
            journey.check(f"the {what} names the torn producers", [
                one.name for one in (*torn, apps.statements) if not names_producer(report, transactions, one)])
            lagging = {f"{topic}-{index}" for topic, index in partitions_of(*LAGGING)}
            journey.check(f"the {what} names the partitions that lack their records",
                          lagging - set(report.get("partitions_at_risk", ())))
            journey.check(f"the {what} names the group of streams",
                          {apps.statements.group} - set(report["groups_at_risk"]))
        for source in torn:
            rewind_source(west.operator, source, savepoint)
        rewind_streams(west.operator, savepoint)
        journey.allow_repeats([*torn, *apps.readers], savepoint.steps, last)
        apps.start(west)
        apps.await_progress()
    journey.compare()
    apps.reset_streams()
    ours, wanted = (collections.Counter(one.numbers(west.operator)) for one in (apps.statements, apps.payments))
    journey.check("after a reset, streams has each record of its input once", (ours - wanted) + (wanted - ours))


def stand_by(journey, east, west):
    """Links the clusters, and waits until the standby has all records and offsets."""
    link = east.add_user("link")
    for flags in LINK_ACLS:
        east.operator.run("acl", "create", "--user=link", *flags.split())
    west.operator.run("mirror", "create", "dr", "--source-profile", link.profile(), "--topics=.*", "--acls")
    journey.report(west, "mirror", "verify", "dr")
    journey.apps.wait("the groups have followed", lambda: all(
        offsets_by_partition(east.operator, reader) == offsets_by_partition(west.operator, reader)
        for reader in journey.apps.readers))


def lag_unevenly(journey, east, west):
    """The link still sees the ends of LAGGING, but gets no more of their records. All else moves ahead of them."""
    apps = journey.apps
    east.operator.run("acl", "create", "--user=link", "--deny", "--operation=read",
                      *(f"--topic={topic}" for topic in LAGGING))
    apps.await_progress()
    step, offsets = journey.shop.steps, offsets_by_partition(east.operator, apps.statements)
    apps.wait("the position is ahead", lambda: position_of(west.operator, apps.orders) >= step)
    apps.wait("the statements are ahead", lambda: step in apps.statements.numbers(west.operator))
    apps.wait("the group is ahead", lambda: all(
        offset > offsets[place] for place, offset in offsets_by_partition(west.operator, apps.statements).items()))
    apps.wait("the link has heard of the lag", lambda: all(
        (one["source_end"] or 0) > one["offset"]
        for one in journey.report(west, "mirror", "failover", "dr", "--dry-run")["partitions"]
        if one["topic"] in LAGGING))


def names_producer(report, transactions, output):
    own = {one["producer_id"] for one in transactions if one["id"].startswith(output.transactional_prefix)}
    assert own, f"{output.name} is not among {transactions}"
    return any(one["producer_id"] in own for one in report.get("producers_at_risk", ()))
