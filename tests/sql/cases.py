"""The cases of `run`. Each returns what went wrong."""

import argparse
import json
import random
import sys

import backends
import chains
import flink
import generate
import mirrored
import nexmark
import shell
import stored
import tables
import tutorial
from oracle import Oracle, difference

SCHEMAS = {
    "avsc": '{"type": "record", "name": "R", "fields": [{"name": "id", "type": "long"}, {"name": "ts", "type": "long"},'
    '{"name": "k", "type": "string"}, {"name": "d", "type": "double"}]}',
    "proto": 'syntax = "proto3"; message R { int64 id = 1; int64 ts = 2; string k = 3; double d = 4; }',
    "json": '{"type": "object", "properties": {"id": {"type": "integer"}, "k": {"type": "string"}}}',
}


def compare(backend, name, ours, wanted):
    try:
        wrong = difference(backend.rows(ours), wanted)
    except RuntimeError as error:
        wrong = str(error)
    return [f"{name}: {ours}\n{wrong}"] if wrong else []


def generated(backend, oracle, chance, arguments):
    for topic in "ab":
        records = generate.records(chance, 400)
        backend.load(topic, records)
        oracle.load(topic, records, generate.COLUMNS)
    failures, rows = [], dict.fromkeys(generate.KINDS[: arguments.queries], 0)
    for index in range(arguments.queries):
        query = generate.query(chance, generate.KINDS[index % len(generate.KINDS)])
        wanted = oracle.rows(query.duck)
        rows[query.kind] += len(wanted)
        failures += compare(backend, f"seed {arguments.seed}, query {index}", query.ours, wanted)
    print(f"{arguments.queries} queries, {sum(rows.values())} rows")
    return failures + [f"no query of the kind {kind} had a row" for kind, count in rows.items() if count == 0]


def auctions(backend, oracle, chance, _):
    for topic, records in nexmark.records(chance, 4000).items():
        backend.load(topic, records)
        oracle.load(topic, records, nexmark.COLUMNS[topic])
    failures = []
    for name, sql in nexmark.QUERIES.items():
        wanted = oracle.rows(nexmark.for_duckdb(sql))
        assert wanted, f"{name} has no rows"
        failures += compare(backend, name, f"{sql} WITH (lateness = '{generate.DISORDER} ms')", wanted)
    return failures


def formats(backend, oracle, chance, _):
    """The same records give the same rows in each format of the registry."""
    values = [{"id": n, "ts": generate.START + n, "k": chance.choice("xyz"), "d": n / 4} for n in range(50)]
    oracle.load("t", [(0, value) for value in values], {"id": "BIGINT", "ts": "BIGINT", "k": "TEXT", "d": "DOUBLE"})
    sql = "SELECT k, sum(id * 2) AS total, max(ts) AS last, avg(d) AS mean FROM {} WHERE id > 3 GROUP BY k"
    failures = []
    for kind, text in SCHEMAS.items():
        topic, file = f"in_{kind}", backend.folder / f"schema.{kind}"
        file.write_text(text)
        backend.run("topic", "create", topic)
        backend.run("schema", "create", f"{topic}-value", str(file))
        backend.run("topic", "produce", topic, "--encode", text="".join(json.dumps(one) + "\n" for one in values))
        failures += compare(backend, kind, sql.format(topic), oracle.rows(sql.format("t")))
    return failures


def main():
    cases = {"generated": generated, "nexmark": auctions, "formats": formats, "tutorial": tutorial.flights}
    cases |= {"trading": tutorial.trading, "shell": shell.check, "flink": flink.check}
    cases |= {"stored": stored.in_each_mode, "evolution": stored.evolution, "backlog": stored.backlog}
    cases |= {"burst": stored.burst, "held": stored.held, "units": stored.units, "mirrored": mirrored.check}
    cases |= {"chains": chains.check, "paused-chains": chains.with_pauses}
    cases |= {"one-off": tables.one_off, "tables": tables.copies}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("case", choices=cases)
    parser.add_argument("--broker")
    parser.add_argument("--engine")
    parser.add_argument("--seed", type=int, required=True)
    parser.add_argument("--queries", type=int, required=True)
    arguments = parser.parse_args()
    with backends.engine(arguments.engine) if arguments.engine else backends.broker(arguments.broker) as backend:
        failures = cases[arguments.case](backend, Oracle(), random.Random(arguments.seed), arguments)
    for failure in failures[:20]:
        print(failure, end="\n\n")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
