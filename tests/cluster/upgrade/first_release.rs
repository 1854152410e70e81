//! A cluster of the first release, which has no logins and no services.

use streambus_client::blocking::ClientConfig;
use streambus_harness::site::{Site, together};

use super::*;
use crate::process::Broker;

const SETTINGS: &str = "storage.wal_file_bytes=4194304 groups.offsets_topic_num_partitions=3 \
    transactions.state_log_num_partitions=3";

pub(super) struct OpenCluster {
    running: [Option<Broker>; 3],
    site: Site,
}

impl OpenCluster {
    pub(super) fn found(released: &Path) -> OpenCluster {
        let site = Site::new(released);
        let running = together(|node| Some(site.member(node, SETTINGS)));
        await_health(site.addresses(0).node);
        OpenCluster { running, site }
    }
}

impl Upgraded for OpenCluster {
    fn node_command(&self, node: usize, program: &Path) -> Command {
        let settings = format!("{} {SETTINGS}", self.site.membership(node));
        self.site.node_command(Some(program), node, &settings)
    }

    fn start(&mut self, node: usize, program: &Path) {
        self.running[node] = Some(self.site.launch(node, self.node_command(node, program)));
        await_health(self.site.addresses(node).node);
    }

    fn stop(&mut self, node: usize) {
        self.running[node].take().unwrap().stop();
    }

    fn client(&self) -> Client {
        let bootstrap = [0, 1, 2].map(|node| self.site.addresses(node).node.to_string());
        Client::connect(&bootstrap.join(","), ClientConfig::default()).unwrap()
    }

    fn run(&self, line: &str) -> CommandOutput {
        run(
            self.site.addresses(0).node,
            &line.split(' ').collect::<Vec<_>>(),
            b"",
        )
    }
}
