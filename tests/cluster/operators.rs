//! What an operator sees is whole, or says what it lacks.

mod client;
mod commands;
mod figures;
mod health;
mod latest;
mod records;
mod stale_names;

use serde_json::json;
use streambus_harness::http::Http;
use streambus_harness::site::Site;

use crate::PROGRAM;
use crate::cli::CommandOutput;
use crate::process::Broker;

/// Some nodes, and both faces of the first one.
struct Faces {
    nodes: Vec<Broker>,
    http: Http,
    site: Site,
}

impl Faces {
    fn of_one(settings: &str) -> Faces {
        let site = Site::new(PROGRAM);
        Faces::of(
            vec![site.start(0, &format!("node.cores=1 {settings}"))],
            site,
        )
    }

    fn of_three(settings: &str) -> Faces {
        let site = Site::new(PROGRAM);
        let faces = Faces::of(site.cluster(&format!("node.cores=1 {settings}")), site);
        faces.good("cluster health --watch --exit-when-healthy");
        faces
    }

    fn of(nodes: Vec<Broker>, site: Site) -> Faces {
        let http = Http::to("http", &nodes[0]);
        Faces { nodes, http, site }
    }

    fn run(&self, line: &str) -> CommandOutput {
        self.site.run(&format!("{line} -b {}", self.nodes[0].core))
    }

    #[track_caller]
    fn good(&self, line: &str) -> String {
        let ran = self.run(line);
        assert_eq!(ran.code, Some(0), "{line}: {ran:?}");
        ran.out
    }

    /// Writes a record for each word.
    fn write(&self, topic: &str, partition: i32, words: &str) {
        let records = words
            .split(' ')
            .map(|value| json!({ "value": value, "partition": partition }));
        let body = json!({ "records": records.collect::<Vec<_>>() });
        self.http
            .expect(200, &format!("POST /topics/{topic}/records"), &body);
    }
}
