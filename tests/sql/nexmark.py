"""The queries of the Nexmark benchmark that fit, over a small generated auction site."""

from generate import DISORDER, PARTITIONS, START


def types(numbers, texts):
    return {**dict.fromkeys(["ts", *numbers.split()], "BIGINT"), **dict.fromkeys(texts.split(), "VARCHAR")}


COLUMNS = {
    "person": types("id", "name city state"),
    "auction": types("id seller category reserve", "item"),
    "bid": types("auction bidder price", "channel url extra"),
    "side": types("key", "value"),
}


def records(random, count):
    """Of 50 events, one is a person and three are auctions. The events span midnight."""
    topics = {name: [] for name in COLUMNS}
    people, auctions = topics["person"], topics["auction"]
    for index in range(count):
        ts = START + 6_340_000 + index * 30
        person = random.randrange(max(0, len(people) - 8), max(1, len(people)))
        if index % 50 == 0:
            state = random.choice(["OR", "ID", "CA", "WA", "AZ"])
            people.append({"ts": ts, "id": len(people), "name": f"p{index}", "city": f"c{index % 7}", "state": state})
        elif index % 50 < 4:
            own = {"seller": person, "category": random.randrange(10, 13), "reserve": random.randrange(1000)}
            auctions.append({"ts": ts, "id": len(auctions), "item": f"i{index}", **own})
        else:
            url = f"https://shop.example/a{index % 3}/b{index % 5}/c{index % 7}/item.htm?query=1"
            bid = {"ts": ts, "auction": random.randrange(max(0, len(auctions) - 20), len(auctions)), "bidder": person}
            bid["price"], bid["extra"] = int(10 ** random.uniform(2, 8)), "abcc"[: index % 5]
            bid["channel"] = random.choice(["Apple", "Google", "Facebook", "Baidu", "other"])
            topics["bid"].append({**bid, "url": url + random.choice(["", f"&channel_id={index % 9}"])})
    topics["side"] = [{"ts": START, "key": key, "value": f"v{key}"} for key in range(100)]
    for values in topics.values():
        values.sort(key=lambda value: value["ts"] + random.randrange(DISORDER))
    return {name: [(random.randrange(PARTITIONS), value) for value in values] for name, values in topics.items()}


def windows(table, slide, size):
    start = f"(ts // {slide} - step) * {slide}"
    bounds = f"epoch_ms({start}) AS window_start, epoch_ms({start} + {size}) AS window_end"
    return f"(SELECT *, {bounds} FROM {table}, range({size // slide}) steps(step))"


SESSIONS = """(SELECT *, epoch_ms(min(ts) OVER whole) AS window_start,
        epoch_ms(max(ts) OVER whole + 10000) AS window_end
    FROM (SELECT *, sum(opens::INT) OVER (PARTITION BY bidder ORDER BY ts) AS number
        FROM (SELECT *, ts - lag(ts, 1, ts) OVER (PARTITION BY bidder ORDER BY ts) > 10000 AS opens FROM bid))
    WINDOW whole AS (PARTITION BY bidder, number))"""
# What DuckDB reads in place of our window functions.
SPELLINGS = {
    **{f"TUMBLE({topic}, ts, INTERVAL '10 seconds')": windows(topic, 10000, 10000) for topic in COLUMNS},
    "HOP(bid, ts, INTERVAL '2 seconds', INTERVAL '10 seconds')": windows("bid", 2000, 10000),
    "SESSION(bid, ts, INTERVAL '10 seconds')": SESSIONS,
}
RANKS = ["true", "price < 10000", "price >= 10000 AND price < 1000000", "price >= 1000000"]
BIDS, BIDDERS, AUCTIONS = (
    ", ".join(f"count({what}) FILTER (WHERE {rank}) AS {name}{index}" for index, rank in enumerate(RANKS))
    for what, name in [("*", "bids"), ("DISTINCT bidder", "bidders"), ("DISTINCT auction", "auctions")]
)
DAY = "strftime(epoch_ms(ts), '%Y-%m-%d')"
QUERIES = {
    "q0": "SELECT auction, bidder, price, ts, extra FROM bid",
    "q1": "SELECT auction, bidder, 0.908 * price AS price, ts, extra FROM bid",
    "q2": "SELECT auction, price FROM bid WHERE auction % 123 = 0",
    "q3": """SELECT p.name, p.city, p.state, a.id FROM auction a JOIN person p ON a.seller = p.id
        AND epoch_ms(p.ts) BETWEEN epoch_ms(a.ts) - INTERVAL '1 hour' AND epoch_ms(a.ts)
        WHERE a.category = 10 AND p.state IN ('OR', 'ID', 'CA')""",
    "q5": """WITH counts AS (SELECT auction, window_start, count(*) AS bids
            FROM HOP(bid, ts, INTERVAL '2 seconds', INTERVAL '10 seconds') GROUP BY auction, window_start)
        SELECT c.auction, c.bids FROM counts c
        JOIN (SELECT window_start, max(bids) AS most FROM counts GROUP BY window_start) m
        ON c.window_start = m.window_start AND c.bids >= m.most""",
    "q7": """SELECT b.auction, b.price, b.bidder, b.ts FROM bid b
        JOIN (SELECT max(price) AS top, window_end FROM TUMBLE(bid, ts, INTERVAL '10 seconds') GROUP BY window_end) m
        ON b.price = m.top AND epoch_ms(b.ts) BETWEEN m.window_end - INTERVAL '10 seconds' AND m.window_end""",
    "q8": """SELECT p.id, p.name, p.window_start
        FROM (SELECT id, name, window_start FROM TUMBLE(person, ts, INTERVAL '10 seconds') GROUP BY ALL) p
        JOIN (SELECT seller, window_start FROM TUMBLE(auction, ts, INTERVAL '10 seconds') GROUP BY ALL) a
        ON p.id = a.seller AND p.window_start = a.window_start""",
    "q11": """SELECT bidder, count(*) AS bids, window_start, window_end FROM SESSION(bid, ts, INTERVAL '10 seconds')
        GROUP BY bidder, window_start, window_end""",
    "q13": """SELECT b.auction, b.bidder, b.price, s.value FROM bid b
        ASOF JOIN side s ON b.auction % 10000 = s.key AND b.ts >= s.ts""",
    "q14": """SELECT auction, bidder, 0.908 * price AS euros,
            CASE WHEN hour(epoch_ms(ts)) BETWEEN 8 AND 18 THEN 'day'
                WHEN hour(epoch_ms(ts)) NOT BETWEEN 7 AND 19 THEN 'night' ELSE 'other' END AS period,
            length(extra) - length(replace(extra, 'c', '')) AS letters
        FROM bid WHERE 0.908 * price > 1000000 AND 0.908 * price < 50000000""",
    "q15": f"SELECT {DAY} AS date, {BIDS}, {BIDDERS}, {AUCTIONS} FROM bid GROUP BY date",
    "q16": f"""SELECT channel, {DAY} AS date, max(strftime(epoch_ms(ts), '%H:%M')) AS last,
        {BIDS}, {BIDDERS}, {AUCTIONS} FROM bid GROUP BY channel, date""",
    "q17": f"""SELECT auction, {DAY} AS date, {BIDS}, min(price) AS low, max(price) AS high, avg(price) AS mean,
        sum(price) AS total FROM bid GROUP BY auction, date""",
    "q18": """SELECT auction, bidder, price, ts FROM bid
        QUALIFY row_number() OVER (PARTITION BY bidder, auction ORDER BY ts DESC) = 1""",
    "q20": """SELECT b.auction, b.bidder, b.price, a.item, a.seller FROM bid b JOIN auction a ON b.auction = a.id
        AND epoch_ms(a.ts) BETWEEN epoch_ms(b.ts) - INTERVAL '1 hour' AND epoch_ms(b.ts) WHERE a.category = 10""",
    "q21": """SELECT auction, bidder, price, channel,
            CASE lower(channel) WHEN 'apple' THEN '0' WHEN 'google' THEN '1' WHEN 'facebook' THEN '2'
                WHEN 'baidu' THEN '3' ELSE regexp_extract(url, '(&|^)channel_id=([^&]*)', 2) END AS channel_id
        FROM bid WHERE regexp_matches(url, '(&|^)channel_id=') OR lower(channel) <> 'other'""",
    "q22": """SELECT auction, bidder, price, split_part(url, '/', 4) AS one, split_part(url, '/', 5) AS two,
        split_part(url, '/', 6) AS three FROM bid""",
}


def for_duckdb(sql):
    for ours, duck in SPELLINGS.items():
        sql = sql.replace(ours, duck)
    return sql
