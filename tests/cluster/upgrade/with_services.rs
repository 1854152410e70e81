//! The hard test bed on a release, with a link, schemas, and queries of two tenants.
//!
//! The commands are those of that release too, as an operator's scripts would be.

use std::process::Command;

use serde_json::{Value, json};
use streambus_harness::bed::{Bed, RECOVERY_TIME_MAX, TENANT, User};
use streambus_harness::process::within;
use streambus_harness::site::Site;

use super::*;
use crate::cli::CommandOutput;
use crate::process::Broker;

/// A lost state starts its sum anew, and a record that is read twice adds too much.
const SUM: &str = "INSERT INTO sums SELECT k, sum(v) AS total FROM steps GROUP BY k";

pub(super) struct BedWithServices {
    bed: Bed,
    /// The link copies the default tenant's `steps` from here.
    source: (Broker, Site),
    steps: u32,
}

impl BedWithServices {
    pub(super) fn found(released: &Path) -> BedWithServices {
        let bed = Bed::start(released, "");
        let far = Site::new(released);
        let source = far.start(0, "node.cores=1");
        let admin = bed.admin();
        let tenant = bed.tenant();
        admin.good(&format!("tenant update {TENANT} --retention-ms=-1"));
        tenant.good("topic create steps");
        far.good(&format!("topic create steps -b {}", source.node));
        admin.good(&format!(
            "mirror create dr --source {} --topics steps --no-schemas",
            source.node
        ));
        admin
            .http()
            .until("/topics/steps", "/name", &json!("steps"));
        for user in [admin, tenant] {
            user.good(&format!("query create sum --sql `{SUM}`"));
        }
        let mut cluster = BedWithServices {
            bed,
            source: (source, far),
            steps: 0,
        };
        cluster.step(0);
        cluster
    }

    /// Gives each service one more piece of work, and waits for its result at this node.
    fn step(&mut self, node: usize) {
        self.steps += 1;
        let record = json!({"k": "all", "v": self.steps}).to_string();
        crate::cli::good(
            self.source.0.node,
            &["topic", "produce", "steps"],
            record.as_bytes(),
        );
        self.bed.tenant().feed("topic produce steps", &record);
        let schema = json!({"type": "fixed", "name": "Step", "size": self.steps});
        let register = format!("POST /registry/subjects/step-{}/versions", self.steps);
        let sum = json!((1..=self.steps).sum::<u32>());
        for user in [self.bed.admin().on(node), self.bed.tenant().on(node)] {
            let registry = user.http().outside_the_api();
            within(RECOVERY_TIME_MAX, || {
                let (_, registered) =
                    registry.call(&register, &json!({"schema": schema.to_string()}));
                let found = totals(&user);
                if registered["id"] == self.steps && found.last() == Some(&sum) {
                    return Ok(());
                }
                let query = user.run("query describe sum");
                let link = user.run("mirror list");
                Err(format!(
                    "step {}: {registered} {found:?} {query:?} {link:?}",
                    self.steps
                ))
            });
        }
    }
}

fn totals(user: &User<'_>) -> Vec<Value> {
    let rows = values(&mut user.client(), ("sums", 0), Isolation::ReadCommitted).into_iter();
    rows.map(|row| row.parse::<Value>().unwrap()["total"].take())
        .collect()
}

impl BedWithServices {
    pub(super) fn node_command(&self, node: usize, program: &Path) -> Command {
        self.bed.node_command(Some(program), node, "")
    }

    /// Returns once the cluster is healthy, and all its services work.
    pub(super) fn start(&mut self, node: usize, program: &Path) {
        self.bed.launch(node, self.node_command(node, program));
        self.bed.await_health();
        self.step(node);
    }

    pub(super) fn stop(&mut self, node: usize) {
        self.bed.stop(node);
    }

    pub(super) fn client(&self) -> Client {
        self.bed.admin().client()
    }

    pub(super) fn run(&self, line: &str) -> CommandOutput {
        self.bed.admin().run(line)
    }
}
