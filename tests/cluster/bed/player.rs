//! Makes the calls of rows on a bed.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Child, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use serde_json::Value;
use streambus_client::producer::ProducerConfig;
use streambus_harness::bed::{Bed, User};
use streambus_harness::command::CommandOutput;
use streambus_harness::ports::free_range;
use streambus_proto::ids::{ProducerEpoch, ProducerId};
use streambus_proto::messages::ProduceRequest;
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};

use super::audited::{NOBODY, Trail, needs};
use super::row::{Row, Who};
use crate::PROGRAM;
use crate::process::eventually;

/// How long a call is repeated. Its cause may have to wait for an election, or for a session's end.
const AWAITED_MAX: Duration = Duration::from_mins(1);
/// The same after a failure in the file, which may be why the answer never comes.
const AWAITED_AFTER_FAILURE_MAX: Duration = Duration::from_secs(5);
/// How routes and commands say that the caller lacks a right.
const REFUSALS: [&str; 3] = [
    r#""code":"forbidden""#,
    "AUTHORIZATION_FAILED",
    "answers only admins",
];

/// What a call has answered: as an error if it has not succeeded.
type Answer = Result<String, String>;

pub(crate) struct Player<'a> {
    bed: &'a Bed,
    /// It has no tenant, so a backup can be restored there. The first row that needs it starts it.
    other: &'a LazyLock<Bed>,
    /// The last answer to each login that was JSON.
    answers: BTreeMap<String, Value>,
    /// The commands that run beside the rows.
    beside: Vec<Child>,
    spare_port: u16,
    is_audited: bool,
    failures: Vec<String>,
}

/// Plays files of rows. It goes on after a wrong answer, and fails with all of them at the end.
pub(crate) fn play(bed: &Bed, files: &[impl AsRef<Path>]) {
    play_all(bed, files, false);
}

/// The same, and a user without rights tries each change first. The audit log must have both.
pub(super) fn play_audited(bed: &Bed, files: &[impl AsRef<Path>]) {
    bed.add_user(NOBODY);
    play_all(bed, files, true);
}

fn play_all(bed: &Bed, files: &[impl AsRef<Path>], is_audited: bool) {
    let other: LazyLock<Bed> = LazyLock::new(|| {
        let other = Bed::stopped(PROGRAM, "");
        other.start_all();
        other
    });
    let mut player = Player {
        bed,
        other: &other,
        answers: BTreeMap::new(),
        beside: Vec::new(),
        spare_port: free_range(1),
        is_audited,
        failures: Vec::new(),
    };
    for file in files {
        let earlier = player.failures.len();
        for row in Row::all_of(file.as_ref()) {
            let patience = match (row.is_awaited, player.failures.len() > earlier) {
                (false, _) => Duration::ZERO,
                (true, false) => AWAITED_MAX,
                (true, true) => AWAITED_AFTER_FAILURE_MAX,
            };
            player.play_row(&row, patience);
        }
    }
    assert!(player.failures.is_empty(), "{}", player.failures.join("\n"));
}

impl Player<'_> {
    fn try_without_rights(&mut self, row: &Row) {
        let nobody = self.bed.user(NOBODY);
        let trail = Trail::from_now(self.bed, NOBODY);
        let checked = match self.call(row, &nobody) {
            Ok(said) => Err(format!("is not refused: {said}")),
            Err(said) => trail
                .shows(false)
                .map_err(|why| format!("{why} after {said}")),
        };
        if let Err(why) = checked {
            self.fail(row, &nobody, &why);
        }
    }

    fn play_row(&mut self, row: &Row, patience: Duration) {
        if self.is_audited && needs(row, "denial") {
            self.try_without_rights(row);
        }
        let admin = self.bed.admin();
        let tenant = self.bed.tenant();
        let other = self.other;
        if row.who == Who::Closed {
            let answer = self.call(row, &tenant);
            let is_refusal = |said: &String| REFUSALS.iter().any(|words| said.contains(words));
            if !answer.as_ref().is_err_and(is_refusal) {
                self.fail(row, &tenant, &format!("is not refused: {answer:?}"));
            }
        }
        let users = match row.who {
            Who::Both => vec![admin, tenant],
            Who::Closed | Who::Local | Who::Admin => vec![admin],
            Who::Tenant => vec![tenant],
            Who::Named => vec![self.bed.user(&row.login)],
            Who::Other => vec![other.admin()],
        };
        for user in users {
            let trail = (self.is_audited && needs(row, "change"))
                .then(|| Trail::from_now(self.bed, user.login()));
            let began = Instant::now();
            let answer = loop {
                let answer = self.attempt(row, &user);
                if answer.is_ok() || began.elapsed() >= patience {
                    break answer;
                }
                std::thread::sleep(Duration::from_millis(200));
            };
            match answer.and_then(|said| trail.map_or(Ok(()), |it| it.shows(true)).map(|()| said)) {
                Ok(said) => {
                    let place = &row.place;
                    let took = began.elapsed();
                    println!("{place} in {took:.1?}: {:.200}", said.replace('\n', " "));
                    if let Ok(value) = said.parse() {
                        self.answers.insert(user.login().to_owned(), value);
                    }
                }
                Err(said) => self.fail(row, &user, &said),
            }
        }
    }

    /// An error is an answer that the row does not expect.
    fn attempt(&mut self, row: &Row, user: &User<'_>) -> Answer {
        let said = match self.call(row, user) {
            Ok(said) if row.is_refused => return Err(format!("is not refused: {said}")),
            Err(said) if row.is_refused => said,
            answer => answer?,
        };
        match row.unmet(&said, user.login()) {
            Some(words) => Err(format!("does not meet `{words}`: {said}")),
            None => Ok(said),
        }
    }

    fn fail(&mut self, row: &Row, user: &User<'_>, why: &str) {
        let place = &row.place;
        let call = &row.call;
        let login = user.login();
        let failure = format!("{place}: `{call}` as {login}: {:.3000}", why.trim());
        println!("FAILED {failure}");
        self.failures.push(failure);
    }

    fn call(&mut self, row: &Row, user: &User<'_>) -> Answer {
        let input = self.filled(&row.input, user);
        if let Some((method, path)) = row.route() {
            let line = format!("{method} {}", self.filled(&path, user));
            let body = (!input.is_empty()).then(|| input.parse().expect(&row.place));
            let http = user.http().outside_the_api();
            return match http.text(&line, &body.unwrap_or_default()) {
                // A stream reports a failure after its status.
                (200..300, text) if !text.contains("event: failure") => Ok(text),
                (status, text) => Err(format!("{status} {text}")),
            };
        }
        let line = self.filled(&row.call, user);
        let input = input.replace("\\n", "\n");
        if let Some(step) = line.strip_prefix('@') {
            self.step(step, user);
        } else if let Some(line) = line.strip_suffix(" &") {
            let mut command = user.command(line);
            command
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(Stdio::null());
            self.beside.push(command.spawn().unwrap());
        } else {
            let CommandOutput { code, out, errors } =
                CommandOutput::of(user.command(&line), &input);
            return match code {
                Some(0) => Ok(out + &errors),
                _ => Err(format!("exit {} {errors}{out}", code.unwrap_or(-1))),
            };
        }
        Ok(String::new())
    }

    /// Replaces the variables of a text.
    fn filled(&self, text: &str, user: &User<'_>) -> String {
        let site = self.bed.site();
        let shown = |path: &Path| path.display().to_string();
        let variables: [(&str, &dyn Fn() -> String); 12] = [
            ("$login", &|| user.login().to_owned()),
            ("$word", &|| user.login().replace('/', "-")),
            ("$shop/", &|| {
                if user.login().contains('/') {
                    ""
                } else {
                    "shop/"
                }
                .to_owned()
            }),
            ("$home", &|| shown(&site.path("."))),
            ("$port", &|| self.spare_port.to_string()),
            ("$http", &|| format!("https://{}", site.addresses(0).admin)),
            ("$kafka", &|| site.addresses(0).core.to_string()),
            ("$admin_profile", &|| shown(&self.bed.admin().profile())),
            ("$tenant_profile", &|| shown(&self.bed.tenant().profile())),
            ("$other_profile", &|| shown(&self.other.admin().profile())),
            ("$other_kafka", &|| self.other.admin().bootstrap()),
            ("$other_ca", &|| {
                let pem = fs::read_to_string(self.other.site().path("ca.pem"));
                pem.unwrap().replace('\n', "\\n")
            }),
        ];
        let mut text = text.to_owned();
        for (name, value) in variables {
            if text.contains(name) {
                text = text.replace(name, &value());
            }
        }
        while let Some((before, rest)) = text.split_once("$(") {
            let (pointer, after) = rest.split_once(')').unwrap();
            let found = self
                .answers
                .get(user.login())
                .and_then(|last| last.pointer(pointer));
            text = match found.unwrap_or(&Value::Null) {
                Value::String(word) => format!("{before}{word}{after}"),
                value => format!("{before}{value}{after}"),
            };
        }
        text
    }

    /// Does what no route and no command does.
    fn step(&mut self, step: &str, user: &User<'_>) {
        match step.split_once(' ').unwrap_or((step, "")) {
            ("start-with-two-disks", node) => {
                let node = node.parse().unwrap();
                let settings = format!("data.dirs=@data-{node},@second-{node}");
                self.bed
                    .launch(node, self.bed.node_command(None, node, &settings));
            }
            ("start", node) => self.bed.start_node(node.parse().unwrap()),
            ("stop", node) => self.bed.stop(node.parse().unwrap()),
            ("kill", node) => self.bed.kill(node.parse().unwrap()),
            ("crash", "") => {
                self.bed
                    .nodes()
                    .into_iter()
                    .for_each(|node| self.bed.kill(node));
                self.bed.start_all();
            }
            ("health", "") => self.bed.await_health(),
            ("end", "") => assert!(self.end_commands(), "a command with & has ended early"),
            ("transactional-id", id) => {
                let mut client = user.client();
                let config = ProducerConfig::default();
                drop(
                    client
                        .transactional_producer(id, AWAITED_MAX, config)
                        .unwrap(),
                );
            }
            ("push", "") => crate::client_metrics::push_nothing(&mut user.client()),
            ("hang", topic) => leave_hanging(user, topic),
            _ => panic!("there is no step @{step}"),
        }
    }

    /// Returns whether all of them still ran.
    fn end_commands(&mut self) -> bool {
        let mut have_run = true;
        for mut command in self.beside.drain(..) {
            have_run &= command.try_wait().unwrap().is_none();
            command.kill().unwrap();
            command.wait().unwrap();
        }
        have_run
    }
}

impl Drop for Player<'_> {
    fn drop(&mut self) {
        self.end_commands();
    }
}

/// Opens a transaction of producer 1000000, whom no coordinator knows, in a topic's partition 0.
fn leave_hanging(user: &User<'_>, topic: &str) {
    let mut builder = BatchBuilder::new(Codec::None);
    let now = std::time::UNIX_EPOCH.elapsed().unwrap();
    builder.push(&NewRecord {
        timestamp: i64::try_from(now.as_millis()).unwrap(),
        ..NewRecord::default()
    });
    builder.set_producer(ProducerId(1_000_000), ProducerEpoch(0), 0);
    builder.set_transactional();
    let batch = builder.build();
    let produce = ProduceRequest {
        transactional_id: Some("forgotten".into()),
        ..crate::records::request(topic, &batch)
    };
    // A later version would add the partition to its transaction.
    let takes_it = |node| {
        user.on(node).wire().ask(&produce, 11, |answer| {
            let topic = answer.responses.iter().next().unwrap();
            topic.partition_responses.iter().next().unwrap().error_code == 0
        })
    };
    eventually("the leader takes the record", || (0..3).any(takes_it));
}
