//! Replayed records mean the same in their target, or the replay refuses.

use super::*;

const DAY_MS: i64 = 86_400_000;
const TRADE: &str = "{\"price\":10125,\"size\":5}\n";

impl Market {
    fn registry(&self) -> String {
        format!("http://{}/registry", self.broker.admin)
    }

    /// Registers a record of two numbers. It gets the id 1 of the subject's context.
    fn register(&self, subject: &str, fields: [&str; 2]) {
        let fields = fields.map(|name| json!({"name": name, "type": "long"}));
        let schema = json!({"type": "record", "name": "Trade", "fields": fields});
        let http = self.http();
        let body = json!({"schema": schema.to_string()});
        let line = format!("POST /registry/subjects/{subject}/versions");
        eventually("the registry serves", || {
            http.outside_the_api().call(&line, &body).1["id"] == 1
        });
    }

    /// Id 1 has price and size in the context of `t`, and the reverse in the default one.
    fn with_a_trade_in_a_context() -> Market {
        let market = Market::with_services();
        market.register("other", ["size", "price"]);
        market.register(":.east:t-value", ["price", "size"]);
        market.good("topic create t -p 1 --set schema.context=.east");
        let registry = market.registry();
        let produce = ["topic", "produce", "t", "--encode", "--registry", &registry];
        good(market.address(), &produce, TRADE.as_bytes());
        market
    }

    fn decoded(&self, topic: &str) -> String {
        let line = format!("topic consume {topic} --registry {}", self.registry());
        self.good(&line).out
    }
}

#[test]
fn schema_ids_keep_their_meaning_in_one_cluster() {
    let market = Market::with_a_trade_in_a_context();
    market.good("topic replay t --prefix new.");
    assert_eq!(market.decoded("new.t"), TRADE);
    market.good("topic create old.t -p 1");
    let registry = market.registry();
    let line = format!("topic replay t --prefix old. --registry {registry}");
    market.refuses(&line, "id 1 names another schema for readers of old.t");
    assert!(market.records("old.t").is_empty());
    market.good(&format!("{line} --ignore-schemas"));
    let merged = format!("topic replay t old.t --into both --registry {registry}");
    market.refuses(&merged, "names another schema for readers of both");
    let unknown = format!("topic consume t -f %o --context .west --registry {registry}");
    market.refuses(&unknown, "the bytes of 1 value with a schema id");
}

#[test]
fn schema_ids_keep_their_meaning_in_another_cluster() {
    let source = Market::with_a_trade_in_a_context();
    let target = Market::with_services();
    target.register("other", ["size", "price"]);
    let line = format!(
        "topic replay t --target {} --registry {} --target-registry {}",
        target.address(),
        source.registry(),
        target.registry()
    );
    source.refuses(&line, "id 1 names no schema for readers of t");
    target.good("topic create t -p 1");
    source.refuses(&line, "id 1 names another schema for readers of t");
    target.register(":.imported:t-value", ["price", "size"]);
    target.good("topic alter t --set schema.context=.imported");
    source.good(&line);
    assert_eq!(target.decoded("t"), TRADE);
}

#[test]
fn kept_timestamps_are_kept_or_refused() {
    let market = Market::new();
    market.good("topic create t -p 1 --set retention.ms=-1");
    market.write("t", &[(0, -30 * DAY_MS, "a"), (0, 2 * 3_000_000, "b")]);
    let replay = |into| format!("topic replay t --timestamps keep --speed max --into {into}");
    for (name, setting) in [
        ("stamping", "message.timestamp.type=LogAppendTime"),
        ("brief", "retention.ms=7d"),
        ("recent", "message.timestamp.before.max.ms=1d"),
        ("punctual", "message.timestamp.after.max.ms=1"),
    ] {
        market.good(&format!("topic create {name} --set {setting}"));
        market.refuses(&replay(name), setting.split_once('=').unwrap().0);
        assert!(market.records(name).is_empty());
    }
    market.good("cluster config set log.message.timestamp.before.max.ms=1d");
    market.refuses(&replay("new"), "takes none that old");
    market.refuses("topic describe new", "does not exist");
    market.good("cluster config unset log.message.timestamp.before.max.ms");
    market.good("cluster config set log.message.timestamp.type=LogAppendTime");
    market.good(&replay("new"));
    assert_eq!(market.records("new"), market.records("t"));
    // Thirty days of age, and the default of seven.
    let topic = ConfigResource::Topic("new".to_owned());
    eventually("the retention covers the records", || {
        let settings = client(market.address()).describe_configs(&topic, false);
        let mut settings = settings.unwrap().into_iter();
        let retention = settings.find(|it| it.name == "retention.ms").unwrap();
        retention.value.unwrap().parse::<i64>().unwrap() / DAY_MS == 37
    });
}

#[test]
fn a_compacted_target_is_refused_for_records_without_keys() {
    let market = Market::new();
    market.good("topic create t -p 1");
    market.write("t", &[(0, 0, "keyed")]);
    good(market.address(), &["topic", "produce", "t"], b"bare\n");
    market.good("topic create latest --set cleanup.policy=compact");
    let line = "topic replay t --into latest --speed max";
    market.refuses(line, "some records have no key");
    assert!(market.records("latest").is_empty());
}

#[test]
fn the_time_in_a_header_has_a_unit() {
    let market = Market::new();
    market.good("topic create t -p 1");
    for us in [1_797_604_200_000_000_i64, 1_797_604_202_000_000] {
        let produce = ["topic", "produce", "t", "-H", &format!("at={us}")];
        good(market.address(), &produce, b"x\n");
    }
    let replay = "topic replay t --into copy --dry-run --format json --time-header at";
    let capture = "perf capture t --time-header at";
    for (line, words) in [(replay, "\"seconds\":2.0"), (capture, "\n2000000000 0 ")] {
        market.refuses(line, "give its unit with --time-unit");
        let out = market.good(&format!("{line} --time-unit us")).out;
        assert!(out.contains(words), "{out}");
    }
}

#[test]
fn a_replay_goes_on_after_ctrl_c_or_a_crash() {
    let market = Market::new();
    market.good("topic create t -p 2");
    // The pause keeps the first run from ending. A time goes back on each side of it.
    let early = [(0, 10, "a"), (0, 0, "b"), (1, 10, "c")];
    let late = [(1, 900_000, "d"), (1, 5, "e"), (0, 900_001, "f")];
    market.write("t", &[early, late].concat());
    let values = |topic: &str| -> String {
        let records = market.records(topic);
        let values = records.iter().map(|it| it["value"].as_str().unwrap());
        values.collect()
    };

    let replay = market.begin("topic replay t --prefix new.");
    eventually("the pause has begun", || {
        let consume = ["topic", "consume", "new.t"];
        run(market.address(), &consume, b"").out.lines().count() == 3
    });
    signal(replay.id(), "KILL");
    replay.end_by_itself();
    let resume = "topic replay t --prefix new. --speed max --resume";
    // The second time, nothing is left.
    for _ in 0..2 {
        market.good(resume);
        assert_eq!(values("new.t"), "abfcde");
    }
    market.refuses(&format!("{resume} --from 1"), "does not hold exactly");
    market.refuses(&format!("{resume} --from -2h"), "moved with the clock");

    market.good("topic create used -p 1");
    market.write("used", &[(0, 0, "x")]);
    let replay = market.begin("topic replay t --into used --from -2h");
    eventually("the replay has begun", || values("used").len() > 1);
    replay.interrupt();
    let said = replay.end_by_itself().errors;
    let flags = said.trim().rsplit_once("repeat it with ").unwrap().1;
    assert!(flags.contains("--former-ends=1 --from=time"), "{said}");
    let line = "topic replay t --into used --speed max";
    market.refuses(&format!("{line} --resume"), "does not hold exactly");
    market.good(&format!("{line} {flags}"));
    assert_eq!(values("used"), "xabcdef");
}
