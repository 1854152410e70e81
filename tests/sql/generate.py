"""Generates disordered records, and queries in two spellings: ours and DuckDB's."""

import dataclasses
import re

START = 1_700_000_000_000
PARTITIONS = 3
# A record arrives at most this many milliseconds after its time.
DISORDER = 4000
COLUMNS = {
    **dict.fromkeys(["id", "ts", "g", "v", "big", "p", "upper_p"], "BIGINT"),
    **dict.fromkeys(["k", "s"], "VARCHAR"),
    "d": "DOUBLE",
    "flag": "BOOLEAN",
    "o": "STRUCT(x BIGINT, tags VARCHAR[])",
}
# In a query, this is the time with the rule for ties: by partition, and then by offset.
TURN = "<turn>"
TEXTS = ["", " ", "a", "Ab", "abc abc", " pad ", "a,b,,c", "12", "-7", "2.5", "1e3", "true"]
TEXTS += ["Straße", "日本語", 'q"\\', "😀%_"]
BIG = [0, 1, -1, 127, 128, 2**31 - 1, 2**31, -(2**31), 3037000500, 2**62, 2**63 - 1, -(2**63)]
# The forms of each type. A capital letter in braces is an operand: Integer, Double, eXact, Text, Boolean, Moment.
FORMS = {
    "I": """({I} + {I}); ({I} - {I}); ({I} % 9 * ({I} % 9)); ({I} // nullif({I}, 0)); ({I} % nullif({I}, 0)); (- {I})
        abs({I}); length({T}); strlen({T}); strpos({T}, {T}); CAST(sign({D}) AS BIGINT)
        greatest({I}, {I}); least({I}, {I})
        TRY_CAST({D} AS BIGINT); CAST({X} AS BIGINT); CAST({B} AS BIGINT); TRY_CAST(s AS BIGINT); round({I}, -1)
        year({M}); quarter({M}); month({M}); week({M}); day({M}); hour({M}); minute({M}); second({M}); dayofweek({M})
        dayofyear({M}); extract(isodow FROM {M}); date_part('millisecond', {M}); epoch_ms({M}); ({I} & 6)
        date_diff('hour', {M}, {M}); date_diff('month', {M}, {M}); date_diff('week', {M}, {M}); len(o.tags)
        (CAST({M} AS DATE) - DATE '2023-01-01'); (CASE {I} WHEN 1 THEN {I} WHEN 2 THEN 7 END)""",
    "D": """({D} + {D}); ({D} - {I}); ({D} * {X}); ({I} / nullif({I}, 0)); ({D} / 4); ({D} % 3); abs({D}); floor({D})
        ceil({D}); round({D}); round({D}, 1); trunc({D}); sqrt(abs({D})); ln(abs({D}) + 1); pow({I} % 5, 2); epoch({M})
        CAST({I} AS DOUBLE); TRY_CAST(s AS DOUBLE); greatest({D}, {D}); ({D} // 2)""",
    "X": """({I} % 1000 * 0.908); ({X} + {X}); ({X} - 0.5); round({X}, 1); CAST(d AS DECIMAL(12, 1)); abs({X})
        CAST({X} AS DECIMAL(18, 2)); floor({X}); ceil({X}); ({X} % 1.5)""",
    "T": """({T} || {T}); concat({T}, {I}, {B}); concat_ws('-', {T}, {T}); upper({T}); lower({T}); trim({T})
        ltrim({T}, 'a '); rtrim({T}); substring({T}, {I} % 6); substring({T}, {I} % 6, {I} % 4); left({T}, {I} % 5)
        right({T}, {I} % 5); lpad({T}, 6, '*-'); rpad({T}, 3, '.'); replace({T}, 'a', {T}); repeat({T}, 2); reverse({T})
        split_part({T}, ',', {I} % 4); md5({T}); CAST({I} AS VARCHAR); CAST(d AS VARCHAR); CAST({M} AS VARCHAR)
        CAST(v * 0.25 AS VARCHAR); strftime({M}, '%Y/%m/%d %H:%M:%S.%g %a %b %j %I%p'); o.tags[{I} % 3]
        regexp_extract({T}, '([a-c]+)(.)', 2); regexp_replace({T}, '([ab])', '<\\1>', 'g')
        CAST(CAST({M} AS DATE) AS TEXT)""",
    "B": """({B} AND {B}); ({B} OR {B}); (NOT {B}); ({I} < {I}); ({I} = {I}); ({D} >= {I}); ({X} > {I}); ({T} <> {T})
        (CAST({T} AS VARCHAR) <= {T})
        ({M} < {M}); ({I} IS NULL); ({T} IS NOT NULL); ({B} IS NOT TRUE); ({I} IS DISTINCT FROM {I})
        ({T} || {I} + v * g % 5 - {I} = {T} OR NOT {I} // 2 < {I} AND {I} + 1 & 3 | 4 = 5)
        ({I} BETWEEN {I} AND {I}); ({I} IN (1, 2, {I})); ({I} NOT IN (3, NULL)); ({T} LIKE 'a%'); ({T} ILIKE '_B%')
        ({T} NOT LIKE '%!%%' ESCAPE '!'); contains({T}, 'b'); starts_with({T}, {T}); ends_with({T}, 'c')
        regexp_matches({T}, '^[a-z]+$'); TRY_CAST(s AS BOOLEAN); ({M} > '2023-11-14 22:13:50')""",
    "M": """({M} + INTERVAL 90 MINUTE); ({M} - INTERVAL '3 days'); ({M} + INTERVAL (v) DAY); date_trunc('minute', {M})
        date_trunc('week', {M}); date_trunc('quarter', {M}); time_bucket(INTERVAL '7 seconds', {M})
        (({M} - INTERVAL (id) HOUR)::TIMESTAMP AT TIME ZONE 'America/New_York' AT TIME ZONE 'Asia/Kolkata')::TIMESTAMP
        CAST(CAST({M} AS VARCHAR) AS TIMESTAMP); strptime(strftime({M}, '%d.%m.%Y %H'), '%d.%m.%Y %H')""",
}
ANY_TYPE = ["coalesce({0}, {0})", "nullif({0}, {0})", "(CASE WHEN {{B}} THEN {0} ELSE {0} END)", "if({{B}}, {0}, {0})"]
LEAVES = {
    "I": ["v", "g", "id", "o.x", "CAST(3 AS BIGINT)", '"p"', '"P"'],
    "D": ["d"],
    "X": ["CAST(v AS DECIMAL(9, 2))", "1.25"],
    "T": ["s", "s", "k", "'a'"],
    "B": ["flag", "(v > 0)"],
    "M": ["epoch_ms(ts)"],
}
# These may overflow or not convert. DuckDB then fails the query, so both sides ask for NULL instead.
RISKY = """big + v; big - v; big * v; - big; abs(big); v // g; v % g; big // v; big * big; CAST(big AS INTEGER)
    CAST(big AS TINYINT); CAST(big AS DECIMAL(12, 2)); CAST(big * 1e0 AS BIGINT); CAST(s AS DECIMAL(4, 1))
    v / g; d // g; d % g; CAST(big AS HUGEINT) * big; sqrt(d); CAST(s AS SMALLINT)"""


@dataclasses.dataclass
class Query:
    kind: str
    # A SELECT over the topics `a` and `b`.
    ours: str
    duck: str
    # Whether later rows replace earlier ones with the same key.
    is_updating: bool = False


def choices(text):
    return [form.strip() for line in text.splitlines() for form in line.split(";")]


def records(random, count):
    """(partition, value) pairs in order of arrival. Times often tie, and often are on a window's edge."""
    values = []
    steps = random.sample(range(count * 2), count * 2 // 3)
    for index, step in enumerate(random.choices(steps, k=count)):
        value = {
            "k": random.choice(["red", "green", "blue", "Red", "7"]),
            "g": random.randrange(4),
            "v": random.randrange(-20, 60),
            "p": random.randrange(9),
            "P": random.randrange(100, 109),
            "big": random.choice(BIG),
            "d": random.randrange(-200, 400) / 4,
            "s": random.choice(TEXTS),
            "flag": random.random() < 0.5,
            "o": {"x": random.randrange(5), "tags": random.sample(TEXTS, random.randrange(3))},
        }
        value = {name: item if random.random() < 0.95 else None for name, item in value.items()}
        value = {name: item for name, item in value.items() if random.random() < 0.97}
        values.append({"id": index, "ts": START + step * 100, **value})
    values.sort(key=lambda value: value["ts"] + random.randrange(DISORDER))
    return [(random.randrange(PARTITIONS), value) for value in values]


def expression(random, kind, depth):
    if depth == 0 or random.random() < 0.15:
        return random.choice(LEAVES[kind])
    form = random.choice(choices(FORMS[kind]))
    if random.random() < 0.12 and kind != "X":
        form = random.choice(ANY_TYPE).format("{" + kind + "}")
    parts = form.split("{")
    return parts[0] + "".join(expression(random, part[0], depth - 1) + part[2:] for part in parts[1:])


def aggregates(random):
    def one():
        integer, text = expression(random, "I", 1), expression(random, "T", 1)
        plain = ["count(*)", f"count({text})", f"sum({integer})", "sum(big)", "sum(d)", "sum(v * 0.5)", "avg(d)"]
        plain += [f"avg({integer})", f"min({text}::TEXT)", f"max({integer})", "min(d)", "max(epoch_ms(ts))"]
        plain += [f"first({text} ORDER BY {TURN})", f"last(v ORDER BY g DESC, {TURN})"]
        plain += [f"arg_min(s, {TURN})", "arg_max(d, id)"]
        plain += ["stddev(d)", "var_pop(v)", "median(v)", "median(v * 0.25)", "quantile_disc(s::TEXT, 0.3)"]
        plain += ["quantile_cont(d, [0.25, 1])", "percentile_disc(0.9) WITHIN GROUP (ORDER BY v)"]
        call = random.choice([*plain, f"count(DISTINCT {text})", "count(DISTINCT v)", "sum(DISTINCT v)"])
        return call + (f" FILTER (WHERE {expression(random, 'B', 1)})" if random.random() < 0.2 else "")

    return ", ".join(f"{one()} AS c{index}" for index in range(random.randint(1, 4)))


class Generator:
    """The parts that the kinds of queries share."""

    def __init__(self, random, lateness):
        self.random, self.lateness = random, lateness
        self.where = expression(random, "B", 2) if random.random() < 0.4 else "true"
        keys = random.sample(["k", "g", "flag", "v % 3", "o.x"], random.randrange(3))
        self.keys = "".join(f"{key}, " for key in keys)
        self.named = "".join(f"{key} AS k{index}, " for index, key in enumerate(keys))
        self.aggregates = aggregates(random)
        self.having = random.choice(["", "", " HAVING count(*) > 1"])
        self.join = random.choice(["JOIN", "LEFT JOIN"])
        self.on = random.choice(["x.k = y.k", "y.g = x.g AND x.k = y.k", "x.v % 7 = y.g"])
        self.size = random.choice([700, 1000, 5000, 20000])

    def on_time(self, table):
        return f"(SELECT * FROM {table} WHERE ts >= newest - {self.lateness})"

    def windows(self, table, slide, size):
        """The rows of a table in each window that was open when they came."""
        start = f"(ts // {slide} - step) * {slide}"
        return (
            f"(SELECT *, epoch_ms({start}) AS window_start, epoch_ms({start} + {size}) AS window_end "
            f"FROM {table}, range({size // slide + 1}) steps(step) "
            f"WHERE {start} + {size} > greatest(ts, newest - {self.lateness}))"
        )

    def tumble(self, table):
        return f"TUMBLE({table}, ts, {interval(self.size)})", self.windows(table, self.size, self.size)

    def by_window(self, source):
        return (
            f"SELECT {self.named}window_start, window_end, {self.aggregates} FROM {source} WHERE {self.where} "
            f"GROUP BY {self.keys}window_start, window_end{self.having}"
        )

    def project(self):
        columns = [expression(self.random, self.random.choice("IDXTBM"), 3) for _ in range(4)]
        columns.append(f"try({self.random.choice(choices(RISKY))})")
        listed = ", ".join(f"{column} AS c{index}" for index, column in enumerate(columns))
        return [f"SELECT id, {listed} FROM a WHERE {self.where}"] * 2

    def tumbling(self):
        return map(self.by_window, self.tumble("a"))

    def hopping(self):
        slide = self.size // self.random.choice([2, 4]) + self.random.choice([0, 100])
        ours = f"HOP(a, ts, {interval(slide)}, {interval(self.size)})"
        return map(self.by_window, [ours, self.windows("a", slide, self.size)])

    def session(self):
        gap = self.random.choice([200, 500, 2000])
        over = f"PARTITION BY {self.keys}true ORDER BY ts"
        rows = f"SELECT *, ts - lag(ts, 1, ts) OVER ({over}) > {gap} AS opens"
        rows += f" FROM {self.on_time('a')} WHERE {self.where}"
        numbered = f"SELECT *, sum(opens::INT) OVER ({over}) AS number FROM ({rows})"
        whole = f"OVER (PARTITION BY {self.keys}number)"
        bounds = f"epoch_ms(min(ts) {whole}) AS window_start, epoch_ms(max(ts) {whole} + {gap}) AS window_end"
        return map(self.by_window, [f"SESSION(a, ts, {interval(gap)})", f"(SELECT *, {bounds} FROM ({numbered}))"])

    def cascade(self):
        """Windows over the rows of smaller windows."""
        inner = "(SELECT k, window_start AS t, sum(v) AS total FROM {} GROUP BY k, window_start)"
        ours, duck = (inner.format(source) for source in self.tumble("a"))
        listed, size = "max(total) AS top, count(*) AS n", self.size * 3
        return (
            f"SELECT window_start, {listed} FROM TUMBLE({ours}, t, {interval(size)}) GROUP BY window_start",
            f"SELECT epoch_ms(epoch_ms(t) // {size} * {size}) AS window_start, {listed} FROM {duck} GROUP BY 1",
        )

    def bounded(self, other):
        low = self.random.choice([-2000, -300, 0, 500])
        high = low + self.random.choice([100, 1000, 3000])
        form = self.random.choice(["y.ts BETWEEN x.ts + {} AND x.ts + {}", "y.ts > x.ts + {} AND x.ts + {} > y.ts"])
        more = self.random.choice(["", " AND x.v < y.v", " AND y.flag"]) + self.random.choice(["", " WHERE y.d > 0"])
        text = f"{{}} x {self.join} {{}} y ON {self.on} AND {form}{more}"
        return text.format("a", other, interval(low), interval(high)), text.format(
            self.on_time("a"), self.on_time(other), low, high
        )

    def interval_join(self):
        listed = "x.id AS one, y.id AS two, x.v + y.o.x AS total, y.s"
        return [f"SELECT {listed} FROM {source}" for source in self.bounded(self.random.choice("ab"))]

    def join_then_window(self):
        ours, duck = (f"(SELECT x.ts, y.v FROM {source})" for source in self.bounded("b"))
        listed, size = "count(*) AS n, sum(v) AS total", self.size
        return (
            f"SELECT window_start, {listed} FROM TUMBLE({ours}, ts, {interval(size)}) GROUP BY 1",
            f"SELECT epoch_ms(ts // {size} * {size}) AS window_start, {listed} FROM {duck} GROUP BY 1",
        )

    def window_join(self):
        self.size = min(self.size, 5000)
        text = f"SELECT x.id AS one, y.id AS two, x.window_end FROM {{}} x {self.join} {{}} y ON {self.on}"
        text += " AND x.window_start = y.window_start"
        return [text.format(*pair) for pair in zip(self.tumble("a"), self.tumble("b"), strict=True)]

    def look_up(self):
        shifted = f"epoch_ms(x.ts) + {interval(self.random.choice([-900, 1500]))} >= epoch_ms(y.ts)"
        on = f"{self.on} AND {self.random.choice(['x.ts >= y.ts', 'y.ts < x.ts', shifted])}"
        text = f"SELECT x.id AS one, y.id AS two, y.d FROM {{}} x ASOF {self.join} {{}} y ON {on}"
        keys = ", ".join(re.findall(r"y\.(\w+)", self.on))
        versions = f"(SELECT * FROM b QUALIFY row_number() OVER (PARTITION BY {keys}, ts ORDER BY turn DESC) = 1)"
        return text.format("a", "b"), text.format(self.on_time("a"), versions)

    def moving(self):
        frames = ["ROWS 3 PRECEDING", "ROWS BETWEEN 90 PRECEDING AND 2 PRECEDING"]
        frames += ["ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING"]
        folds = ["sum(v)", "count(s)", "avg(d)", "min(s::TEXT)", "stddev(v)"]
        edges = ["first_value(v)", "last_value(s IGNORE NULLS)"]
        calls = [f"{self.random.choice(folds + edges)} OVER (r {frame})" for frame in frames]
        # These frames hold all rows of a time, which DuckDB has in any order.
        calls += [f"{self.random.choice(folds)} OVER (w {it})" for it in ["", f"RANGE {interval(self.size)} PRECEDING"]]
        calls += ["lag(s) OVER r", "lag(v, 2, -g) OVER r", f"row_number() OVER (ORDER BY epoch_ms({TURN}))"]
        listed = ", ".join(f"{call} AS c{index}" for index, call in enumerate(calls))
        window = f"(PARTITION BY {self.keys}true ORDER BY epoch_ms({{}}))"
        rest = f"WHERE {self.where} WINDOW w AS {window.format('ts')}, r AS {window.format(TURN)}"
        return [f"SELECT id, {listed} FROM {source} {rest}" for source in ["a", self.on_time("a")]]

    def top(self):
        call, more = self.random.choice([("row_number", ", s::TEXT NULLS FIRST, id"), ("rank", ""), ("dense_rank", "")])
        place = f"{call}() OVER (PARTITION BY {self.keys}window_start ORDER BY v // 9 DESC{more})"
        return [f"SELECT id, {place} AS nth FROM {source} QUALIFY nth <= 3" for source in self.tumble("a")]

    def over_windows(self):
        listed = """k, window_start, sum(v) - lag(sum(v)) OVER (PARTITION BY k ORDER BY window_start) AS change,
            sum(count(*)) OVER (ORDER BY window_start) AS so_far"""
        return [f"SELECT {listed} FROM {source} GROUP BY k, window_start" for source in self.tumble("a")]

    def united(self):
        both = "(SELECT ts, v FROM {} UNION ALL SELECT ts, - g FROM {} WHERE flag)"
        ours, duck, size = both.format("a", "b"), both.format(self.on_time("a"), self.on_time("b")), self.size
        return (
            f"SELECT window_start, sum(v) AS total FROM TUMBLE({ours}, ts, {interval(size)}) GROUP BY 1",
            f"SELECT epoch_ms(ts // {size} * {size}) AS window_start, sum(v) AS total FROM {duck} GROUP BY 1",
        )

    def quoted(self):
        """Our side has its numbers as text."""
        text = "SELECT window_start, max({0})::DOUBLE AS high, first(id ORDER BY {0}, id) AS low, "
        text += "quantile_disc({0}, 0.4)::DOUBLE AS middle, count(*) FILTER (WHERE {0} < {1}) AS below"
        text += " FROM {2} GROUP BY window_start"
        ours, duck = self.tumble("a")
        return text.format("(d || '0')", "(v || '')", ours), text.format("d", "v", duck)

    def unnested(self):
        forms = ["unnest(o.tags) AS tag FROM a", "tag, nth FROM a, UNNEST(o.tags) WITH ORDINALITY AS u(tag, nth)"]
        forms.append("o.*, u.n FROM a CROSS JOIN UNNEST([v, g]) AS u(n) WHERE o.x > n")
        return [f"SELECT id, {self.random.choice(forms)}"] * 2

    def earliest(self):
        text = f"SELECT id, s FROM {{}} WHERE {self.where}"
        text += f" QUALIFY row_number() OVER (PARTITION BY v ORDER BY {TURN}) = 1"
        return text.format("a"), text.format(self.on_time("a"))

    def distinct(self):
        return [f"SELECT DISTINCT {self.named}s FROM a WHERE {self.where}"] * 2

    def running(self):
        group = f" GROUP BY {self.keys[:-2]}" if self.keys else ""
        return [f"SELECT {self.named}{self.aggregates} FROM a WHERE {self.where}{group}{self.having}"] * 2

    def latest(self):
        return [f"SELECT v, id FROM a QUALIFY row_number() OVER (PARTITION BY v ORDER BY {TURN} DESC) = 1"] * 2

    def two_cases(self):
        """The fields `p` and `P` pass a subquery, and some records lack one."""
        forms = ["id, p * 2 AS p, P", 'id, P + 1 AS "P", "p"']
        forms += ['* REPLACE ("p" * 2 AS "p")', '* EXCLUDE ("P"), - P AS P']
        ticks = f"WITH ticks AS (SELECT {self.random.choice(forms)} FROM a)"
        return [f'{ticks} SELECT id, "p" * "P" AS worth FROM ticks WHERE "P" IS DISTINCT FROM "p"'] * 2

    def united_ties(self):
        """The left side of a union comes first."""
        both = "(SELECT ts, id, {} FROM {} UNION ALL SELECT ts, - id, {} FROM {})"
        ours = both.format(0, "a", 0, "b")
        duck = both.format("turn", self.on_time("a"), "turn + 1e9", self.on_time("b"))
        text = "SELECT window_start, first(id ORDER BY {0}) AS opens, last(id ORDER BY {0}) AS closes"
        text += " FROM {1} GROUP BY 1"
        duck = f"(SELECT *, epoch_ms(ts // {self.size} * {self.size}) AS window_start FROM {duck})"
        return text.format("ts", f"TUMBLE({ours}, ts, {interval(self.size)})"), text.format("ts, turn", duck)


KINDS = """project tumbling project hopping session project cascade interval_join join_then_window window_join look_up
    project earliest distinct running latest moving top over_windows united unnested quoted
    two_cases united_ties""".split()


def interval(millis):
    return f"INTERVAL '{millis} milliseconds'"


def query(random, kind, lateness=None):
    """With a lateness below DISORDER some records are late, and DuckDB's spelling leaves out the same ones."""
    lateness = random.choice([0, 1000, DISORDER]) if lateness is None else lateness
    if kind == "look_up":
        # A late row of a table still applies, but only to the rows that happen to be answered after it.
        lateness = max(lateness, DISORDER)
    ours, duck = getattr(Generator(random, lateness), kind)()
    # DuckDB can't tell names apart by their case.
    ours, duck = ours.replace(TURN, "ts"), re.sub(r"\bP\b", "upper_p", duck.replace(TURN, "turn"))
    return Query(kind, f"{ours} WITH (lateness = '{lateness} ms')", duck, kind in ("running", "latest"))
