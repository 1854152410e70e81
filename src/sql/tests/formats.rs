//! The registry's formats, and the golden bytes of shuffle and changelog records.

use streambus_schemas::{Format, Schema, SchemaId};

use super::texts;
use crate::{Destination, Halt, Local, Output, Plan, Record, Task, TaskConfig, compile};

/// Plan version 1. After a release these never change. The shuffle records stand before the bar.
const GOLDEN: [(&str, &str); 7] = [
    (
        "SELECT k, count(DISTINCT v), avg(v), min(k) FROM TUMBLE(a, ts, INTERVAL 1 \
         SECOND) GROUP BY k, window_end",
        "010100fe887a0309016100000203060209016103000306 0100000001cfbfe10400 | \
         010209016180000000000f423f000306=feffffffffffffffff01 \
         010109016180000000000f423f=fe887a00fe887a020002030602090161 \
         0100=feffffffffffffffff01cfbfe104000001cfbfe10400",
    ),
    (
        "SELECT sum(v * 0.5) FROM SESSION(a, ts, INTERVAL 1 SECOND) GROUP BY k, window_end",
        "010100b06d030901610208010000000000000000000000000000000f 0100000001cfbfe10400 | \
         01030901618000000000001b588000000000000000=b06d0208010000000000000000000000000000000f \
         0100=feffffffffffffffff01cfbfe104000001cfbfe10400",
    ),
    (
        "SELECT k, max(v / 2) FROM a GROUP BY k WITH (expiry = '1 day')",
        "010100000309016102073ff8000000000000 0100000001fface20400 | \
         0101090161=feffbadd8305010002073ff8000000000000 \
         0100=feffffffffffffffff01fface204000001fface20400",
    ),
    (
        "SELECT a.v, b.o, a._timestamp FROM a LEFT JOIN b ON a.k = b.k AND b.ts \
         BETWEEN a.ts AND a.ts + INTERVAL 1 SECOND",
        "010100b06d0309016103060400 0100000001cfbfe10400 010101b06d030901610a025b5d \
         0100010001cfbfe10400 | 01040901618000000000001b588000000000000000=b0f67a0103060400 \
         01050901618000000000001b588000000000000000=b06d010a025b5d \
         0100=feffffffffffffffff01cfbfe104000001cfbfe10400010001cfbfe10400",
    ),
    (
        "SELECT a.v, b.v FROM a ASOF JOIN b ON a.k = b.k AND a.ts >= b.ts",
        "010100b06d030901610306 0100000001cfbfe10400 010101b06d030901610306 \
         0100010001cfbfe10400 | 01030901618000000000001b588000000000000000=b06d0306 \
         01050901618000000000001b58=feffffffffffffffff01010306 \
         0100=feffffffffffffffff01cfbfe104000001cfbfe10400010001cfbfe10400",
    ),
    (
        "SELECT v FROM a QUALIFY row_number() OVER (PARTITION BY k ORDER BY ts) = 1",
        "010100b06d030901610306 0100000001cfbfe10400 | 01030901618000000000001b58=b06d0306 \
         0100=feffffffffffffffff01cfbfe104000001cfbfe10400",
    ),
    (
        "SELECT DISTINCT v > 1, NULL, ts::DATE, INTERVAL (v) SECOND FROM a",
        "01010000090200050006809bee020200050006809bee02 | \
         01010200050006809bee02=feffffffffffffffff01",
    ),
];

/// Each text with its plan version and its bytes. The file has a text and its bytes in turn.
pub(super) fn golden() -> Vec<(&'static str, u32, &'static str)> {
    let mut all = GOLDEN.map(|(sql, bytes)| (sql, 1, bytes)).to_vec();
    for (version, file) in [
        (2, include_str!("golden/plan-2.txt")),
        (3, include_str!("golden/plan-3.txt")),
        (4, include_str!("golden/plan-4.txt")),
    ] {
        let lines: Vec<_> = file.lines().collect();
        all.extend(lines.chunks(2).map(|pair| (pair[0], version, pair[1])));
    }
    all
}

type Logged = Vec<(Vec<u8>, Vec<u8>)>;

/// The shuffle records of one input record for each topic, and the last stage's changelog.
pub(super) fn stored(sql: &str, version: u32) -> (Plan, Vec<Vec<u8>>, Logged) {
    let plan = super::planned(sql, version);
    let task = |stage| {
        Task::new(
            &plan,
            TaskConfig {
                stage,
                partition: 0,
                partitions: 1,
                shuffle_partitions: 1,
                state_bytes_max: 1 << 20,
            },
        )
    };
    let last = plan.stages().len() - 1;
    let mut out = Output::default();
    for mut source in (0..last).map(task) {
        let record = Record {
            key: Some(b"k"),
            value: Some(br#"{"k":"a","v":3,"ts":7,"o":[],"ns":"1970-01-01T00:00:00.007000123Z"}"#),
            ..Record::default()
        };
        source.process(&record, 0, &mut out).unwrap();
        source.set_position(1);
        source.flush(0, true, &mut out).unwrap();
    }
    let shuffled = out.iter().filter(|one| one.to != Destination::Changelog);
    let shuffled: Vec<_> = shuffled.map(|one| one.value.unwrap().to_vec()).collect();
    let mut receiver = task(last);
    out.clear();
    for value in &shuffled {
        receiver
            .process(
                &Record {
                    value: Some(value),
                    ..Record::default()
                },
                0,
                &mut out,
            )
            .unwrap();
    }
    receiver.flush(0, false, &mut out).unwrap();
    let logged = out.iter().filter(|one| one.to == Destination::Changelog);
    let logged = logged
        .map(|one| (one.key.unwrap().to_vec(), one.value.unwrap().to_vec()))
        .collect();
    (plan, shuffled, logged)
}

fn hex(bytes: &[u8]) -> String {
    data_encoding::HEXLOWER.encode(bytes)
}

#[test]
fn stored_records_have_their_golden_bytes() {
    let wrong = golden().into_iter().filter_map(|(sql, version, wanted)| {
        let (_, shuffled, logged) = stored(sql, version);
        let mut words: Vec<_> = shuffled.iter().map(|value| hex(value)).collect();
        words.push("|".to_owned());
        words.extend(
            logged
                .iter()
                .map(|(key, value)| format!("{}={}", hex(key), hex(value))),
        );
        (words.join(" ") != wanted).then(|| format!("\n{sql}\n{}", words.join(" ")))
    });
    let wrong: String = wrong.collect();
    assert!(wrong.is_empty(), "{wrong}");
}

#[test]
fn keys_go_to_their_golden_partitions() {
    let plan = compile("SELECT DISTINCT _offset FROM t").unwrap();
    let config = TaskConfig {
        stage: 0,
        partition: 0,
        partitions: 1,
        shuffle_partitions: 8,
        state_bytes_max: 0,
    };
    let mut task = Task::new(&plan, config);
    let mut out = Output::default();
    for offset in 0..24 {
        task.process(
            &Record {
                offset,
                value: Some(b"{}"),
                ..Record::default()
            },
            0,
            &mut out,
        )
        .unwrap();
    }
    let partitions = out.iter().map(|one| match one.to {
        Destination::Shuffle { partition, .. } => partition.to_string(),
        other => panic!("{other:?}"),
    });
    assert_eq!(partitions.collect::<String>(), "571722231435100651627123");
}

#[test]
fn each_format_of_the_registry_gives_the_same_row() {
    let schemas = [
        (
            Format::Avro,
            r#"{"type":"record","name":"R","fields":[{"name":"v","type":["null","long"]}]}"#,
        ),
        (
            Format::Protobuf,
            "syntax = \"proto3\"; message R { int64 v = 1; }",
        ),
        (Format::Json, r#"{"type":"object"}"#),
    ];
    for (format, text) in schemas {
        let schema = Schema::parse(format, text, &[]).unwrap();
        let plan = compile("SELECT v * 2 AS d, _key.v FROM t").unwrap();
        let mut local = Local::new(&plan, &[], true, 0).unwrap();
        let mut out = Output::default();
        for (id, answer) in [
            (5, Ok(schema.clone())),
            (6, Err("there is none".to_owned())),
        ] {
            let bytes = schema.encode_framed(id, &[], r#"{"v":21}"#).unwrap();
            let record = Record {
                key: Some(&bytes),
                value: Some(&bytes),
                ..Record::default()
            };
            let id = SchemaId::Number(id);
            assert_eq!(
                local.process("t", 0, &record, 0, &mut out),
                Err(Halt::NeedsSchema(id))
            );
            local.add_schema("t", id, answer);
            local.process("t", 0, &record, 0, &mut out).unwrap();
        }
        assert_eq!(
            texts(&out, Destination::Sink),
            [r#"{"d":42,"v":21}"#],
            "{format}"
        );
        assert!(texts(&out, Destination::Side)[0].contains("key: schema 6: there is none"));
    }
}

#[test]
fn typed_values_and_keys_have_their_golden_bytes() {
    use crate::values::{Value, codec};
    use streambus_schemas::{Datum, Moment, Named, Spelling, TimeForm};
    let synonyms = ["b".to_owned()];
    let cases = [
        (
            Datum::Time(Moment::new(500_000, TimeForm::NanosOfDay)),
            "0b0900c0843d",
            "073fe0000000000000",
        ),
        (
            Datum::Time(Moment::new(2_000_000, TimeForm::Micros)),
            "0b0500a01f",
            "0304",
        ),
        (
            Datum::Time(Moment {
                nanos: 500_000,
                form: TimeForm::Protobuf,
                is_local: true,
            }),
            "0b0101e80700",
            "073fe0000000000000",
        ),
        (
            Datum::Bytes(vec![0x61].into(), Spelling::Base64),
            "0c010161",
            "090161",
        ),
        (
            Datum::Record(vec![Named {
                name: "a".into(),
                synonyms: &synonyms,
                value: Datum::Null,
            }]),
            "0e0700016102016200",
            "0e050001610000",
        ),
        (
            Datum::Known(Box::new(Datum::Int(1)), Vec::new()),
            "0e020302",
            "0302",
        ),
    ];
    for (datum, as_value, as_key) in cases {
        let value = Value::from(&datum);
        let mut bytes = Vec::new();
        let mut key = Vec::new();
        codec::put_value(&value, &mut bytes);
        codec::put_join_key(&value, &mut key);
        assert_eq!([hex(&bytes), hex(&key)], [as_value, as_key]);
        assert_eq!(codec::Reader(&bytes).value(), Some(value));
    }
}

#[test]
fn a_query_of_the_first_version_keeps_its_keys_and_its_defaults() {
    let sql = "SELECT DISTINCT [v], {'a': o}, ns + INTERVAL 0 SECOND, v * 0.50 FROM a";
    let (plan, shuffled, _) = stored(sql, 1);
    let key = "0a035b335d0a087b2261223a5b5d7d04b06d080200000000000000000000000000000096";
    assert_eq!(hex(&shuffled[0]), format!("0101000024{key}{key}"));
    assert_eq!(plan.ahead_max(), crate::values::time::DAY);
    for new in [
        "SELECT ns::TIMESTAMP_NS FROM a",
        "SELECT median(v) FROM a",
        "SELECT o.* FROM a",
        "SELECT unnest(o) FROM a",
        "SELECT lag(v) OVER (ORDER BY ts) FROM a",
        "SELECT v FROM a UNION ALL SELECT v FROM b",
        "SELECT _key FROM a WITH (key_format = 'int32')",
    ] {
        assert!(
            crate::compile_here(new, 1)
                .unwrap_err()
                .message
                .contains("needs plan version 2")
        );
    }
}

#[test]
fn a_difference_of_times_has_its_golden_bytes() {
    use crate::values::{Value, codec, elapsed::ElapsedUnit};
    let value = ElapsedUnit::Micros.of(&Value::Int(3));
    let mut bytes = Vec::new();
    codec::put_value(&value, &mut bytes);
    assert_eq!(hex(&bytes), "0f020306");
    assert_eq!(codec::Reader(&bytes).value(), Some(value));
    assert_eq!(codec::Reader(&[15, 2, 15, 2, 3, 6]).value(), None);
    assert_eq!(size_of::<Value<'_>>(), 32);
}
