//! The tables of `ops/manual/previews.md` have each command and route that changes something, and
//! those that destroy have a preview.

use std::collections::BTreeMap;

use streambus_harness::http::Http;
use streambus_harness::site::Site;

use crate::PROGRAM;
use crate::every_command::leaves;

const PAGE: &str = include_str!("../../../ops/manual/previews.md");
/// The last words of commands that only read. Any other command needs a row.
const READING: &str = "list describe get show info status stats health check validate verify \
    explain inspect consume export schemas keys subscriptions find-hanging restart-safety top sql \
    version bundle capture";

/// The commands and routes of the tables, each with whether it destroys something.
fn operations() -> BTreeMap<&'static str, bool> {
    let (_, tables) = PAGE.split_once("## Operations that destroy\n").unwrap();
    let (destroying, harmless) = tables.split_once("\n## ").unwrap();
    let mut found = BTreeMap::new();
    for (text, destroys) in [(destroying, true), (harmless, false)] {
        let rows = text.lines().filter(|line| line.starts_with('|'));
        for name in rows.flat_map(|row| row.split('`').skip(1).step_by(2)) {
            assert_eq!(found.insert(name, destroys), None, "{name} has two rows");
        }
    }
    found
}

fn is_route(name: &str) -> bool {
    name.contains(" /")
}

#[test]
fn each_command_that_destroys_has_a_preview() {
    let mut listed = operations();
    listed.retain(|name, _| !is_route(name));
    let mut lacking = Vec::new();
    for leaf in leaves() {
        let name = leaf.name;
        let verb = leaf.name.rsplit(' ').next().unwrap();
        match listed.remove(name) {
            Some(true) => {
                // Without --yes, each run of these is a dry run.
                let has_dry_run = leaf.has("--dry-run") || name.starts_with("storage ");
                assert!(has_dry_run && leaf.has("--yes"), "`{name}` has no preview");
            }
            None if !READING.split(' ').any(|it| it == verb) => lacking.push(name),
            _ => {}
        }
    }
    assert!(lacking.is_empty(), "add {lacking:?} to previews.md");
    assert!(listed.is_empty(), "these are no commands: {listed:?}");
}

#[test]
fn each_route_that_destroys_has_a_preview() {
    let mut listed = operations();
    listed.retain(|name, _| is_route(name));
    let site = Site::new(PROGRAM);
    let node = site.start(0, "node.cores=1");
    let document = Http::to("http", &node).get("/openapi.json");
    for (path, methods) in document["paths"].as_object().unwrap() {
        let methods = methods.as_object().unwrap().iter();
        for (method, operation) in methods.filter(|(method, _)| *method != "get") {
            let path = path.strip_prefix("/api/v1").unwrap();
            let route = format!("{} {path}", method.to_uppercase());
            let destroys = listed.remove(&*route);
            if destroys.unwrap_or_else(|| panic!("add `{route}` to previews.md")) {
                let answer = &operation["responses"]["200"]["content"]["application/json"];
                let reference = answer["schema"]["$ref"].as_str().unwrap();
                let schema = document.pointer(&reference[1..]).unwrap().to_string();
                assert!(schema.contains("/Preview\""), "`{route}` has no preview");
            }
        }
    }
    assert!(listed.is_empty(), "these are no routes: {listed:?}");
}
