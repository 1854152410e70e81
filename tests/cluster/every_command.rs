//! What holds for every command. These tests find the commands in the program's help, so they
//! cover a new one too.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::time::Duration;

use serde_json::Value;
use streambus_client::producer::ProducerConfig;
use streambus_harness::site::Site;

use crate::cli::{CommandOutput, client, good};
use crate::client_metrics::Pusher;
use crate::process::{Broker, eventually};

const PROGRAM: &str = env!("CARGO_BIN_EXE_streambus");

/// The last words of commands that change something or run a node. All others only read.
pub(crate) const CHANGING: &str = "start dev completion create alter delete produce replay abort move \
    restore recover prune transfer-leader decommission drain uncordon maintenance recommission remove add-voter remove-voter finalize \
    update pause resume promote failover failback unfreeze \
    subscribe unsubscribe set unset recover-quorum rejoin init certificate use import suspend activate transfer replace";

/// Commands that run for long without arguments. `perf.rs` tests those that measure.
const LONG: &str = "query worker, start, dev, perf run, perf suite, perf compare, perf probe, perf agent, perf capture, debug bundle";

/// The arguments of commands that need some.
const ARGUMENTS: &[(&str, &str)] = &[
    ("topic describe", "t"),
    ("topic consume", "t"),
    ("topic trim", "t --before=0 --dry-run"),
    ("backup list", "--from=b"),
    ("backup schemas", "--from=b --topic=t"),
    ("backup verify", "--from=b"),
    ("tier keys", "--from=store"),
    ("client describe", "AQEBAQEBAQEBAQEBAQEBAQ"),
    ("group describe", "g"),
    ("group config get", "g"),
    ("query describe", "q"),
    ("sql", "SELECT(1)"),
    ("group seek", "g --to=start --dry-run"),
    ("transaction describe", "x"),
    ("node describe", "0"),
    ("node restart-safety", "0"),
    ("tenant get", "a"),
    ("tenant stats", "a"),
    ("mirror describe", "m"),
    ("mirror verify", "m"),
    ("schema get", "s"),
    ("schema check", "s s.avsc"),
    ("schema validate", "s message.json"),
    ("acl explain", "--user a --producer --topic t"),
];

/// A command without verbs below it.
pub(crate) struct Leaf {
    pub(crate) name: &'static str,
    help: &'static str,
}

/// The help of the program and of each command, by name. Each takes a process, so tests share them.
pub(crate) static HELP: LazyLock<BTreeMap<String, String>> = LazyLock::new(|| {
    let mut found = BTreeMap::new();
    let mut names = vec![String::new()];
    while let Some(name) = names.pop() {
        let mut asked = Command::new(PROGRAM);
        asked.args(name.split_whitespace()).arg("--help");
        let ran = CommandOutput::from(asked.output().unwrap());
        assert_eq!(ran.code, Some(0), "{name}: {ran:?}");
        names.extend(verbs(&ran.out).map(|verb| format!("{name} {verb}")));
        found.insert(name.trim().to_owned(), ran.out);
    }
    found
});

fn verbs(help: &str) -> impl Iterator<Item = &str> {
    let lines = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    let lines = lines.take_while(|line| !line.is_empty());
    let verbs = lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    verbs.filter(|verb| !verb.is_empty())
}

pub(crate) fn leaves() -> impl Iterator<Item = Leaf> {
    let all = HELP.iter().map(|(name, help)| Leaf { name, help });
    all.filter(|leaf| verbs(leaf.help).next().is_none())
}

impl Leaf {
    pub(crate) fn has(&self, flag: &str) -> bool {
        self.help.contains(&format!(" {flag} "))
    }

    fn is_long(&self) -> bool {
        LONG.split(", ").any(|name| name == self.name)
    }

    fn only_reads(&self) -> bool {
        let verb = self.name.rsplit(' ').next();
        !self.is_long() && !CHANGING.split(' ').any(|changing| Some(changing) == verb)
    }

    /// The command for the broker of a test, or for the stopped node in `home`.
    fn command(&self, broker: &Broker, home: &Path) -> Command {
        let own = ARGUMENTS.iter().find(|(name, _)| *name == self.name);
        let mut command = Command::new(PROGRAM);
        command.current_dir(home).stdin(Stdio::null());
        command.env("XDG_CONFIG_HOME", home);
        command.args(self.name.split(' '));
        command.args(own.into_iter().flat_map(|(_, words)| words.split(' ')));
        for (flag, value) in [
            ("--bootstrap", broker.core.to_string()),
            ("--admin", broker.admin.to_string()),
            ("--registry", format!("{}/registry", broker.admin)),
            ("--data-dir", "stopped".to_owned()),
        ] {
            if self.has(flag) {
                command.args([flag, &value]);
            }
        }
        command
    }
}

/// A broker with a topic, a group, a transactional id and a schema,
/// and the directory of a stopped one.
fn prepared(site: &Site) -> Broker {
    let home = site.path("");
    Broker::start(&home.join("stopped"), &[]).stop();
    std::fs::create_dir_all(home.join("store/clusters")).unwrap();
    std::fs::write(home.join("store/clusters/c"), "clusters/c").unwrap();
    let broker = site.start(
        0,
        "security.authorize=true security.super_users=User:ANONYMOUS admin.anonymous=change \
         clients.metrics=true",
    );
    good(broker.core, &["client", "subscribe", "all"], b"");
    assert_eq!(Pusher::connect(broker.core, 1).push(1.0), 0);
    std::fs::write(home.join("s.avsc"), "\"int\"").unwrap();
    std::fs::write(home.join("message.json"), "1").unwrap();
    let registry = format!("--registry={}/registry", broker.admin);
    good(
        broker.core,
        &["schema", "create", "s", &registry],
        b"\"int\"",
    );
    good(broker.core, &["tenant", "create", "a"], b"");
    good(broker.core, &["topic", "create", "t"], b"");
    good(broker.core, &["topic", "produce", "t"], b"a\nb\n");
    let sql = "--sql=INSERT INTO out SELECT * FROM t";
    good(
        broker.core,
        &["query", "create", "q", sql, "--external"],
        b"",
    );
    good(broker.core, &["group", "seek", "g", "--to=end", "-tt"], b"");
    let to = format!("--to={}", home.join("b").display());
    good(broker.core, &["backup", "create", &to], b"");
    // A link to the cluster itself copies nothing.
    let own = format!("--source={}", broker.core);
    let link = ["mirror", "create", "m", &own, "--no-check"];
    good(broker.core, &link, b"");
    let timeout = Duration::from_mins(1);
    let config = ProducerConfig::default();
    let mut client = client(broker.core);
    drop(client.transactional_producer("x", timeout, config).unwrap());
    broker
}

/// Runs a command whose output and errors nobody reads.
fn with_closed_pipes(command: &mut Command) -> &mut Command {
    let closed = || std::io::pipe().unwrap().1;
    command.stdout(closed()).stderr(closed())
}

#[test]
fn every_command_that_reads_prints_json() {
    let site = Site::new(PROGRAM);
    let broker = prepared(&site);
    let readers: Vec<Leaf> = leaves().filter(Leaf::only_reads).collect();
    assert!(readers.len() > 20, "{}", readers.len());
    for leaf in readers {
        let name = &leaf.name;
        assert!(
            leaf.has("--format"),
            "add --format to `{name}`, or add it to CHANGING"
        );
        let output = leaf
            .command(&broker, &site.path(""))
            .arg("--format=json")
            .output();
        let ran = CommandOutput::from(output.unwrap());
        assert!(!ran.out.is_empty(), "{name}: {ran:?}");
        for line in ran.out.lines() {
            let value = serde_json::from_str::<Value>(line);
            let is_json = value.is_ok_and(|value| value.is_object() || value.is_array());
            assert!(is_json, "{name}: {line}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_closed_pipe_changes_no_exit_code() {
    // Proves it for the help, a usage error and a run of each command. Most commands that change
    // something lack their arguments here, and fail.
    let site = Site::new(PROGRAM);
    let broker = prepared(&site);
    for leaf in leaves() {
        let mut runs = vec![&["--help"][..], &["--no-such-flag"]];
        if !leaf.is_long() {
            runs.push(&[]);
        }
        for more in runs {
            let command = || leaf.command(&broker, &site.path(""));
            let open = command().args(more).output().unwrap().status;
            let closed = with_closed_pipes(command().args(more)).status().unwrap();
            assert!(matches!(open.code(), Some(0..=2)), "{}: {open}", leaf.name);
            assert_eq!(closed, open, "{} {more:?}", leaf.name);
        }
    }
    let mut delete = crate::cli::command(broker.core, &["topic", "delete", "t", "--yes"]);
    assert!(with_closed_pipes(&mut delete).status().unwrap().success());
}

#[test]
fn a_node_serves_and_stops_with_closed_pipes() {
    let home = tempfile::tempdir().unwrap();
    let mut start = Command::new(PROGRAM);
    start.current_dir(home.path()).args([
        "start",
        "--cores=1",
        "--port=0",
        "--admin-address=127.0.0.1:0",
    ]);
    let mut node = with_closed_pipes(&mut start).spawn().unwrap();
    let lane = home.path().join("streambus-data/lane-0");
    eventually("the node opens its lane", || lane.exists());
    streambus_shards::ask_to_stop(node.id());
    assert_eq!(node.wait().unwrap().code(), Some(0));
}

#[test]
fn bash_completes_every_command() {
    let script = r#"source <("$0" completion bash)
        for line in "$@"; do
            read -ra COMP_WORDS <<< "streambus $line"
            COMP_CWORD=$((${#COMP_WORDS[@]} - 1))
            _streambus "$0"
            echo "${COMPREPLY[*]}"
        done"#;
    let names: Vec<&str> = leaves().map(|leaf| leaf.name).collect();
    let typed = names.iter().map(|name| &name[..name.len() - 1]);
    let mut bash = Command::new("bash");
    bash.args(["-c", script, PROGRAM]).args(typed);
    let ran = CommandOutput::from(bash.output().unwrap());
    assert_eq!(ran.out.lines().count(), names.len(), "{ran:?}");
    for (name, offered) in names.iter().zip(ran.out.lines()) {
        let verb = name.rsplit(' ').next();
        assert!(offered.split(' ').any(|word| Some(word) == verb), "{name}");
    }
}
