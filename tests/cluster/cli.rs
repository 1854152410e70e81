//! The command line against a broker: what a person meets who types its commands.

use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, ClientConfig, OffsetSpec};
use streambus_client::consumer::Isolation;
use streambus_client::partition::TopicPartition;
pub(crate) use streambus_harness::command::CommandOutput;
use streambus_harness::skips::{is_installed, skip};

use crate::process::Broker;

/// More than enough on a busy machine.
const PATIENCE: Duration = Duration::from_mins(1);
const PROGRAM: &str = env!("CARGO_BIN_EXE_streambus");

pub(crate) fn command(broker: SocketAddr, arguments: &[&str]) -> Command {
    let mut command = Command::new(PROGRAM);
    command.args(arguments).arg("-b").arg(broker.to_string());
    command
}

/// Runs a command to its end, with this input.
pub(crate) fn run(broker: SocketAddr, arguments: &[&str], input: &[u8]) -> CommandOutput {
    let mut running = RunningCommand::start(broker, arguments);
    // A command that refuses its input ends before it has read it.
    let _ = running.input.as_mut().unwrap().write_all(input);
    running.end()
}

/// Runs a command that must succeed.
pub(crate) fn good(broker: SocketAddr, arguments: &[&str], input: &[u8]) -> CommandOutput {
    let ran = run(broker, arguments, input);
    assert_eq!(ran.code, Some(0), "{arguments:?}: {ran:?}");
    ran
}

/// A command whose input is open.
pub(crate) struct RunningCommand {
    process: Child,
    input: Option<ChildStdin>,
}

impl RunningCommand {
    pub(crate) fn start(broker: SocketAddr, arguments: &[&str]) -> Self {
        Self::spawn(command(broker, arguments))
    }

    fn spawn(mut command: Command) -> Self {
        let mut process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let input = process.stdin.take();
        RunningCommand { process, input }
    }

    fn write(&mut self, text: &str) {
        self.input
            .as_mut()
            .unwrap()
            .write_all(text.as_bytes())
            .unwrap();
    }

    pub(crate) fn id(&self) -> u32 {
        self.process.id()
    }

    pub(crate) fn interrupt(&self) {
        crate::process::signal(self.id(), "INT");
    }

    /// Waits for the next line of its output.
    pub(crate) fn next_line(&mut self) -> String {
        let mut line = String::new();
        // A larger buffer would take a part of the line after it.
        let mut output = BufReader::with_capacity(1, self.process.stdout.as_mut().unwrap());
        output.read_line(&mut line).unwrap();
        line.trim_end().to_owned()
    }

    /// Waits for its end, the input still open.
    pub(crate) fn end_by_itself(mut self) -> CommandOutput {
        let input = self.input.take();
        let ran = CommandOutput::from(self.process.wait_with_output().unwrap());
        drop(input);
        ran
    }

    /// Closes the input and waits for the end.
    fn end(mut self) -> CommandOutput {
        drop(self.input.take());
        self.process.wait_with_output().unwrap().into()
    }
}

pub(crate) fn client(broker: SocketAddr) -> Client {
    Client::connect(&broker.to_string(), ClientConfig::default()).unwrap()
}

/// Waits until partition 0 of a topic has `count` records.
fn await_records(client: &mut Client, topic: &str, count: i64) {
    let deadline = Instant::now() + PATIENCE;
    let wanted = [(TopicPartition::new(topic, 0), OffsetSpec::Latest)];
    loop {
        let listed = client
            .list_offsets(&wanted, Isolation::ReadUncommitted)
            .unwrap();
        let end = listed.values().next().unwrap().offset.unwrap().0;
        if end >= count {
            return;
        }
        assert!(Instant::now() < deadline, "{topic} ends at {end}");
    }
}

#[test]
fn lines_are_written_as_they_come_and_ctrl_c_loses_none() {
    // Proves: a line is stored while the input stays open. After Ctrl-C all lines that were read
    // are stored and counted, and an incomplete line is reported.
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    let mut client = client(broker.node);
    good(broker.node, &["topic", "create", "typed"], b"");
    let mut produce = RunningCommand::start(broker.node, &["topic", "produce", "typed"]);
    produce.write("first\n");
    await_records(&mut client, "typed", 1);
    // One write that a pipe takes whole, so that it is read whole.
    let lines: Vec<String> = (0..400)
        .map(|number| format!("line-{number:03}\n"))
        .collect();
    let lines = lines.concat();
    produce.write(&format!("{lines}unfinished"));
    await_records(&mut client, "typed", 2);
    produce.interrupt();
    let ran = produce.end_by_itself();
    assert_eq!(ran.code, Some(0), "{ran:?}");
    assert!(
        ran.errors.contains("401 records written to typed in "),
        "{ran:?}"
    );
    assert!(
        ran.errors
            .contains("10 bytes of a line without an end were not written"),
        "{ran:?}"
    );
    let read = good(broker.node, &["topic", "consume", "typed"], b"");
    assert_eq!(read.out, format!("first\n{lines}"));
}

#[test]
fn no_progress_is_drawn_over_what_a_person_types() {
    if !is_installed("script") {
        return skip("script, of util-linux, is not installed");
    }
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    let mut client = client(broker.node);
    for (topic, pipe, is_drawn) in [("typed", "", false), ("piped", "cat |", true)] {
        good(broker.node, &["topic", "create", topic], b"");
        let line = format!(
            "{pipe} '{PROGRAM}' topic produce {topic} -b {}",
            broker.node
        );
        // `script`, of util-linux, runs a command on a terminal.
        let mut script = Command::new("script");
        script
            .args(["-qec", &line, "/dev/null"])
            .env("TERM", "xterm")
            .env_remove("NO_COLOR");
        let mut produce = RunningCommand::spawn(script);
        produce.write("first\n");
        await_records(&mut client, topic, 1);
        // Ctrl-D.
        produce.write("\x04");
        let ran = produce.end_by_itself();
        assert!(ran.out.contains("1 record written"), "{ran:?}");
        assert_eq!(ran.out.contains("producing to"), is_drawn, "{ran:?}");
    }
}

#[test]
fn one_record_is_singular_and_an_empty_value_may_be_a_tombstone() {
    // Proves: an empty value is null with -Z (as in rpk and kcat) and stays empty without it.
    // Messages use the singular: "1 record", "1 partition".
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    let made = good(broker.node, &["topic", "create", "keys"], b"");
    assert_eq!(
        made.errors,
        "topic keys created with 1 partition, replication factor 1, min.insync.replicas=1\n"
    );
    for (flags, input) in [
        (&["-K", ":"][..], &b"a:\n"[..]),
        (&["-K", ":", "-Z"], b"a:\n"),
        (&["--key-separator=:", "--tombstone"], b"b:1"),
    ] {
        let arguments = [&["topic", "produce", "keys"], flags].concat();
        let written = good(broker.node, &arguments, input);
        assert!(
            written.errors.starts_with("1 record written to keys in "),
            "{written:?}"
        );
    }
    let read = good(
        broker.node,
        &["topic", "consume", "keys", "--format=json"],
        b"",
    );
    let values: Vec<serde_json::Value> = read
        .out
        .lines()
        .map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap()["value"].clone())
        .collect();
    assert_eq!(values, ["".into(), serde_json::Value::Null, "1".into()]);
}

#[test]
fn a_line_may_be_as_long_as_the_topic_takes() {
    // Proves: the topic's max.message.bytes is the limit, whether above or below the default batch
    // size. A refusal names the line, the limit, the remedy, and how much input was read.
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    let create = |name, setting| good(broker.node, &["topic", "create", name, "-c", setting], b"");
    create("large", "max.message.bytes=3000000");
    let long = vec![b'x'; 2_500_000];
    good(broker.node, &["topic", "produce", "large"], &long);
    let read = good(broker.node, &["topic", "consume", "large"], b"");
    assert_eq!(read.out.len(), long.len() + 1);
    create("small", "max.message.bytes=2000");
    let short: Vec<String> = (0..2_000).map(|number| format!("{number}\n")).collect();
    let short = short.concat();
    let written = good(
        broker.node,
        &["topic", "produce", "small"],
        short.as_bytes(),
    );
    assert!(
        written.errors.starts_with("2000 records written"),
        "{written:?}"
    );
    for length in [1_990, 3_000] {
        let input = format!("a\nb\n{}\nc\n", "x".repeat(length));
        let refused = run(
            broker.node,
            &["topic", "produce", "small"],
            input.as_bytes(),
        );
        assert_eq!(refused.code, Some(1), "{refused:?}");
        for part in [
            "2 records written to small",
            "line 3 is too long: small takes batches of 2000 bytes",
            &format!("`{PROGRAM} topic alter small --set max.message.bytes=BYTES`"),
            "the input is unread from line 3 on",
        ] {
            assert!(
                refused.errors.contains(part),
                "{part} is not in {refused:?}"
            );
        }
    }
}

#[test]
fn a_broker_that_goes_is_reported_and_given_up_with_an_account() {
    // Proves: the user learns that the broker is gone long before any protocol timeout. At the end
    // the command reports what was written, what was not, and how far it read the input. The input
    // may stay open.
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    good(broker.node, &["topic", "create", "lost"], b"");
    let mut client = client(broker.node);
    let mut produce =
        RunningCommand::start(broker.node, &["topic", "produce", "lost", "--timeout=4"]);
    produce.write("kept\n");
    await_records(&mut client, "lost", 1);
    // A kill could come before the acknowledgement.
    broker.stop();
    produce.write("gone\ngone too\n");
    let began = Instant::now();
    let ran = produce.end_by_itself();
    assert!(began.elapsed() < PATIENCE, "{:?}", began.elapsed());
    assert_eq!(ran.code, Some(1), "{ran:?}");
    for part in [
        "the broker has not answered for 2 s: ",
        "1 record written to lost in ",
        "gave up: the broker has stored nothing for ",
        "the input is unread from line 4 on",
    ] {
        assert!(ran.errors.contains(part), "{part} is not in {ran:?}");
    }
    // Both were refused by a connection that nobody took, or were on their way when it broke.
    let lost = [
        "2 records were not written",
        "2 records may be written or not",
    ];
    assert!(lost.iter().any(|part| ran.errors.contains(part)), "{ran:?}");
}

#[test]
fn a_topic_is_described_with_sizes_and_the_origin_of_settings() {
    // Proves: a command takes several topics at once, and --set is the same as --config. Sizes are
    // shown, and so are settings that differ from the built-in default, whatever their source.
    let home = tempfile::tempdir().unwrap();
    let settings = [("STREAMBUS_TOPICS__MESSAGE_MAX_BYTES", "2000000")];
    let broker = Broker::start(home.path(), &settings);
    let on = |arguments: &[&str], input: &[u8]| good(broker.node, arguments, input);
    on(
        &[
            "topic",
            "create",
            "a",
            "-p",
            "2",
            "--set",
            "retention.ms=1000000",
        ],
        b"",
    );
    on(
        &["topic", "create", "b", "--config=retention.bytes=123456789"],
        b"",
    );
    on(
        &["topic", "alter", "b", "--config", "retention.ms=2000000"],
        b"",
    );
    on(&["topic", "produce", "b"], &[b'x'; 100]);
    let text = on(&["topic", "describe", "a", "b"], b"").out;
    let (a, b) = text.split_once("\n\n").unwrap();
    let row = |text: &str, words: &[&str]| {
        let found = text
            .lines()
            .any(|line| line.split_whitespace().collect::<Vec<_>>() == words);
        assert!(found, "{words:?} is not in {text}");
    };
    assert!(
        a.contains("2 partitions  0 B\n") && b.contains("1 partition  "),
        "{text}"
    );
    row(a, &["retention.ms", "1000000", "this", "topic"]);
    row(b, &["retention.ms", "2000000", "this", "topic"]);
    row(b, &["retention.bytes", "123456789", "this", "topic"]);
    for topic in [a, b] {
        let own = [
            "max.message.bytes",
            "2000000",
            "the",
            "broker's",
            "own",
            "settings",
        ];
        row(topic, &own);
        assert!(
            !topic.contains("cleanup.policy"),
            "a default is not shown: {topic}"
        );
    }
    row(b, &["0", "0", "0", "0", "0", "1", "170", "B"]);
}

#[test]
fn short_flags_mean_what_they_mean_in_rpk() {
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    let topic = |line: &str, input: &[u8]| {
        let words = ["topic"].into_iter().chain(line.split(' '));
        good(broker.node, &words.collect::<Vec<_>>(), input).out
    };
    topic("create t -p 2 -r 1 -c retention.ms=1000000", b"");
    topic("alter t -s retention.bytes=123456789 -d retention.ms", b"");
    topic("produce t -p 1 -k key -z zstd -H h:1", b"a\nb\nc\n");
    let read = topic(r"consume t -p 1 -o 1 -n 1 -f %p/%o/%k/%v\n", b"");
    assert_eq!(read, "1/1/key/b\n");
    let first = topic("consume t -o start -n 1 -f json", b"");
    assert!(first.contains(r#"[{"name":"h","value":"1"}]"#), "{first}");
    for (flags, first_words) in [
        ("-s", &["topic"][..]),
        ("-p", &["PARTITION", "0", "1"]),
        ("-c -s", &["topic", "SETTING", "retention.bytes"]),
    ] {
        let text = topic(&format!("describe t {flags}"), b"");
        let found = text.lines().filter_map(|line| line.split(' ').next());
        assert_eq!(found.collect::<Vec<_>>(), first_words, "{text}");
    }
    assert_eq!(topic("describe t -a -s", b""), topic("describe t", b""));
}

#[test]
fn an_offset_past_the_end_is_said() {
    // Proves: the command reports an error, and --follow does not fall back to the first record.
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    good(broker.node, &["topic", "create", "short"], b"");
    good(broker.node, &["topic", "produce", "short"], b"a\nb\n");
    let expected = "streambus: offset 99999 is past the end of short-0, which is 2\n";
    for more in [
        &["--from", "offset:99999"][..],
        &["--follow", "-o", "99999"],
    ] {
        let arguments = [&["topic", "consume", "short"], more].concat();
        let refused = run(broker.node, &arguments, b"");
        assert_eq!((refused.code, refused.errors.as_str()), (Some(1), expected));
    }
    let last = good(
        broker.node,
        &["topic", "consume", "short", "-o", "offset:1"],
        b"",
    );
    assert_eq!((last.out.as_str(), last.errors.as_str()), ("b\n", ""));
    let end = good(
        broker.node,
        &["topic", "consume", "short", "-o", "offset:2"],
        b"",
    );
    assert_eq!((end.out.as_str(), end.errors.as_str()), ("", ""));
}

#[test]
fn commands_are_shown_as_the_program_was_called() {
    // Proves: what a start suggests, and what help and errors name, can be typed as it is shown.
    let home = tempfile::tempdir().unwrap();
    let mut start = Command::new(PROGRAM)
        .args([
            "start",
            "--port=0",
            "--admin-address=127.0.0.1:0",
            "--data-dir",
        ])
        .arg(home.path().join("data"))
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let banner = BufReader::new(start.stdout.take().unwrap());
    let suggestion = banner.lines().map_while(Result::ok).find_map(|line| {
        line.trim()
            .strip_prefix("try ")
            .map(|typed| typed.trim().to_owned())
    });
    let suggestion = suggestion.expect("a suggestion");
    assert!(suggestion.starts_with(PROGRAM), "{suggestion}");
    let typed = Command::new("sh")
        .args(["-c", &suggestion])
        .output()
        .unwrap();
    let ran = CommandOutput::from(typed);
    assert_eq!(
        ran.errors,
        "topic hello created with 6 partitions, replication factor 1, min.insync.replicas=1\n"
    );
    let address: SocketAddr = suggestion.rsplit('=').next().unwrap().parse().unwrap();
    let missing = run(address, &["topic", "describe", "nowhere"], b"");
    assert!(
        missing.errors.contains(&format!("`{PROGRAM} topic list`")),
        "{missing:?}"
    );
    start.kill().unwrap();
    start.wait().unwrap();
    let wrong = CommandOutput::from(
        Command::new(PROGRAM)
            .args(["topic", "crate"])
            .output()
            .unwrap(),
    );
    assert_eq!(wrong.code, Some(2));
    assert!(wrong.errors.starts_with(PROGRAM) && wrong.errors.contains("did you mean create?"));
    let level = ["start", "--log-level=inof"];
    let refused = CommandOutput::from(Command::new(PROGRAM).args(level).output().unwrap());
    assert_eq!(refused.code, Some(1));
    assert!(
        refused.errors.contains("\"inof\" is no level"),
        "{refused:?}"
    );
}
