//! `streambus schema`.

use super::*;
use crate::cli::{CommandOutput, run};

/// Runs `schema ...` with this input, and checks its exit code.
fn schema_command(broker: &Broker, line: &str, input: &str, code: i32) -> CommandOutput {
    let line = format!("schema {line} --registry http://{}/registry", broker.admin);
    let ran = run(
        broker.core,
        &line.split(' ').collect::<Vec<_>>(),
        input.as_bytes(),
    );
    assert_eq!(ran.code, Some(code), "{line}: {ran:?}");
    ran
}

const PART: &str = "\u{feff}syntax = \"proto3\";\r\nmessage Part { int32 a = 1; }\r\n";
const WHOLE: &str = "syntax = \"proto3\"; import \"part.proto\"; message Whole { Part p = 1; }";

#[test]
#[allow(clippy::too_many_lines, reason = "it is a table")]
fn a_person_manages_schemas() {
    let site = Site::new(PROGRAM);
    let broker = site.start(0, "");
    let file = site.path("part.proto");
    std::fs::write(&file, PART).unwrap();
    let changed = PART.replace("int32", "string");
    for (line, input, code, said) in [
        (
            &*format!("create a/b {}", file.display()),
            "",
            0,
            "subject a/b has version 1 with id 1\n",
        ),
        (
            "create whole --reference part.proto=a/b:1",
            WHOLE,
            0,
            "with id 2",
        ),
        ("create other", WHOLE, 1, "part.proto"),
        ("create other", "", 1, "standard input: it is empty"),
        ("create other", "{\"type\":", 1, "it is not JSON"),
        ("check typo", PART, 0, "subject typo has no version"),
        ("create other", "{}", 1, "give --type"),
        ("list", "", 0, "whole    1        2   PROTOBUF\n"),
        ("get a/b", "", 0, "message Part {\n  int32 a = 1;\n}\n"),
        ("get --id 2 --format=json", "", 0, r#""subject":"a/b""#),
        ("get absent", "", 1, "schema list` shows"),
        ("check a/b", PART, 0, "compatible\n"),
        ("check a/b", &changed, 1, "not compatible\n  version 1: "),
        ("create a/b", &changed, 1, "incompatible"),
        (
            "validate whole",
            "\u{feff}{\"p\":\r\n{\"a\":1}}\r\n{}",
            0,
            "2 of 2 messages valid",
        ),
        (
            "validate whole",
            "{}\n{\"p\":{\"a\":\"x\"}}",
            1,
            "message 2: ",
        ),
        (
            "validate whole --binary",
            "\0\0\0\0\u{2}\0\n\u{2}\u{8}\u{1}",
            0,
            "1 of 1",
        ),
        ("compatibility a/b", "", 0, "BACKWARD (inherited)\n"),
        (
            "compatibility a/b --set full-transitive",
            "",
            0,
            "FULL_TRANSITIVE\n",
        ),
        ("compatibility a/b --set sideways", "", 1, "SIDEWAYS"),
        ("mode --set readonly", "", 0, "READONLY\n"),
        ("delete whole", "", 1, "read-only"),
        ("mode --unset", "", 0, "READWRITE\n"),
        ("delete a/b", "", 1, "refer to version 1"),
        (
            "delete whole --version 1",
            "",
            0,
            "deleted version 1 of subject whole",
        ),
        ("list whole --deleted", "", 0, "PROTOBUF  deleted\n"),
        ("delete whole --permanent", "", 0, "permanently"),
        (
            "delete a/b --permanent --format=json",
            "",
            0,
            r#""versions":[1]"#,
        ),
        ("list --deleted --format=json", "", 0, "[]\n"),
    ] {
        let ran = schema_command(&broker, line, input, code);
        assert!(
            ran.out.contains(said) || ran.errors.contains(said),
            "{line}: {ran:?}"
        );
    }
}

#[test]
fn an_export_is_imported_with_its_ids() {
    let site = Site::new(PROGRAM);
    let [source, target] = [0, 1].map(|node| site.start(node, ""));
    for (line, input) in [
        ("create gone", "\"int\""),
        ("delete gone --permanent", ""),
        ("create z-part", PART),
        ("create a-whole --reference part.proto=z-part", WHOLE),
        ("create :.x:a", "\"int\""),
        ("create :.x:a", "\"long\""),
        ("delete :.x:a --version 1", ""),
        ("compatibility :.x: --set none", ""),
        ("compatibility a-whole --set full", ""),
        ("mode a-whole --set readonly", ""),
    ] {
        schema_command(&source, line, input, 0);
    }
    let export = schema_command(&source, "export", "", 0).out;
    assert_eq!(export.lines().count(), 8, "{export}");
    let cut = schema_command(&target, "import", &export[..export.len() - 5], 1).errors;
    assert!(
        cut.contains("line 8") && get(target.admin, "/subjects") == json!([]),
        "{cut}"
    );
    for _ in 0..2 {
        schema_command(&target, "import", &export, 0);
        assert_eq!(schema_command(&target, "export", "", 0).out, export);
    }
    let clash = r#"{"subject":"new","version":1,"id":2,"schema":"\"int\""}"#;
    let refused = schema_command(&target, "import", clash, 1).errors;
    assert!(refused.contains("version 1 of new"), "{refused}");
    assert_eq!(register(target.admin, "new", "x"), 4);
}
