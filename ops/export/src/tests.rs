//! Queries over JSON, whose files are read back. `tests/sql/run exports` has other readers.

use std::io::Write;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use parquet::file::reader::{FileReader, SerializedFileReader};
use streambus_schemas::{DataType, TimeForm};
use streambus_sql::{CellRows, Local, Output, Record, compile};

use crate::row_groups::GROUP_ROWS_MAX;
use crate::{ColumnTypes, Export, ExportError, Outcome};

const ALL: &str = "SELECT * FROM t";

#[derive(Clone, Default)]
struct SharedFile(Arc<Mutex<Vec<u8>>>);

impl Write for SharedFile {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl SharedFile {
    fn open(&self) -> Option<SerializedFileReader<Bytes>> {
        SerializedFileReader::new(Bytes::from(self.0.lock().unwrap().clone())).ok()
    }
}

/// The declared types of a query, and its rows, each `times` in a row.
fn query(sql: &str, values: &[&str], times: usize) -> (ColumnTypes, CellRows) {
    let mut local = Local::new(&compile(sql).unwrap(), &[], true, 1 << 24).unwrap();
    local.keep_types(&[]);
    let mut out = Output::default();
    for value in values {
        let record = Record {
            value: Some(value.as_bytes()),
            ..Record::default()
        };
        local.process("t", 0, &record, 0, &mut out).unwrap();
        local.settle(&mut out).unwrap();
    }
    local.finish(&mut out).unwrap();
    local.settle(&mut out).unwrap();
    let mut rows = CellRows::default();
    for emitted in out.iter() {
        assert_eq!(emitted.to, streambus_sql::Destination::Sink, "{values:?}");
        (0..times).for_each(|_| rows.push(emitted.value.unwrap()));
    }
    (ColumnTypes::new(local.declared_columns()), rows)
}

fn export(
    types: ColumnTypes,
    batches: Vec<CellRows>,
    may_repeat: bool,
) -> (SharedFile, Result<Outcome, ExportError>) {
    let file = SharedFile::default();
    let export = Export::start(Box::new(file.clone()), types, may_repeat).unwrap();
    let _ = batches.into_iter().all(|rows| export.add(rows));
    (file, export.finish())
}

/// The rows of the file, as the library prints them.
fn read_back(sql: &str, values: &[&str]) -> Vec<String> {
    let (types, rows) = query(sql, values, 1);
    let (file, outcome) = export(types, vec![rows], false);
    assert!(matches!(outcome, Ok(Outcome::Whole)), "{outcome:?}");
    let reader = file.open().unwrap();
    let rows = reader.get_row_iter(None).unwrap();
    rows.map(|row| row.unwrap().to_string()).collect()
}

/// The type of the only column over records with these values of `x`, or the error.
fn type_of(column: &str, values: &str) -> Result<DataType, String> {
    let values = values.split(' ').map(|it| format!(r#"{{"x":{it}}}"#));
    let values: Vec<_> = values.collect();
    let values: Vec<_> = values.iter().map(String::as_str).collect();
    let (mut types, rows) = query(&format!("SELECT {column} FROM t"), &values, 1);
    types.observe(&rows).map_err(|error| error.to_string())?;
    Ok(types.columns().swap_remove(0).1)
}

#[test]
fn a_column_gets_the_first_type_that_holds_all_its_values() {
    use DataType::{Decimal, Double, Int, List, Text, Unknown, Unsigned};
    for (column, values, wanted) in [
        ("*", "null", Unknown),
        ("*", "null 1 -2", Int),
        ("*", r#""0700" null"#, Text),
        ("*", "1 18446744073709551615", Unsigned),
        ("*", "-1 18446744073709551615", Decimal(38, 0)),
        ("*", "9007199254740992 0.5", Double),
        ("*", "9007199254740993 0.5", Decimal(38, 1)),
        ("*", "0.125 12345678901234567.89", Decimal(38, 3)),
        ("*", "[] [1] [0.5,null]", List(Box::new(Double))),
        ("x::DECIMAL(9, 2) AS x", "null", Decimal(9, 2)),
        (
            "x::DECIMAL(20, 0) AS x",
            "18446744073709551615",
            Decimal(20, 0),
        ),
        (
            "x::TIMESTAMP_NS AS x",
            "5",
            DataType::instant(TimeForm::Nanos),
        ),
        (
            "x::TIMESTAMP_NS AS x",
            r#""9999-01-01""#,
            DataType::instant(TimeForm::Micros),
        ),
    ] {
        assert_eq!(type_of(column, values), Ok(wanted), "{column}: {values}");
    }
}

#[test]
fn values_that_no_type_holds_name_a_cast_that_helps() {
    let deep = format!("{}1{}", "[".repeat(40), "]".repeat(40));
    let wide: Vec<_> = (0..5_000).map(|it| format!(r#""k{it}":1"#)).collect();
    let wide = format!("{{{}}}", wide.join(","));
    for (values, words, cast) in [
        (
            r#"1 "n/a""#,
            r#""x" has VARCHAR "n/a" after whole numbers"#,
            "VARCHAR",
        ),
        ("true 1", "has BIGINT 1 after booleans", "VARCHAR"),
        ("1e300 9007199254740993", "after doubles", "VARCHAR"),
        (
            r#"{"a":[1]} {"a":{}}"#,
            r#""x"."a" has JSON {} after lists"#,
            "VARCHAR",
        ),
        ("1.234567890123456789e60", "needs rounding", "DOUBLE"),
        ("[1e400]", "needs rounding", "VARCHAR"),
        (deep.as_str(), "nests more than 32 levels", "VARCHAR"),
        (wide.as_str(), "more than 4096 columns", "VARCHAR"),
    ] {
        let error = type_of("*", values).unwrap_err();
        let remedy = format!(r#""x"::{cast} AS "x""#);
        assert!(error.contains(words) && error.ends_with(&remedy), "{error}");
        assert!(type_of(&remedy, values).is_ok(), "{values}");
    }
}

#[test]
fn each_way_to_a_column_keeps_the_digits_of_json() {
    // About one in twelve of these is also a double that is printed with 17 digits.
    let mut numbers = vec!["9.8765432112345678E8".to_owned()];
    let units = (1..300_u64).map(|it| 10_u64.pow(16) + it * 299_792_458_123_457);
    numbers.extend(units.map(|it| format!("{}.{:08}", it / 100_000_000, it % 100_000_000)));
    let record = |it| format!(r#"{{"x":{it},"k":1,"o":{{"l":[0,{it}]}}}}"#);
    let values: Vec<_> = numbers.iter().map(record).collect();
    let values: Vec<_> = values.iter().map(String::as_str).collect();
    numbers[0] = "987654321.12345678".to_owned();
    let mut wanted: Vec<_> = numbers.iter().map(|it| format!("{{x: {it}}}")).collect();
    wanted.sort();
    for sql in [
        "SELECT * EXCLUDE (k, o) FROM t",
        "SELECT x FROM t WHERE x > 0 ORDER BY x",
        "SELECT x::DECIMAL(18, 8) AS x FROM t",
        "SELECT o.l[-1] AS x FROM t",
        "SELECT o.l[2]::DECIMAL(18, 8) AS x FROM t",
        "SELECT x FROM t QUALIFY row_number() OVER (PARTITION BY k ORDER BY x) < 999",
        "SELECT a.x FROM t a JOIN (SELECT k FROM t GROUP BY k) b ON a.k = b.k",
    ] {
        let mut rows = read_back(sql, &values);
        rows.sort();
        assert_eq!(rows, wanted, "{sql}");
    }
    // Expressions read the double, as they do for any other format.
    let printed = [r#"{"x":0.10000000000000001}"#];
    let sql = "SELECT x, x * 2 AS y FROM t WHERE x = 0.1";
    assert_eq!(read_back(sql, &printed), ["{x: 0.1, y: 0.2}"]);
    assert!(
        type_of("x", "1e400")
            .unwrap_err()
            .contains("needs rounding")
    );
}

#[test]
fn absent_null_and_empty_stay_apart_at_each_depth() {
    let rows = read_back(
        "SELECT *, 1 AS last FROM t",
        &[
            r#"{"a":[{"b":[1,null],"c":"x"},null,{"b":[]},{}],"e":{}}"#,
            r#"{"a":[],"e":null,"late":1,"late":2}"#,
            "{}",
        ],
    );
    let items = r#"[{b: [1, null], c: "x"}, null, {b: [], c: null}, {b: null, c: null}]"#;
    assert_eq!(
        rows,
        [
            format!(r#"{{a: {items}, e: "{{}}", last: 1, late: null}}"#).as_str(),
            "{a: [], e: null, last: 1, late: 2}",
            "{a: null, e: null, last: 1, late: null}",
        ]
    );
}

#[test]
fn a_result_without_rows_or_columns_is_a_file() {
    assert!(read_back(ALL, &[]).is_empty());
    assert_eq!(read_back(ALL, &["{}"]), ["{_empty: null}"]);
}

#[test]
fn a_late_value_of_a_wider_type_needs_another_attempt() {
    let batches = || {
        let late = [r#"{"x":0.5}"#, r#"{"x":2,"y":"new"}"#].map(|it| query(ALL, &[it], 1).1);
        let mut all = vec![query(ALL, &[r#"{"x":1}"#], GROUP_ROWS_MAX).1];
        all.extend(late);
        all
    };
    let (file, outcome) = export(ColumnTypes::new(Vec::new()), batches(), false);
    let error = outcome.unwrap_err().to_string();
    assert!(error.ends_with(r#""x"::DOUBLE AS "x""#), "{error}");
    assert!(file.open().is_none());

    let (file, outcome) = export(ColumnTypes::new(Vec::new()), batches(), true);
    assert!(file.open().is_none());
    let Ok(Outcome::Outgrown(types)) = outcome else {
        panic!("{outcome:?}");
    };
    let (file, outcome) = export(types, batches(), false);
    assert!(matches!(outcome, Ok(Outcome::Whole)), "{outcome:?}");
    let reader = file.open().unwrap();
    let group = reader.get_row_group(1).unwrap();
    let rows = group.get_row_iter(None).unwrap();
    let rows: Vec<_> = rows.map(|row| row.unwrap().to_string()).collect();
    assert_eq!(rows, ["{x: 0.5, y: null}", r#"{x: 2.0, y: "new"}"#]);
}

#[test]
#[ignore = "slow"]
fn a_row_that_grows_as_columns_is_refused() {
    let members: Vec<_> = (0..4_000).map(|it| format!(r#""k{it}":null"#)).collect();
    let row = format!(
        r#"{{"x":[{{{}}}{}]}}"#,
        members.join(","),
        ",null".repeat(20_000)
    );
    let (types, rows) = query(ALL, &[&row], 1);
    let (file, outcome) = export(types, vec![rows], true);
    assert!(
        matches!(outcome, Err(ExportError::TooLarge(_))),
        "{outcome:?}"
    );
    assert!(file.open().is_none());
}
