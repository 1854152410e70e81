"""DuckDB as the judge of a query's rows."""

import collections
import datetime
import decimal
import json
import math
import tempfile

import duckdb

NOT_FINITE = {"nan": "NaN", "inf": "Infinity", "-inf": "-Infinity"}


class Oracle:
    def __init__(self):
        self.database = duckdb.connect(config={"threads": 1})

    def load(self, table, records, columns):
        """Stores (partition, value) pairs. `newest` is the greatest `ts` before a record in its partition.

        `turn` numbers the records by time, partition and offset. A field `P` becomes the column `upper_p`.
        """
        with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
            for place, (partition, value) in enumerate(records):
                row = {f"upper_{name.lower()}" if name.isupper() else name: item for name, item in value.items()}
                print(json.dumps({**row, "part": partition, "place": place}), file=file)
            file.flush()
            types = {**columns, "part": "BIGINT", "place": "BIGINT"}
            before = "PARTITION BY part ORDER BY place ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING"
            self.database.execute(
                f"CREATE OR REPLACE TABLE {table} AS SELECT *, coalesce(max(ts) OVER ({before}), 0) AS newest, "
                "row_number() OVER (ORDER BY ts, part, place) AS turn "
                f"FROM read_json('{file.name}', columns = {types!r})"
            )

    def rows(self, sql):
        result = self.database.execute(sql)
        names = [column[0] for column in result.description]
        return [dict(zip(names, row, strict=True)) for row in result.fetchall()]


def plain(value, digits=12):
    """A value of either side, in a form that is equal if the values are."""
    if isinstance(value, bool):
        return str(value)
    if isinstance(value, datetime.datetime):
        return value.isoformat(timespec="microseconds" if value.microsecond % 1000 else "milliseconds") + "Z"
    if isinstance(value, datetime.date):
        return value.isoformat()
    if isinstance(value, float | decimal.Decimal):
        if not math.isfinite(value):
            return NOT_FINITE[str(value)]
        # Sums of doubles depend on their order in the last digits.
        if value != int(value) or abs(value) >= 2**53:
            value = float(f"{float(value):.{digits - 1}e}")
        return int(value) if value == int(value) and abs(value) < 2**53 else value
    if isinstance(value, dict):
        return {name: plain(item, digits) for name, item in value.items()}
    return [plain(item, digits) for item in value] if isinstance(value, list) else value


def difference(ours, wanted):
    """Describes how two lists of rows differ, in any order. Empty if they do not."""
    def text(row, digits=12):
        return json.dumps(plain(row, digits), sort_keys=True)

    one, two = (collections.Counter(map(text, all)) for all in (ours, wanted))
    # Two doubles may lie on either side of a rounding boundary. With one more digit they are equal.
    disputed = (one - two) + (two - one)
    finer = [collections.Counter(text(row, 13) for row in all if disputed and text(row) in disputed)
             for all in (ours, wanted)]
    if finer[0] == finer[1]:
        return ""
    lines = [f"{len(ours)} rows, and DuckDB has {len(wanted)}"]
    lines += [f"  only ours:   {row}" for row in sorted(one - two)[:3]]
    lines += [f"  only DuckDB: {row}" for row in sorted(two - one)[:3]]
    return "\n".join(lines)
