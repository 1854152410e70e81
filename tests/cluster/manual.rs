//! The manual is true: its examples work, and its commands, flags and settings exist.
//!
//! The tests find the pages themselves, so a new page needs no change here.

mod examples;
mod names;
mod page;

use std::sync::Mutex;
use std::thread;

use streambus_harness::skips::{is_installed, skip};

use self::page::Page;

/// Pages whose examples run at the same time. Most of their time is the wait for an election.
const PAGES_AT_ONCE: usize = 3;

#[test]
#[ignore = "slow; the stage `promises` of CI runs it"]
fn the_examples_of_the_manual_work() {
    // Proves that each block marked `sh run` succeeds against the nodes of `streambus dev`.
    let mut pages = Page::all();
    pages.retain(|page| !page.script().is_empty());
    assert!(pages.len() >= 10, "the examples are found");
    if !is_installed("curl") {
        pages.retain(|page| !page.script().contains("curl "));
        skip("the pages that show curl, which is not installed");
    }
    let waiting = Mutex::new(pages.iter());
    let failures = Mutex::new(Vec::new());
    let next = || waiting.lock().unwrap().next();
    thread::scope(|scope| {
        for _ in 0..PAGES_AT_ONCE {
            scope.spawn(|| {
                while let Some(page) = next() {
                    if let Err(output) = examples::run(&page.script()) {
                        let failure = format!("{}: {output}", page.path);
                        failures.lock().unwrap().push(failure);
                    }
                }
            });
        }
    });
    let failures = failures.into_inner().unwrap();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn an_example_fails_with_any_of_its_commands() {
    // Proves that a failure is not hidden by a pipe, or by a later command that succeeds.
    let script = "streambus topic describe absent | cat\nstreambus topic list";
    let output = examples::run(script).unwrap_err();
    assert!(output.contains("absent"), "{output}");
    assert!(!output.contains("+ streambus topic list"), "{output}");
}

#[test]
fn the_manual_names_only_commands_flags_and_settings_that_exist() {
    // Proves this for prose, tables, blocks that cannot run, and the systemd unit.
    let flags = names::all_flags();
    let mut wrong = Vec::new();
    for page in Page::all() {
        let found = names::unknown(&page, &flags).into_iter();
        wrong.extend(found.map(|what| format!("{}: {what}", page.path)));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn wrong_names_are_recognized() {
    // Proves the check itself.
    let flags = names::all_flags();
    for (text, wrong) in [
        ("`streambus node describe NODE --format=FORMAT`", 0),
        ("`streambus topic make` `streambus topic\nlist --al`", 2),
        ("`streambus topic create a --partitions=many`", 1),
        ("`streambus start --config` `streambus topic list -- a`", 0),
        ("```sh\nyes | sudo /bin/streambus check \\\n --no\n```", 1),
        ("```sh\nstreambus start --set node.cores=999 # why\n```", 1),
        ("`streambus topic alter a --set retention.hours=1`", 1),
        ("`--dry-run` `--wet-run` `--list` `kafka-topics --list`", 1),
        ("`node.cores` `listeners.b.port = 1` `retention.ms=1`", 0),
        ("`node.corse` `listeners.b.prot` `retention.mss=1`", 3),
        ("`client.rack` `streambus.toml` `0.0.0.0`", 0),
        ("`STREAMBUS_DATA__DIR` `STREAMBUS_DATA__FOLDER=a`", 1),
        ("```toml\n[data]\nfolder = 1\n```", 1),
        ("`streambus_ready` `streambus_steady`", 1),
    ] {
        let found = names::unknown(&Page::parse("page.md", text), &flags);
        assert_eq!(found.len(), wrong, "{text}: {found:?}");
    }
}
