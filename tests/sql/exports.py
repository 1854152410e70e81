"""The files of `streambus sql --format parquet` are exact in pandas, Polars and DuckDB, and whole or absent."""

import argparse
import datetime
import io
import json
import math
import os
import pathlib
import pty
import random
import re
import resource
import signal
import struct
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from decimal import Decimal
from typing import Any

import duckdb
import fastavro
import pandas
import polars
import pyarrow
import pyarrow.parquet
from confluent_kafka import Producer
from launcher import COMMAND_S, SHARED_CORES, SMALL_FILES, Cluster, Node, User, wait_until

type Row = dict[str, Any]

DAY_MS = 86_400_000
# Retention keeps these records, and no timestamp is in the future.
START_MS = (int(time.time()) * 1000 // DAY_MS - 3) * DAY_MS
NANOS = 1_797_500_000_123_456_789
# More than the first row group has.
LONG_ROWS = 150_000
PARQUET = "--format=parquet"


def plain(scalar: Any) -> Any:
    """A time is its nanoseconds, and a map a dictionary. Polars may have a map as a list of pairs."""
    kind, types = scalar.type, pyarrow.types
    if not scalar.is_valid:
        return None
    if types.is_timestamp(kind) or types.is_time(kind):
        return scalar.value * {"ms": 10**6, "us": 10**3, "ns": 1}[kind.unit]
    if types.is_struct(kind):
        return {field.name: plain(scalar[place]) for place, field in enumerate(kind)}
    if types.is_nested(kind):
        items = [plain(item) for item in scalar.values]
        item = scalar.values.type
        is_map = types.is_struct(item) and [field.name for field in item] == ["key", "value"]
        return {pair["key"]: pair["value"] for pair in items} if is_map else items
    value = scalar.as_py()
    return "NaN" if isinstance(value, float) and math.isnan(value) else value


def tables(file: pathlib.Path) -> Iterator[tuple[str, Any]]:
    yield "pandas", pyarrow.Table.from_pandas(pandas.read_parquet(file, dtype_backend="pyarrow"))
    yield "Polars", polars.read_parquet(file).to_arrow(compat_level=polars.CompatLevel.oldest())
    yield "DuckDB", duckdb.read_parquet(str(file)).to_arrow_table()


def check_rows(file: pathlib.Path, wanted: list[Row]) -> None:
    for reader, table in tables(file):
        assert table.num_rows == len(wanted), (reader, table.num_rows)
        for number, row in enumerate(wanted):
            found = {name: plain(table[name][number]) for name in table.column_names}
            assert found == row, f"{reader}, row {number}:\n{found}\n{row}"


def types_of(file: pathlib.Path) -> dict[str, str]:
    return {field.name: str(field.type) for field in pyarrow.parquet.read_schema(file)}


class Desk:
    """A user with a folder for files."""

    def __init__(self, user: User, folder: pathlib.Path) -> None:
        self.user, self.folder, self.file = user, folder, folder / "out.parquet"
        folder.mkdir()

    def load(self, topic: str, records: Iterable[Row], partitions: int = 1) -> None:
        """Each record has the arguments of `Producer.produce`."""
        self.user.run("topic", "create", topic, "-p", partitions)
        producer = Producer({**self.user.librdkafka(), "queue.buffering.max.messages": 0, "batch.size": 16_384})
        for record in records:
            producer.produce(topic, **record)
        assert producer.flush(COMMAND_S) == 0

    def register(self, topic: str, kind: str, text: str) -> bytes:
        body = {"schema": text, "schemaType": kind}
        status, answer = self.user.exchange(f"POST /registry/subjects/{topic}-value/versions", body)
        assert status == 200, answer
        return struct.pack(">bi", 0, json.loads(answer)["id"])

    def export(self, sql: str, *flags: str) -> pathlib.Path:
        self.user.run("sql", PARQUET, "--output", self.file, *flags, sql)
        return self.file

    def spawn(self, sql: str, *flags: object, **options: Any) -> subprocess.Popen[Any]:
        return self.user.spawn("sql", PARQUET, *flags, sql, stderr=subprocess.PIPE, text=True, **options)

    def contents(self) -> dict[str, bytes]:
        return {file.name: file.read_bytes() for file in self.folder.iterdir()}

    def refuse(self, words: str, sql: str, *flags: str, **options: Any) -> None:
        """The export fails with these words, and changes no file."""
        before = self.contents()
        check_failure(self.spawn(sql, "--output", self.file, *flags, **options), words)
        assert self.contents() == before

    def fetched_bytes(self) -> int:
        metrics = self.user.exchange("GET /metrics")[1]
        return sum(map(int, re.findall(r"^streambus_fetch_bytes_total\S* (\d+)$", metrics, re.MULTILINE)))


def check_failure(command: subprocess.Popen[Any], words: str) -> None:
    errors = command.communicate(timeout=COMMAND_S)[1]
    assert command.returncode == 1 and words in errors, (command.returncode, words, errors)


def check_unreadable(file: pathlib.Path) -> None:
    assert file.stat().st_size < 8 or not file.read_bytes().endswith(b"PAR1"), file


def avro(desk: Desk, _: random.Random) -> None:
    def logical(base: str, name: str, **more: int) -> Row:
        return {"type": base, "logicalType": name, **more}

    price = logical("bytes", "decimal", precision=18, scale=4)
    fill = [{"name": "px", "type": ["null", price]}, {"name": "ats", "type": {"type": "array", "items": "long"}}]
    link = [{"name": "n", "type": "int"}, {"name": "next", "type": ["null", "Link"]}]
    fields = {
        "symbol": "string", "id": "long", "ratio": "double", "is_buy": "boolean", "raw": "bytes", "px": price,
        "amount": logical("bytes", "decimal", precision=38, scale=18), "day": logical("int", "date"),
        "ms": logical("long", "timestamp-millis"), "ns": logical("long", "timestamp-nanos"),
        "local": logical("long", "local-timestamp-nanos"), "clock": logical("int", "time-millis"),
        "fills": {"type": "array", "items": ["null", {"type": "record", "name": "Fill", "fields": fill}]},
        "fees": {"type": "map", "values": ["null", price]}, "chain": {"type": "record", "name": "Link", "fields": link},
        "never": "string",
    }
    listed = [{"name": name, "type": ["null", kind], "default": None} for name, kind in fields.items()]
    schema = {"type": "record", "name": "Trade", "fields": listed}
    empty = dict.fromkeys(fields)
    rows = [
        empty | {
            "symbol": "0700", "id": 2**63 - 1, "ratio": 0.1, "is_buy": True, "raw": b"\0\xff\x80",
            "px": Decimal("99999999999999.9999"), "amount": Decimal("12345678901234567890.123456789012345678"),
            "day": datetime.date(2026, 12, 17), "ms": 1_797_500_000_123, "ns": NANOS, "local": NANOS,
            "clock": 34_200_001, "fees": {"b": None, "a": Decimal("-0.0001")}, "chain": {"n": 1, "next": {"n": 2}},
            "fills": [{"px": Decimal("1.5"), "ats": [1, 2]}, None, {"px": None, "ats": []}],
        },
        empty,
        empty | {"symbol": "", "id": -(2**63), "ratio": math.nan, "raw": b"", "ns": -1, "fills": [], "fees": {},
                 "amount": Decimal("-0.000000000000000001")},
    ]
    front = desk.register("avro", "AVRO", json.dumps(schema))

    def encoded(row: Row) -> Row:
        out = io.BytesIO()
        fastavro.schemaless_writer(out, fastavro.parse_schema(schema), row)
        return {"value": front + out.getvalue(), "timestamp": START_MS}

    desk.load("avro", map(encoded, rows))
    rows[0] |= {"ms": 1_797_500_000_123_000_000, "clock": 34_200_001_000_000, "chain": {"n": 1}}
    rows[0]["chain"]["next"] = '{"n":2,"next":null}'
    rows[2]["ratio"] = "NaN"
    check_rows(desk.export("SELECT * FROM avro"), rows)
    types = types_of(desk.file)
    assert (types["px"], types["never"], types["local"]) == ("decimal128(18, 4)", "string", "timestamp[ns]"), types
    # A day without records has the same columns.
    check_rows(desk.export("SELECT * FROM avro", f"--from=timestamp:{START_MS + DAY_MS}"), [])
    assert types_of(desk.file) == types
    sql = "SELECT symbol, max(ns) AS ns, sum(px) AS px FROM avro WHERE id > 0 GROUP BY symbol"
    check_rows(desk.export(sql), [{name: rows[0][name] for name in ("symbol", "ns", "px")}])


def protobuf(desk: Desk, _: random.Random) -> None:
    text = """syntax = "proto3";
        import "google/protobuf/timestamp.proto"; import "google/type/decimal.proto";
        message Leg { string venue = 1; repeated fixed64 ids = 2; }
        message Order {
            uint64 id = 1; sint64 change = 2; google.protobuf.Timestamp at = 3; google.type.Decimal px = 4;
            bytes raw = 5; repeated Leg legs = 6; map<string, int64> sizes = 7; optional uint64 parent = 8;
        }"""
    desk.register("orders", "PROTOBUF", text)
    desk.user.run("topic", "create", "orders")
    values = [
        {"id": str(2**64 - 1), "change": str(-(2**63)), "at": "1970-01-01T00:00:01.000000001Z", "raw": "AP8=",
         "px": {"value": "12345678901234567.5"}, "legs": [{"venue": "X", "ids": [str(2**63), "1"]}, {}],
         "sizes": {"0700": str(2**53 + 1)}},
        {"id": "1", "px": {"value": "0.125"}},
    ]
    lines = "".join(json.dumps(value) + "\n" for value in values)
    desk.user.run("topic", "produce", "orders", "--encode", "--message", "Order", text=lines)
    check_rows(desk.export("SELECT * FROM orders"), [
        {"id": 2**64 - 1, "change": -(2**63), "at": 10**9 + 1, "px": Decimal("12345678901234567.5"), "raw": b"\0\xff",
         "legs": [{"venue": "X", "ids": [2**63, 1]}, {"venue": "", "ids": []}], "sizes": {"0700": 2**53 + 1},
         "parent": None},
        {"id": 1, "change": 0, "at": None, "px": Decimal("0.125"), "raw": b"", "legs": [], "sizes": {}, "parent": None},
    ])
    assert types_of(desk.file)["parent"] == "uint64"


def plain_json(desk: Desk, _: random.Random) -> None:
    values = [
        '{"symbol":"0700","id":18446744073709551615,"px":0.12345678901234567891,"size":1,"none":null,"empty":{},'
        '"book":{"bids":[[1.5,2],[]],"by":{"name":"é\\n"}},"at":"1970-01-01T00:00:01.000000001Z"}',
        '{"symbol":"7","id":9007199254740993,"px":101.25,"size":2.5,"book":{"bids":null,"by":null,"late":true}}',
    ]
    headers = [[("a", b"1"), ("a", b"\xff")], []]
    desk.load("quotes", ({"value": value, "key": "k", "timestamp": START_MS, "headers": own}
                         for value, own in zip(values, headers, strict=True)))
    shared = {"_key": "k", "_timestamp": START_MS * 10**6, "none": None}
    sql = 'SELECT * REPLACE ("at"::TIMESTAMP_NS AS "at"), _key, _timestamp, _headers FROM quotes'
    check_rows(desk.export(sql), [
        shared | {"symbol": "0700", "id": 2**64 - 1, "px": Decimal("0.12345678901234567891"), "size": 1.0,
                  "empty": "{}", "book": {"bids": [[1.5, 2.0], []], "by": {"name": "é\n"}, "late": None},
                  "at": 10**9 + 1, "_headers": {"a": b"\xff"}},
        shared | {"symbol": "7", "id": 2**53 + 1, "px": Decimal("101.25"), "size": 2.5, "empty": None,
                  "book": {"bids": None, "by": None, "late": True}, "at": None, "_headers": {}},
    ])
    check_rows(desk.export("SELECT * FROM quotes WHERE size < 0"), [])
    desk.load("mixed", ({"value": value} for value in ['{"px":1.5}', '{"px":"n/a"}', "no JSON"]))
    desk.refuse('select it as "px"::VARCHAR AS "px"', "SELECT * FROM mixed", "--allow-partial")
    cast = 'SELECT "px"::VARCHAR AS "px" FROM mixed'
    desk.refuse("no file is written: the result is partial", cast)
    check_rows(desk.export(cast, "--allow-partial"), [{"px": "1.5"}, {"px": "n/a"}])


def nesting(desk: Desk, chance: random.Random) -> None:
    """Random shapes, with nulls, absent members and empty lists at each depth."""
    def shape(depth: int) -> Any:
        match chance.randrange(3) if depth else 0:
            case 0:
                return chance.choice([int, str, bool])
            case 1:
                return [shape(depth - 1)]
        return {name: shape(depth - 1) for name in "abc"[:chance.randint(1, 3)]}

    def value(kind: Any, is_whole: bool) -> tuple[Any, Any]:
        """As the record has it, and as the file has it."""
        if not is_whole and chance.random() < 0.2:
            return None, None
        if isinstance(kind, list):
            pairs = [value(kind[0], is_whole) for _ in range(chance.randint(is_whole, 3))]
            return [sent for sent, _ in pairs], [read for _, read in pairs]
        if isinstance(kind, dict):
            members = {name: value(own, is_whole) for name, own in kind.items()}
            sent = {name: pair[0] for name, pair in members.items() if pair[0] is not None or chance.random() < 0.5}
            return sent, {name: pair[1] for name, pair in members.items()}
        return (kind(chance.randrange(-2, 3) * (2**61 + 1)),) * 2

    columns = {f"c{number}": shape(5) for number in range(12)}
    rows = [pair for number in range(100) if (pair := value(columns, number == 99))[0] is not None]
    desk.load("nested", ({"value": json.dumps(sent)} for sent, _ in rows))
    check_rows(desk.export("SELECT * FROM nested"), [read for _, read in rows])


def ranges(desk: Desk, chance: random.Random) -> None:
    """Three records have each time, and some are late or far ahead."""
    times = [START_MS + number // 3 * 10_000 for number in range(40_000)]
    first, until = times[20_001], times[20_601]
    times[20_900], times[20_300], times[20_400] = first, first - 1, until + DAY_MS
    rows = [{"n": number, "symbol": chance.choice(["0700", "ACME", "B"]), "pad": "x" * 100} for number in range(40_000)]
    desk.load("ticks", ({"key": row["symbol"], "value": json.dumps(row), "timestamp": at, "partition": row["n"] % 2}
                        for row, at in zip(rows, times, strict=True)), partitions=2)
    flags = [f"--from=timestamp:{first}", f"--until=timestamp:{until}"]
    wanted = [row for row, at in zip(rows, times, strict=True) if first <= at < until]
    assert len(wanted) == 599
    for margin, bytes_max in [([], 6_000_000), (["--margin=1h"], 1_500_000)]:
        before = desk.fetched_bytes()
        printed = desk.user.run("sql", "--format=json", *flags, *margin, "SELECT * FROM ticks ORDER BY n")
        assert [json.loads(line) for line in printed.splitlines()] == wanted
        assert 0 < desk.fetched_bytes() - before < bytes_max, "the topic has 6 MB"
    wanted.sort(key=lambda row: (row["symbol"], times[row["n"]], row["n"]))
    check_rows(desk.export("SELECT * FROM ticks ORDER BY symbol, _timestamp, n", *flags), wanted)
    desk.refuse("raise --state-limit", "SELECT * FROM ticks ORDER BY symbol, _timestamp", "--state-limit=64KiB")
    last = f"--from=timestamp:{times[-1]}"
    tail = desk.user.run("sql", "--format=json", "--follow", last, "SELECT n FROM ticks WHERE n > 30000 LIMIT 1")
    assert json.loads(tail) == {"n": 39_999}

    desk.user.run("topic", "create", "bees", "--set", "view.of=ticks", "--set", "view.keys=B")
    bees = [row for row in wanted if row["symbol"] == "B"]
    check_rows(desk.export("SELECT * FROM bees ORDER BY _timestamp, n", *flags), bees)

    desk.load("names", [{"key": "B", "value": '{"name":"Bee"}', "timestamp": START_MS - 1}])
    join = "SELECT count(*) AS n FROM ticks t ASOF JOIN {} s ON t.symbol = s._key AND t._timestamp >= s._timestamp"
    check_rows(desk.export(join.format("names"), *flags), [{"n": len(bees)}])
    desk.refuse("also looks ticks up", join.format("ticks"), *flags)

    # An open transaction holds back only the ranges that reach it.
    writer = Producer({**desk.user.librdkafka(), "transactional.id": "open", "log_level": 3})
    writer.init_transactions(COMMAND_S)
    writer.begin_transaction()
    writer.produce("ticks", '{"n":-1}', partition=0)
    writer.flush(COMMAND_S)
    count = "SELECT count(*) AS n FROM ticks"
    check_rows(desk.export(count, *flags), [{"n": len(wanted)}])
    desk.refuse("an open transaction holds back", count, flags[0])
    writer.abort_transaction(COMMAND_S)

    desk.user.run("topic", "trim", "ticks", "--before=10100", "--yes")
    desk.refuse("--allow-deleted", count, *flags)
    check_rows(desk.export(count, *flags, "--allow-deleted"), [{"n": sum(row["n"] >= 20_200 for row in wanted)}])


def long_file(desk: Desk, _: random.Random) -> None:
    """It has two row groups, and its last record has a wider type and a new field."""
    def value(number: int) -> Row:
        own = {"n": number - 1000, "id": 2**63 - 1000 + number, "text": "é" * 40 + f"{number:06}", "size": number}
        return own | {"size": 0.5, "late": "yes"} if number == LONG_ROWS - 1 else own

    desk.load("long", ({"value": json.dumps(value(number))} for number in range(LONG_ROWS)))
    sql = "SELECT *, n::DECIMAL(30, 2) AS px, if(n = 7, 'nan', n)::DOUBLE AS ratio FROM long"
    file = desk.export(sql)
    metadata = pyarrow.parquet.read_metadata(file)
    assert metadata.num_row_groups > 1 and metadata.num_rows == LONG_ROWS
    for group in range(metadata.num_row_groups):
        table = pyarrow.parquet.ParquetFile(file).read_row_group(group)
        for place, name in enumerate(table.column_names):
            statistics = metadata.row_group(group).column(place).statistics
            values = table[name].drop_null().to_pylist()
            if statistics is not None and statistics.has_min_max:
                assert statistics.min <= min(values) and max(values) <= statistics.max, (name, statistics)
                assert statistics.null_count == table[name].null_count
            else:
                assert name in ("size", "ratio") or not values, name
    for condition, count in [("id >= 9223372036854775808", LONG_ROWS - 1000), ("px < 0", 1000), ("ratio > 1e9", 1),
                             ("late = 'yes' AND size = 0.5", 1), (f"text >= '{'é' * 40}149998'", 2)]:
        assert duckdb.sql(f"SELECT count(*) FROM '{file}' WHERE {condition}").fetchall() == [(count,)], condition
    assert polars.scan_parquet(file).filter(polars.col("px") < 0, polars.col("id") < 2**63).collect().height == 1000
    assert len(pandas.read_parquet(file, filters=[("n", "<", 0)])) == 1000

    piped = desk.folder / "piped"
    with piped.open("wb") as out:
        check_failure(desk.spawn("SELECT size FROM long", stdout=out), '"size"::DOUBLE AS "size", or add --output')
    check_unreadable(piped)
    with piped.open("wb") as out:
        assert desk.spawn("SELECT size::DOUBLE AS size FROM long", stdout=out).wait(COMMAND_S) == 0
    assert pyarrow.parquet.read_metadata(piped).num_rows == LONG_ROWS
    piped.unlink()


def interruptions(desk: Desk, _: random.Random) -> None:
    """It needs the topic of `long_file`."""
    sql = "SELECT n, md5(text) AS digest FROM long"
    desk.export("SELECT 1 AS older").chmod(0o640)
    before = desk.contents()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGKILL):
        begun = desk.fetched_bytes() + 500_000
        # This join would take hours.
        command = desk.spawn("SELECT count(*) AS n FROM long a JOIN long b ON a.n % 2 = b.n % 2", "-o", desk.file)
        wait_until("the export reads", lambda begun=begun: desk.fetched_bytes() > begun)
        command.send_signal(number)
        if number == signal.SIGKILL:
            command.communicate()
            [draft] = desk.folder.glob(".*.partial")
            check_unreadable(draft)
            draft.unlink()
        else:
            check_failure(command, "no file is written: stopped before the end")
        assert desk.contents() == before

    def limit_files() -> None:
        resource.setrlimit(resource.RLIMIT_FSIZE, (100_000, 100_000))

    # Python ignores the signal of that limit, so the write fails as on a full disk.
    desk.refuse(f"cannot write to {desk.file}: File too large", sql, preexec_fn=limit_files, restore_signals=False)
    with open("/dev/full", "wb") as full:
        check_failure(desk.spawn("SELECT 1 AS n", stdout=full), "No space left on device")
    leader, terminal = pty.openpty()
    check_failure(desk.spawn(sql, stdout=terminal), "standard output is a terminal")
    os.close(leader)
    os.close(terminal)
    os.mkfifo(pipe := desk.folder.parent / "pipe")
    check_failure(desk.spawn(sql, "-o", pipe), "is no regular file")
    for words, text, flags in [("needs one SELECT", "SELECT 1; SELECT 2", []), ("DESCRIBE", "DESCRIBE long", []),
                               ("a file needs an end", sql, ["--follow"])]:
        desk.refuse(words, text, *flags)
    assert desk.export("SELECT 2 AS newer").stat().st_mode & 0o777 == 0o640


def absent_node(binary: str) -> None:
    with Cluster(binary, settings=SMALL_FILES) as cluster:
        desk = Desk(cluster.operator.on(cluster.nodes[0]), cluster.nodes[0].home / "files")
        desk.user.run("topic", "create", "spread", "-p", 6, "-r", 1)
        for partition in range(6):
            desk.user.run("topic", "produce", "spread", "-p", partition, text='{"n":1}\n')
        check_rows(desk.export("SELECT * FROM spread"), [{"n": 1}] * 6)
        cluster.nodes[2].kill()
        before = desk.contents()
        commands = [desk.spawn("SELECT * FROM spread", "-o", desk.file, "--allow-partial", *flags)
                    for flags in ([], ["--from=-1h"])]
        for command in commands:
            check_failure(command, "spread")
        assert desk.contents() == before


CHECKS: list[Callable[[Desk, random.Random], None]] = [avro, protobuf, plain_json, nesting, ranges, long_file]
CHECKS += [interruptions]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--broker", required=True)
    parser.add_argument("--seed", type=int, required=True)
    parser.add_argument("names", nargs="*", help="of the checks (default: all)")
    arguments = parser.parse_args()
    with Node(arguments.broker, settings={**SHARED_CORES, **SMALL_FILES}) as node:
        desk = Desk(node.anonymous, node.home / "files")
        for check in CHECKS:
            if check.__name__ in (arguments.names or [check.__name__]):
                check(desk, random.Random(arguments.seed))
    if "absent_node" in (arguments.names or ["absent_node"]):
        absent_node(arguments.broker)
    return 0


if __name__ == "__main__":
    sys.exit(main())
