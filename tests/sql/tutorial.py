"""Runs the tutorial of the manual as it is written, and has DuckDB confirm the results that it prints."""

import json
import os
import pathlib
import re
import subprocess
import sys

from oracle import difference

PAGE = pathlib.Path(__file__).resolve().parents[2] / "ops/manual/sql-tutorial.md"
CANCELLED = "count(*) FILTER (WHERE delay IS NULL) AS cancelled"
# One for each result on the page.
JUDGES = [
    f"SELECT ts::DATE AS day, count(*) AS flights, {CANCELLED} FROM flights GROUP BY 1",
    """SELECT CASE WHEN miles < 1 THEN 'poor' WHEN miles < 5 THEN 'reduced' ELSE 'good' END AS visibility,
        count(*) AS flights, round(100 * avg((delay IS NULL)::INT), 1) AS cancelled_percent
        FROM flights f ASOF JOIN weather w ON f.origin = w.origin AND f.ts >= w.ts GROUP BY 1""",
    f"SELECT origin, ts::DATE AS day, {CANCELLED} FROM flights GROUP BY 1, 2 HAVING cancelled >= 50",
]


def check(backend, oracle, *_):
    folder = backend.folder
    (folder / "bin").mkdir()
    (folder / "bin/streambus").symlink_to(backend.binary)
    # This environment has the package that the page's first block installs.
    (folder / "venv").symlink_to(sys.prefix)
    environment = {**backend.environment, "PATH": f"{folder / 'bin'}{os.pathsep}{os.environ['PATH']}"}
    failures, results, printed = [], [], ""
    for kind, text in re.findall(r"^```(\w+)\n(.*?)^```$", PAGE.read_text(), re.S | re.M)[1:]:
        if kind == "sh":
            options = {"cwd": folder, "env": environment, "text": True, "timeout": 300, "stdout": subprocess.PIPE}
            printed = subprocess.run(["bash", "-euo", "pipefail", "-c", text], check=True, **options).stdout
            continue
        rows = [line for line in printed.splitlines() if line.startswith("{")]
        results.append([json.loads(row) for row in rows])
        if rows != text.splitlines():
            failures.append(f"the page says\n{text}but the command prints\n{printed}")
    for table, name, kind in [("flights", "delay", "BIGINT"), ("weather", "miles", "DOUBLE")]:
        columns = {"ts": "TIMESTAMP", "origin": "VARCHAR", name: kind}
        oracle.rows(f"CREATE TABLE {table} AS FROM read_json('{folder / table}.json', columns = {columns!r})")
    differences = (difference(rows, oracle.rows(sql)) for rows, sql in zip(results, JUDGES, strict=True))
    return failures + [wrong for wrong in differences if wrong]
