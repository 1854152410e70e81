"""Asks StreamBus about Debezium's topics, and PostgreSQL about its table. The answers must be equal."""

import json

from outputs import ORDERS, PARTITIONS, records_of
from postgres import json_lines

AVRO_PREFIX = "shop.avro"
AVRO_ORDERS = f"{AVRO_PREFIX}.public.orders"
NEWEST = "QUALIFY row_number() OVER (PARTITION BY _key ORDER BY _offset DESC) = 1"
# The topic of each format, and the field with the row.
FORMATS = {"Avro": (AVRO_ORDERS, "after"), "JSON": (ORDERS, "payload.after")}
# Both engines get the same text. Only ours has `epoch_us`.
EPOCH_US = """CREATE FUNCTION epoch_us(timestamptz) RETURNS bigint LANGUAGE sql
              AS 'SELECT extract(epoch FROM $1) * 1000000'"""
# `id > 0` keeps a fault of deletes out of the checks of types.
QUERIES = {
    "deletes": "SELECT id, card FROM orders",
    "dates": "SELECT id, due::DATE AS due FROM orders WHERE id > 0",
    "a filter on dates": "SELECT id FROM orders WHERE due >= DATE '1970-02-01'",
    "times of day": "SELECT id, opens >= '09:30' AS is_late FROM orders WHERE id > 0",
    "timestamps": "SELECT id, epoch_us(placed) AS placed, epoch_us(paid) AS paid, epoch_us(shipped) AS shipped "
                  "FROM orders WHERE id > 0",
    "mixed units": "SELECT id, paid - placed > INTERVAL '10 seconds' AS is_slow FROM orders WHERE id > 0",
    "days": "SELECT placed::DATE AS placed_on, count(*) AS n FROM orders WHERE id > 0 GROUP BY placed::DATE",
    "decimals": "SELECT sum(price) AS total, min(price * 3) AS lowest FROM orders",
    "decimals of any scale": "SELECT sum(rate) AS total FROM orders",
}
MASKED = f'INSERT INTO masked SELECT after.id AS id, md5(after.card) AS card FROM "{AVRO_ORDERS}"'


def check(journey):
    apps, database, user = journey.apps, journey.shop.database, journey.apps.site.operator
    capture_as_avro(journey)
    user.run("topic", "create", "masked", f"--partitions={PARTITIONS}", "--set=cleanup.policy=compact")
    user.run("query", "create", "masked", "--sql", MASKED)
    with journey.shop.working():
        apps.await_progress()
    apps.settle()
    await_last_rows(apps)
    database.run(EPOCH_US)
    for form, (topic, row) in FORMATS.items():
        table = f'SELECT {row}.* FROM "{topic}" {NEWEST}'
        for name, text in QUERIES.items():
            done = user.attempt("sql", "--format=json", f"WITH orders AS ({table}) {text}")
            fault = difference(json_lines(done.stdout), database.rows(text))
            journey.check(f"{name} in {form}", (fault or done.returncode) and f"{fault} {done.stderr.strip():.400}")
    newest = {one.key(): one.value() for one in records_of(user, "masked")}
    journey.check("a stored query keeps a masked copy of the table", difference(
        [json.loads(value) for value in newest.values() if value],
        database.rows("SELECT id, md5(card) AS card FROM orders")))
    strange = newest.keys() ^ {one.key() for one in records_of(user, AVRO_ORDERS)}
    journey.check("the copy has Debezium's keys", sorted(strange)[-3:])


def capture_as_avro(journey):
    """Starts a second Debezium, and waits for its snapshot."""
    apps, user = journey.apps, journey.apps.site.operator
    user.run("topic", "create", AVRO_ORDERS, f"--partitions={PARTITIONS}", "--set=cleanup.policy=compact")
    settings = apps.orders.settings | {"topic.prefix": AVRO_PREFIX, "slot.name": "avro"}
    for converter in ("key.converter", "value.converter"):
        settings |= {converter: "AvroConverter", f"{converter}.binary": journey.binary,
                     f"{converter}.profile": str(user.profile())}
    apps.worker.create("debezium-avro", settings)
    apps.wait("the snapshot has begun", lambda: records_of(user, AVRO_ORDERS))


def await_last_rows(apps):
    """Adds rows for each partition. Where all of them have arrived, so has each earlier change."""
    count, user = 8, apps.site.operator
    apps.shop.database.run(f"INSERT INTO orders (id, card) SELECT -n, 'last' FROM generate_series(1, {count}) n")
    for topic, field in [*((topic, f"{row}.id") for topic, row in FORMATS.values()), ("masked", "id")]:
        text = f'SELECT {field} FROM "{topic}" WHERE {field} < 0'
        apps.wait(f"{topic} has the last rows",
                  lambda text=text: len(json_lines(user.run("sql", "--format=json", text))) >= count)


def difference(ours, wanted):
    """Describes how two lists of rows differ, in any order. Numbers must agree in each digit."""
    assert wanted, "PostgreSQL has no row, so the query proves nothing"
    extra, lacking = [row for row in ours if row not in wanted], [row for row in wanted if row not in ours]
    if extra or lacking or len(ours) != len(wanted):
        return f"{len(ours)} rows for {len(wanted)}; only ours: {extra[:2]}; only PostgreSQL's: {lacking[:2]}"
    return ""
