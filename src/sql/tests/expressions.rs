//! Expressions where DuckDB cannot judge: failures, and values without a schema.

use streambus_schemas::{Moment, Spelling, TimeForm};

use super::{once, texts};
use crate::Destination;
use crate::functions::Function;
use crate::values::arithmetic::Arithmetic;
use crate::values::cast::Type;
use crate::values::decimal::Decimal;
use crate::values::{Value, time};

const RECORD: &str = r#"{"i": 7, "z": 0, "max": 9223372036854775807, "d": 2.5,
    "s": "a\u00e9\ud83d\ude00\n", "Up": 1,
    "ms": 1700000000123, "iso": "2023-11-14T23:13:20+01:00", "n": null, "doc": "{\"a\":[1,2]}",
    "o": {"list": [10, {"x": "y z"}], "a b": true}, "huge": 18446744073709551616}"#;

#[test]
fn expressions_have_these_values() {
    let cases = [
        ("s", "\"aé😀\\n\""),
        ("up + I", "8"),
        ("absent.x[1]", "null"),
        ("o", r#"{"list":[10,{"x":"y z"}],"a b":true}"#),
        ("t.o.list[2].x", r#""y z""#),
        ("o.list[-2] + (o -> 'list' -> 0)", "20"),
        ("o['a b'] AND o.\"a b\"", "true"),
        ("doc ->> '$.a[1]'", r#""2""#),
        ("CAST(doc AS JSON).a", "[1,2]"),
        ("{'a': [i, n], 'b': d}", r#"{"a":[7,null],"b":2.5}"#),
        ("if(i = 7 AND z = 0, 1, 2)", "1"),
        ("'x' || i + 1", r#""x8""#),
        ("doc ->> '$.a[0]' = '1' AND 1 | 2 & 2 = 2", "true"),
        ("1 + i // 2 * 2", "7"),
        ("huge + 1", "18446744073709551617"),
        ("-9223372036854775808", "-9223372036854775808"),
        ("0.1 + 0.2", "0.3"),
        ("i * 0.908", "6.356"),
        (
            "[i / 2, i // 2, -i % 2, i / z, z / z]",
            r#"[3.5,3,-1,"Infinity","NaN"]"#,
        ),
        ("[d::INT, 2.5::INT, '2.5'::INT, round(d)]", "[2,3,3,3.0]"),
        ("[1e16::TEXT, 1e-5::TEXT]", r#"["1e+16","1e-05"]"#),
        (
            "[n AND false, n OR true, n AND true, i IN (1, n)]",
            "[false,true,null,null]",
        ),
        ("z <> 0 AND i // z > 1", "false"),
        ("i = '7'", "true"),
        ("ms + INTERVAL 1 DAY", r#""2023-11-15T22:13:20.123Z""#),
        ("iso::TIMESTAMP", r#""2023-11-14T22:13:20.000Z""#),
        ("epoch_ms(ms::TIMESTAMP - iso::TIMESTAMP)", "123"),
        (
            "TIMESTAMP '2024-02-29 00:00:00.000001'",
            r#""2024-02-29T00:00:00.000001Z""#,
        ),
        ("TRY_CAST('2023-02-29' AS DATE)", "null"),
        ("from_base64(to_base64(s)) = s", "true"),
        (
            "trim(BOTH 'x' FROM 'xax') || substring('abc' FROM 2 FOR 1) || position('c' IN 'abc')",
            r#""ab3""#,
        ),
    ];
    for (expr, wanted) in cases {
        let out = once(&format!("SELECT {expr} AS x FROM t"), &[RECORD]);
        let rows = [
            texts(&out, Destination::Sink),
            texts(&out, Destination::Side),
        ]
        .concat();
        assert_eq!(rows, [format!(r#"{{"x":{wanted}}}"#)], "{expr}");
    }
}

#[test]
fn a_failure_sets_the_record_aside_with_the_reason() {
    let cases = [
        (
            "max + 1",
            "overflow in BIGINT 9223372036854775807 + BIGINT 1",
        ),
        ("i % z", "division by zero"),
        ("iso::INT", "cannot convert VARCHAR"),
        ("max::INTEGER", "an integer of 32 bits"),
        ("iso * 2", "add a CAST"),
        ("iso > 1", "to a number"),
        ("year(max)", "milliseconds since 1970"),
        ("repeat(s, max)", "would exceed"),
        ("sum(s)", "sum and avg take numbers"),
    ];
    for (expr, wanted) in cases {
        let side = texts(
            &once(&format!("SELECT {expr} FROM t"), &[RECORD]),
            Destination::Side,
        );
        assert!(
            side[0].starts_with(r#"{"reason":"failed""#) && side[0].contains(wanted),
            "{expr}: {side:?}"
        );
    }
}

fn extremes() -> Vec<Value<'static>> {
    let mut values = vec![Value::Bool(true), Value::Date(time::RANGE.start)];
    values.extend([0, 7, -7, i64::MAX, i64::MIN].map(Value::Int));
    values.extend([1e308, -0.5, f64::NAN].map(Value::Double));
    let units = 10_i128.pow(38) - 1;
    let decimals = [(units, 0), (-units, 38), (1, 38)];
    values.extend(decimals.map(|(units, scale)| Value::Decimal(Decimal { units, scale })));
    values.extend(["", "aé😀", "week", "year", "%b %Y"].map(|text| Value::Text(text.into())));
    values.extend(["{}", "[1]"].map(|text| Value::Json(text.into())));
    values.extend([time::DAY, i64::MIN].map(Value::Interval));
    for (form, count) in [
        (TimeForm::Days, i64::MAX),
        (TimeForm::MicrosOfDay, -1),
        (TimeForm::Iso, 1),
    ] {
        values.push(Value::Moment(Moment::new(0, form).with_count(count)));
    }
    values.push(Value::Bytes(vec![0xff].into(), Spelling::Uuid));
    values.push(crate::values::nested::list(&values[..3]));
    values.push(Value::Timestamp(time::RANGE.end - 1));
    values
}

#[test]
fn no_function_or_operator_panics_on_any_type_or_extreme() {
    use Arithmetic::{Add, Divide, Multiply, Quotient, Remainder, Subtract};
    let values = extremes();
    let mut successes = 0;
    for (one, two) in values
        .iter()
        .flat_map(|one| values.iter().map(move |two| (one, two)))
    {
        assert_eq!(one.order(two), two.order(one).reverse());
        for operator in [Add, Subtract, Multiply, Divide, Quotient, Remainder] {
            successes += usize::from(operator.apply(one, two).is_ok());
        }
        for target in [
            Type::Integer(8),
            Type::Decimal(38, 38),
            Type::Float,
            Type::Date,
            Type::Text,
        ] {
            successes += usize::from(one.view().cast(target).is_ok());
        }
        for function in Function::all() {
            let count = function.arity.1.min(3);
            for third in if count == 3 {
                &values[..]
            } else {
                &values[..1]
            } {
                let args = [one.view(), two.view(), third.view()];
                successes += usize::from((function.run)(&args[..count]).is_ok());
            }
        }
    }
    assert!(successes > 10_000, "{successes}");
}

#[test]
fn the_manual_lists_every_function() {
    let page = concat!(
        include_str!("../../../ops/manual/sql.md"),
        include_str!("../../../ops/manual/sql-streams.md"),
        include_str!("../../../ops/manual/sql-types.md"),
    );
    let names = Function::all().flat_map(|function| function.names.split(' '));
    for name in names.chain(crate::planner::BUILT_IN.split(' ')) {
        assert!(
            page.contains(&format!("`{name}`")) || page.contains(&format!("`{name}(")),
            "{name}"
        );
    }
}
