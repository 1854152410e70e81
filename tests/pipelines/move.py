"""The move from Kafka, by the steps of ops/manual/moving-from-kafka.md."""

from applications import LOGINS


def check(journey):
    """Nothing may be lost or repeated. Streams keeps its local state, and Debezium its slot."""
    apps, kafka, bed = journey.apps, journey.apps.site, journey.new_bed(LOGINS)
    with journey.shop.working():
        bed.operator.run("mirror", "create", "move", "--source-profile", kafka.operator.profile(), "--topics=.*",
                         "--all-acls", "--exclude=.*-repartition")
        apps.await_progress()
        journey.report(bed, "mirror", "verify", "move")
        apps.worker.stop()
        apps.await_commits(apps.statements)
        apps.streams.stop()
        journey.report(bed, "mirror", "promote", "move")
        journey.report(bed, "mirror", "verify", "move")
        bed.operator.run("mirror", "delete", "move")
        kafka.__exit__()
        apps.start(bed)
        apps.await_progress()
    journey.compare()
