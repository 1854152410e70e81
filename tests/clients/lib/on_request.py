"""Parts that run only if `--only` names them. Each module has SETTINGS for its broker, and `run`.
One that needs a cluster has NODES."""

import functools

from lib import group_failures, handover, java_groups, kafka_go, librdkafka_more, librdkafka_nodes, rust_rdkafka, tools
from lib import streams_oracle
from launcher import Node
from lib.cluster import Cluster
from lib.outcome import Outcome

PARTS = {"java-groups": java_groups, "kafka-go": kafka_go, "librdkafka-more": librdkafka_more,
         "librdkafka-nodes": librdkafka_nodes, "rust-rdkafka": rust_rdkafka, "group-failures": group_failures,
         "streams-handover": handover, streams_oracle.NAME: streams_oracle}


def run(only, logs, binary=None, bootstrap=None):
    """Yields the outcomes of the parts in `only`, with the given broker or with one for each."""
    for name, part in PARTS.items():
        named = [word.partition(":")[2] for word in only if word.partition(":")[0] == name]
        if not named:
            continue
        tests, place = [test for test in named if test], logs / name
        place.mkdir(exist_ok=True)
        try:
            if bootstrap:
                yield from part.run(bootstrap, place, tests)
                continue
            brokers = functools.partial(Cluster, count=part.NODES) if hasattr(part, "NODES") else Node
            with brokers(binary, logs, name, part.SETTINGS) as broker:
                port = part.SETTINGS.get("STREAMBUS_LISTENERS__NODE__PORT")
                yield from part.run(f"localhost:{port}" if port else broker.bootstrap["node"], place, tests)
                if not broker.alive():
                    raise RuntimeError(f"the broker ended: {broker.last_words()}")
        except (tools.Missing, tools.Broken, OSError, RuntimeError) as error:
            yield Outcome(name, "SKIP" if isinstance(error, tools.Missing) else "FAIL", str(error))
