"""A copy of a table keeps its keys, headers and deletes, and mistakes show. One-off queries agree with DuckDB."""

import json
import random
import struct
from typing import Any

import generate
from launcher import wait_until
from oracle import difference
from stored import PATIENCE_SECONDS, Topics
from wire import Avro, layout

ONE_OFF = [
    "SELECT x.id, y.id AS other FROM a x JOIN b y ON x.k = y.k AND x.v < y.v",
    "SELECT x.id, y.n FROM a x LEFT JOIN (SELECT v, count(*) AS n FROM b GROUP BY v) y USING (v)",
    "SELECT x.k, count(*) AS n FROM a x JOIN b y ON x.id = y.id LEFT JOIN a z ON z.v = y.v GROUP BY x.k",
    "SELECT id, lead(v) OVER w AS n, lead(v, 2, -1) OVER w AS m, lag(v) OVER w AS p FROM a "
    "WINDOW w AS (PARTITION BY k ORDER BY ts, id)",
    "SELECT id % 3 AS third, round(corr(v, ts), 6) AS r, count_if(v > 2) AS n FROM a GROUP BY third",
    "SELECT string_agg(k, '; ' ORDER BY id DESC) AS s, string_agg(DISTINCT k, '' ORDER BY k) AS d FROM a",
    "SELECT corr(v, id) AS r, count_if(v > 2) AS n, string_agg(k) AS s FROM a WHERE id < -1",
    "SELECT year(now()) > 2020 AS is_today",
]


def one_off(backend: Any, oracle: Any, chance: random.Random, _: object) -> list[str]:
    for topic in "ab":
        records = generate.records(chance, 100)
        backend.load(topic, records)
        oracle.load(topic, records, generate.COLUMNS)
    refused = backend.user.attempt("sql", "--state-limit=4KiB", ONE_OFF[0])
    assert refused.returncode == 1 and "raise the limit" in refused.stderr, refused
    return [f"{sql}\n{wrong}" for sql in ONE_OFF if (wrong := difference(backend.rows(sql), oracle.rows(sql)))]


def await_records(user: Any, topic: str, count: int) -> list[Any]:
    line = f"GET /topics/{topic}/records"
    wait_until(topic, lambda: len(user.call(line)["items"]) >= count, PATIENCE_SECONDS)
    return list(user.call(line)["items"])


def copies(backend: Any, *_: object) -> list[str]:
    topics, user, codec = Topics(backend), backend.user, Avro(layout("id:int"))
    user.call("POST /topics", {"name": "cards", "partitions": 1, "settings": {"cleanup.policy": "compact"}})
    answer = user.exchange("POST /registry/subjects/counts-key/versions", {"schema": codec.text})[1]
    front = struct.pack(">bi", 0, json.loads(answer)["id"])
    topics.producer.begin_transaction()
    for number, value in [(1, '{"id":1,"card":"x"}'), (2, '{"id":2,"card":"y"}'), (1, None)]:
        topics.producer.produce(
            "cards", value, front + codec.write({"id": number}), headers=[("h", b"\xc8"), ("h", None)]
        )
    topics.producer.commit_transaction(PATIENCE_SECONDS)
    user.run("topic", "create", "typed")
    topics.register("typed", Avro(layout("card:text")))
    for name, select, status, words in [
        ("masked", "* EXCLUDE (card), _headers FROM cards", 0, "new and compacted"),
        ("leaky", "* EXCLUDE (cardno) FROM cards", 1, "choose from card, id"),
        ("refused", "* EXCLUDE (cardno) FROM typed", 1, "choose from card"),
        ("counts", "count(*) AS n FROM cards GROUP BY id, card", 1, "AS _key"),
        ("counts", "count(*) AS n FROM cards GROUP BY id", 0, "skips its tombstones"),
        ("broken", "card::INT AS n FROM cards", 0, "is new"),
        ("early", "* EXCLUDE (cardno) FROM broken", 0, "no record or schema shows yet"),
        ("rekeyed", "DISTINCT ON (n) * FROM counts", 0, "select _key to keep them"),
    ]:
        done = user.attempt("query", "create", name, f"--sql=INSERT INTO {name} SELECT {select}")
        assert done.returncode == status and words in done.stderr, done
    source, masked = (await_records(user, topic, 3) for topic in ["cards", "masked"])
    assert [(it["key"], it["headers"]) for it in masked] == [(it["key"], it["headers"]) for it in source], masked
    assert [it["value"] for it in masked] == ['{"id":1}', '{"id":2}', None], masked
    assert {it["key"] for it in await_records(user, "counts", 2)} == {it["key"] for it in source}
    latest = "SELECT id FROM masked QUALIFY row_number() OVER (PARTITION BY _key ORDER BY _offset DESC) = 1"
    assert backend.rows(latest) == [{"id": 2}]
    assert "skipped 1 tombstone" in user.attempt("sql", "SELECT count(*) FROM masked").stderr
    assert [row["column_name"] for row in backend.rows("DESCRIBE typed; DESCRIBE masked")] == ["card", "id"]

    def is_failing() -> bool:
        broken = user.call("GET /queries")["items"][0]
        return [broken[name] for name in ["state", "lag", "rejected"]] == ["failing", 0, 2]

    wait_until("the list shows the rejections", is_failing, PATIENCE_SECONDS)
    assert not any(it["name"].startswith("_") for it in user.call("GET /topics?services=false")["items"])
    return []
