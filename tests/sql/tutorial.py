"""Runs the tutorials of the manual as they are written, and has DuckDB confirm the results that they print."""

import json
import os
import pathlib
import re
import subprocess
import sys

from oracle import difference

MANUAL = pathlib.Path(__file__).resolve().parents[2] / "ops/manual"
CANCELLED = "count(*) FILTER (WHERE delay IS NULL) AS cancelled"
# One for each result on the page.
JUDGES = [
    f"SELECT ts::DATE AS day, count(*) AS flights, {CANCELLED} FROM flights GROUP BY 1",
    """SELECT CASE WHEN miles < 1 THEN 'poor' WHEN miles < 5 THEN 'reduced' ELSE 'good' END AS visibility,
        count(*) AS flights, round(100 * avg((delay IS NULL)::INT), 1) AS cancelled_percent
        FROM flights f ASOF JOIN weather w ON f.origin = w.origin AND f.ts >= w.ts GROUP BY 1""",
    f"SELECT origin, ts::DATE AS day, {CANCELLED} FROM flights GROUP BY 1, 2 HAVING cancelled >= 50",
]
BARS = """SELECT sym, strftime(ts - INTERVAL 5 HOUR, '%H:%M') AS bar, first(px ORDER BY ts) AS o, max(px) AS h,
    min(px) AS l, last(px ORDER BY ts) AS c, round(sum(px * qty) / sum(qty), 4) AS vwap FROM trades GROUP BY ALL"""
TRADING_JUDGES = [
    BARS,
    """SELECT px, px - lag(px) OVER w AS tick, round(sum(px * qty) OVER w / sum(qty) OVER w, 4) AS vwap FROM trades
        WINDOW w AS (ORDER BY ts::TIMESTAMP RANGE INTERVAL 1 MINUTE PRECEDING)""",
    """SELECT px::TEXT AS px, q.bid, m.bid AS later FROM trades t ASOF JOIN quotes q ON t.ts >= q.ts
        ASOF JOIN quotes m ON t.ts + INTERVAL 5 SECOND >= m.ts""",
    f"SELECT bar, vwap FROM ({BARS}) ORDER BY bar LIMIT 1",
]


def blocks(page):
    return re.findall(r"^```(\w+)\n(.*?)^```$", (MANUAL / page).read_text(), re.S | re.M)


def flights(backend, oracle, *_):
    columns = {"ts": "TIMESTAMP", "origin": "VARCHAR", "delay": "BIGINT", "miles": "DOUBLE"}
    tables = {"flights": "ts origin delay", "weather": "ts origin miles"}
    return check(backend, oracle, blocks("sql-tutorial.md")[1:], (tables, columns), JUDGES)


def trading(backend, oracle, *_):
    columns = {"sym": "VARCHAR", "ts": "TIMESTAMP_NS", "px": "DECIMAL(12, 2)", "qty": "BIGINT", "bid": "VARCHAR"}
    tables = {"trades": "sym ts px qty", "quotes": "ts bid"}
    return check(backend, oracle, blocks("sql-trading.md"), (tables, columns), TRADING_JUDGES)


def check(backend, oracle, steps, files, judges):
    folder = backend.folder
    (folder / "bin").mkdir()
    (folder / "bin/streambus").symlink_to(backend.binary)
    # This environment has the package that the page's first block installs.
    (folder / "venv").symlink_to(sys.prefix)
    environment = {**backend.environment, "PATH": f"{folder / 'bin'}{os.pathsep}{os.environ['PATH']}"}
    failures, results, printed = [], [], ""
    for kind, text in steps:
        if kind == "sh":
            options = {"cwd": folder, "env": environment, "text": True, "timeout": 300, "stdout": subprocess.PIPE}
            printed = subprocess.run(["bash", "-euo", "pipefail", "-c", text], check=True, **options).stdout
            continue
        rows = [line for line in printed.splitlines() if line.startswith("{")]
        results.append([json.loads(row) for row in rows])
        if rows != text.splitlines():
            failures.append(f"the page says\n{text}but the command prints\n{printed}")
    tables, types = files
    for table, names in tables.items():
        columns = {name: types[name] for name in names.split()}
        oracle.rows(f"CREATE TABLE {table} AS FROM read_json('{folder / table}.json', columns = {columns!r})")
    differences = (difference(rows, oracle.rows(sql)) for rows, sql in zip(results, judges, strict=True))
    return failures + [wrong for wrong in differences if wrong]
