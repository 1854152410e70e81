//! The command line.

use serde_json::json;

use super::Faces;
use crate::groups::{assert_refused, assert_row};

#[test]
fn ranges_of_topics_are_read_and_trimmed() {
    let faces = Faces::of_one("");
    faces.good("topic create t -p 2");
    faces.good("topic create u -p 1");
    faces.write("t", 0, "a b c d e");
    faces.write("t", 1, "f");
    let headers = json!([{ "name": "x", "value": "1" }, { "name": "y", "value": "2" }]);
    faces.http.expect(
        200,
        "POST /topics/u/records",
        &json!({ "records": [{ "value": "g", "headers": headers }] }),
    );
    let read = |flags: &str| {
        let out = faces.good(&format!("topic consume {flags}"));
        let mut lines: Vec<&str> = out.lines().collect();
        lines.sort_unstable();
        lines.concat()
    };
    for (flags, expected) in [
        ("t -o 1:3", "bc"),
        ("t -o 3:99 -n 50", "de"),
        ("t --until -2", "abc"),
        ("t u t", "abcdefg"),
        ("t u -g g --until 1", "afg"),
        ("t u -g g", "bcde"),
        ("u -f %h/%h{y}/%h{z}", "x=1,y=2/2/"),
    ] {
        assert_eq!(read(flags), expected, "{flags}");
    }
    for (line, why) in [
        ("consume t -o 3:1", "before its start"),
        ("consume t --until 1 --follow", "only one of"),
        ("trim t --before 3", "t-1 ends at 1"),
        ("trim t --before current", "committed offset"),
    ] {
        assert_refused(&faces.run(&format!("topic {line}")), why);
    }
    assert_row(
        &faces.good("topic trim t --before end --dry-run"),
        &["0", "0", "5"],
    );
    assert_eq!(read("t"), "abcdef");
    for (flags, left) in [
        ("-1h", "abcdef"),
        ("2 -p 0", "cdef"),
        ("-1", "ef"),
        ("end", ""),
    ] {
        faces.good(&format!("topic trim t --before {flags}"));
        assert_eq!(read("t"), left, "{flags}");
    }
}

#[test]
fn names_are_completed_unless_a_shell_would_read_them_as_commands() {
    let faces = Faces::of_one("");
    faces.good("topic create orders -p 1");
    for group in ["office", "o%3Bls"] {
        faces.http.expect(
            200,
            &format!("POST /groups/{group}/seek"),
            &json!({ "to": "start", "topics": ["orders"] }),
        );
    }
    let address = faces.nodes[0].core.to_string().replace(':', " : ");
    for (noun, name) in [("topic", "orders\n"), ("group", "office\n")] {
        let line = format!("completion bash -- {noun} describe -b {address} o");
        crate::process::eventually(name, || faces.site.good(&line).out == name);
    }
}

#[test]
fn a_bundle_has_the_log_of_a_running_node_and_of_a_stopped_one() {
    let Faces {
        mut nodes, site, ..
    } = Faces::of_one("log.level=info");
    let line = format!("debug bundle --seconds 1 --admin {}", nodes[0].admin);
    let file = |bundle: &str, name: &str| {
        let mut tar = std::process::Command::new("tar");
        tar.arg("-xzOf")
            .arg(site.path(bundle))
            .arg(format!("streambus-bundle/{name}"));
        String::from_utf8(tar.output().unwrap().stdout).unwrap()
    };
    site.good(&format!("{line} --output running"));
    nodes.remove(0).stop();
    assert_refused(&site.run(&line), "--data-dir");
    site.good(&format!(
        "{line} --output stopped --data-dir data-0 --log-file node-0-start-0.log"
    ));
    let early = file("running", "log.txt");
    assert!(
        early.contains("INFO") && file("stopped", "log.txt").contains(&early),
        "{early}"
    );
    for (name, part) in [
        ("settings.json", "data-0"),
        ("storage.json", "lane"),
        ("missing.txt", "cannot ask"),
    ] {
        assert!(file("stopped", name).contains(part), "{name}");
    }
}
