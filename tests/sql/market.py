"""Generates trades and quotes with logical types, and the queries of a trading desk over them."""

import datetime
import decimal
import uuid

import generate
from wire import TYPES, UNITS, layout

FIELDS = layout("id:int sym:text px:price qty:int fee:amount due:date ms:ms us:us ns:ns raw:bytes ref:uuid lot:int")
# The first version of the schema lacks the last field. In Avro, that has a default.
FIRST_FIELDS = dict(list(FIELDS.items())[:-1])
DEFAULTS = {"lot": 100}
WINDOWS = "TUMBLE(trades, us, INTERVAL '5 seconds')"
# What DuckDB reads in its place.
BUCKETS = "(SELECT *, time_bucket(INTERVAL '5 seconds', us) AS window_start FROM trades)"
# The layout of each sink, and the text. The records that only close windows have the symbol END.
QUERIES = {
    "copy": (
        "sym:text fee:amount worth:price due:date ms:us us:ns ns:ns raw:bytes ref:uuid",
        "SELECT sym, fee, px * qty AS worth, due, ms, us, ns, raw, ref FROM trades WHERE due > '2023-11-15'",
    ),
    "totals": (
        "sym:text window_start:ms fees:amount high:price closed:ns days:int opening:price mid:price units:int",
        f"""SELECT sym, window_start, sum(fee) AS fees, max(px) AS high, max(ns) AS closed, count(DISTINCT due) AS days,
            first(px ORDER BY ns) AS opening, quantile_disc(px, 0.5) AS mid, sum(qty * lot)::BIGINT AS units
        FROM {WINDOWS} GROUP BY sym, window_start""",
    ),
    "priced": (
        "sym:text id:int ns:ns edge:price",
        """SELECT t.sym, t.id, q.ns, t.px - q.px AS edge FROM trades t
        ASOF LEFT JOIN quotes q ON t.sym = q.sym AND t.ns >= q.ns""",
    ),
    "ticks": (
        "sym:text id:int tick:price fees:amount",
        """SELECT sym, id, px - lag(px) OVER (PARTITION BY sym ORDER BY ns) AS tick,
        sum(fee) OVER (PARTITION BY sym ORDER BY ns ROWS 20 PRECEDING) AS fees FROM trades""",
    ),
    "high": (
        "sym:text due:date px:price id:int",
        """SELECT sym, due, px, id FROM trades
        QUALIFY row_number() OVER (PARTITION BY sym, due ORDER BY px DESC, id) = 1""",
    ),
}
UPDATING = {"high"}


def record(random, index, sym, ns):
    return {
        "id": index,
        "sym": sym,
        "px": decimal.Decimal(random.randrange(107_600, 107_700)).scaleb(-5),
        "qty": random.randrange(1, 500),
        "fee": decimal.Decimal(random.randrange(-(10**22), 10**22)).scaleb(-18) if index % 9 else None,
        "due": datetime.date(2023, 11, random.randrange(15, 18)),
        **{name: ns - ns % unit for name, unit in UNITS.items()},
        "raw": random.randbytes(3),
        "ref": uuid.UUID(bytes=random.randbytes(16)),
        "lot": random.choice([1, 10]),
    }


def records(random, count):
    """As `generate.records`. Several share each microsecond, and some are on a whole second."""
    places = random.sample(range(count * 2), count)
    times = [generate.START * 10**6 + place // 10 * 10**9 + place % 10 * 100 for place in places]
    rows = [record(random, index, random.choice("ABC"), ns) for index, ns in enumerate(times)]
    rows.sort(key=lambda row: row["ns"] + random.randrange(generate.DISORDER) * 10**6)
    return [(random.randrange(generate.PARTITIONS), row) for row in rows]


def load(oracle, table, pairs):
    def literal(kind, value):
        if kind in UNITS:
            return f"make_timestamp_ns({value})"
        return "NULL" if value is None else f"unhex('{value.hex()}')" if kind == "bytes" else f"'{value}'"

    oracle.rows(f"CREATE TABLE {table} ({', '.join(f'{name} {TYPES[kind][0]}' for name, kind in FIELDS.items())})")
    rows = (", ".join(literal(kind, row[name]) for name, kind in FIELDS.items()) for _, row in pairs)
    oracle.rows(f"INSERT INTO {table} VALUES ({'), ('.join(rows)})")


def expected(oracle, fields, sql):
    listed = ", ".join(f"epoch_ns({name}) AS {name}" if kind in UNITS else name for name, kind in fields.items())
    return oracle.rows(f"SELECT {listed} FROM ({sql.replace(WINDOWS, BUCKETS)})")


def exact(row):
    """Keeps every digit from the comparison, which rounds numbers."""
    texts = {name: str(value) for name, value in row.items() if isinstance(value, bytes | uuid.UUID)}
    return row | texts | {name: f"{value:.30f}" for name, value in row.items() if isinstance(value, decimal.Decimal)}
