//! The command line.

use std::fs::{self, File};
use std::io::Read;
use std::process::Stdio;

use serde_json::json;

use super::Faces;
use crate::groups::{assert_refused, assert_row};
use crate::process::eventually;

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
    faces.good("topic alter u --set cleanup.policy=compact");
    faces.http.bare(
        409,
        "DELETE /topics/u/partitions/0/records?before=1&dry_run=true",
    );
    for (line, why) in [
        ("consume t -o 3:1", "before its start"),
        ("consume t --until 1 --follow", "only one of"),
        ("trim t --before 3", "t-1 ends at 1"),
        ("trim u --before 1 --dry-run", "only compacted"),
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
fn consumers_name_a_partition_that_is_lost_while_they_read() {
    let mut faces = Faces::of_three("");
    faces.good("topic create t -p 3 -r 1");
    // More than the fetches that a consumer has under way.
    for partition in [0, 1, 2].repeat(16) {
        faces.write("t", partition, &"v".repeat(900_000));
    }
    let start = |name: &str, flags: &str| {
        let mut command = faces.site.command(&format!(
            "topic consume t {flags} -b {}",
            faces.nodes[0].core
        ));
        command.stderr(File::create(faces.site.path(name)).unwrap());
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        // The full pipe then holds it.
        child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        child
    };
    let [ending, following @ ..] = [
        start("ending", "-g a"),
        start("member", "-g b -n 49 -f %o"),
        start("alone", "-n 49 -f %o"),
    ];
    faces.nodes.pop().unwrap().stop();
    let says = |name: &str, words: &str| {
        eventually(words, || {
            fs::read_to_string(faces.site.path(name))
                .unwrap()
                .contains(words)
        });
    };
    let ending = std::thread::spawn(|| ending.wait_with_output().unwrap());
    for name in ["ending", "member", "alone"] {
        says(name, "waiting: no leader of t-");
    }
    says("ending", "the answer is not whole");
    let ended = ending.join().unwrap();
    assert!(ended.status.code() == Some(1) && ended.stdout.len() >= 32 * 900_000);
    let _back = faces.site.member(2, "node.cores=1");
    says("member", "is back");
    says("alone", "is back");
    faces.write("t", 0, "last");
    for child in following {
        assert!(child.wait_with_output().unwrap().status.success());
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
        eventually(name, || faces.site.good(&line).out == name);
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
    assert_refused(
        &site.run(&format!("{line} --config none --log-file none")),
        "nothing to pack",
    );
    let other = site.start(1, "node.cores=1");
    site.good(&format!(
        "debug bundle --admin {} --output beside --data-dir data-0",
        other.admin
    ));
    assert!(file("beside", "settings.json").contains("data-0"));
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

#[test]
fn a_bundle_has_the_groups_of_a_node_that_does_not_know_partial() {
    use std::io::{BufRead, BufReader, Write};

    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let admin = listener.local_addr().unwrap();
    // It refuses the parameter, as release 0.2 does.
    std::thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            let mut status = "200 OK";
            for line in BufReader::new(&stream).lines().map_while(Result::ok) {
                if line.contains("partial=") {
                    status = "400 Bad Request";
                } else if line.is_empty() {
                    let answer = format!("HTTP/1.1 {status}\r\nContent-Length: 2\r\n\r\n{{}}");
                    (&stream).write_all(answer.as_bytes()).unwrap();
                    status = "200 OK";
                }
            }
        }
    });
    let site = streambus_harness::site::Site::new(crate::PROGRAM);
    let packed = site.good(&format!("debug bundle --admin {admin} --output b"));
    let names = std::process::Command::new("tar")
        .arg("-tzf")
        .arg(site.path("b"))
        .output()
        .unwrap()
        .stdout;
    assert!(
        String::from_utf8(names).unwrap().contains("groups.json"),
        "{packed:?}"
    );
}
