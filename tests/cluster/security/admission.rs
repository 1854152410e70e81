//! Which nodes get into a secured cluster.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use streambus_harness::site::together;
use streambus_harness::skips::skip;

use super::*;
use crate::process::reported;

const QUICK: &str = "node.cores=1 node.pin=false node.spin_us=0 cluster.session_timeout_ms=5000";
const SECRET: &str = "cluster.secret_file=@secret";

/// Nodes whose ports for nodes count as public.
struct PublicCluster {
    /// They end before their directory is removed.
    nodes: Vec<Broker>,
    site: Site,
    written: Vec<Vec<u8>>,
}

impl PublicCluster {
    fn new() -> PublicCluster {
        let site = Site::with_certificates(PROGRAM);
        fs::write(site.path("secret"), "a secret of all nodes\n").unwrap();
        fs::write(site.path("other"), "a secret of strangers\n").unwrap();
        PublicCluster {
            nodes: Vec::new(),
            site,
            written: Vec::new(),
        }
    }

    fn command(&self, program: Option<&Path>, node: usize, settings: &str) -> Command {
        let port = self.site.addresses(node).peers.port();
        let member = self.site.membership(node);
        let all = format!("{QUICK} {member} cluster.listen_address=0.0.0.0:{port} {settings}");
        self.site.node_command(program, node, &all)
    }

    fn launch(&self, program: Option<&Path>, node: usize, settings: &str) -> Broker {
        self.site
            .launch(node, self.command(program, node, settings))
    }

    fn found(&mut self, program: Option<&Path>, settings: &str) {
        self.nodes = together(|node| self.launch(program, node, settings)).into();
        let created = self.run("topic create t -p1 -r3 --config=min.insync.replicas=3");
        assert_eq!(created.code, Some(0), "{created:?}");
    }

    /// Restarts a node. The record after that needs all three nodes.
    fn restart(&mut self, program: Option<&Path>, node: usize, settings: &str) {
        self.nodes.remove(node).stop();
        let started = self.launch(program, node, settings);
        self.nodes.insert(node, started);
        self.write();
    }

    fn restart_all(&mut self, settings: &str) {
        for node in 0..3 {
            self.restart(None, node, settings);
        }
    }

    fn write(&mut self) {
        let record = self.written.len().to_string().into_bytes();
        let mut admin = self.site.client(&self.nodes[0], "admin");
        produce(&mut admin, "t", &record).unwrap();
        self.written.push(record);
    }

    fn assert_all_records_are_there(&self) {
        let mut admin = self.site.client(&self.nodes[1], "admin");
        assert_eq!(consume(&mut admin, "t"), self.written);
    }

    fn run(&self, line: &str) -> CommandOutput {
        let at = self.nodes[0].core;
        self.site
            .run(&format!("{line} --profile admin.profile -b {at}"))
    }

    #[track_caller]
    fn assert_refused(&self, program: Option<&Path>, node: usize, settings: &str, reason: &str) {
        let (output, errors) = reported(&mut self.command(program, node, settings));
        assert_eq!(output.status.code(), Some(1), "{errors}");
        let last = errors.lines().last().unwrap_or_default();
        assert!(last.contains(reason), "{errors}");
    }

    /// A fourth node gets no answer from any seed.
    #[track_caller]
    fn assert_unheard(&self, settings: &str) {
        let impatient = format!("{settings} cluster.seeds_timeout_ms=1000");
        self.assert_refused(None, 3, &impatient, "of cluster.seeds did not answer");
    }
}

#[test]
fn a_new_node_does_not_start_with_unsafe_settings() {
    let cluster = PublicCluster::new();
    let site = &cluster.site;
    let halfway = format!("{NODE_TLS} cluster.tls_required=false");
    let public_admin = format!("{SECRET} admin.address=0.0.0.0:0");
    let public_plain = format!("{SECRET} listeners.node.host=0.0.0.0");
    for (more, reason) in [
        ("", "cluster.secret_file"),
        (&halfway, "remove cluster.tls_required"),
        (&public_admin, "security.allow_clear_text_http"),
        (&public_plain, "security.allow_clear_text_sasl"),
    ] {
        cluster.assert_refused(None, 0, &format!("{SECURED} {more}"), reason);
        assert!(!site.data(0).exists());
    }
    let own = site.addresses(0).peers.port();
    let alone = format!("{SECURED} cluster.seeds=localhost:{own}");
    site.start(0, SECURED).stop();
    cluster.assert_refused(None, 0, &alone, "cluster.trust_network");
    let trusting = format!("{alone} cluster.trust_network=true");
    cluster.launch(None, 0, &trusting).stop();
    cluster.assert_refused(None, 0, &alone, "cluster.trust_network");

    // TMPDIR may be private.
    let password = tempfile::NamedTempFile::new_in("/tmp").unwrap();
    fs::write(&password, PASSWORD).unwrap();
    fs::set_permissions(&password, fs::Permissions::from_mode(0o644)).unwrap();
    let path = password.path().display();
    let readable = format!("{trusting} security.admin_password_file={path}");
    cluster.assert_refused(None, 0, &readable, "chmod o-r");
}

#[test]
fn the_check_allows_nodes_without_tls_only_to_a_member() {
    let cluster = PublicCluster::new();
    let site = &cluster.site;
    let verdict = || {
        let settings = "security.authorize=true cluster.address=localhost:9 cluster.listen_address=0.0.0.0:9 cluster.secret_file=secret cluster.tls_required=false";
        let flags = settings.replace(' ', " --set ");
        let directory = site.data(0).display().to_string();
        let checked = site.run(&format!(
            "check --format json --data-dir {directory} --set {flags}"
        ));
        let findings: Vec<serde_json::Value> = serde_json::from_str(&checked.out).unwrap();
        let mut findings = findings.into_iter();
        let found = findings.find(|it| it["remedy"].to_string().contains("tls_required"));
        found.expect(&checked.out)["verdict"].clone()
    };
    assert_eq!(verdict(), "fail");
    site.start(0, SECURED).stop();
    assert_eq!(verdict(), "fail");
    let own = site.addresses(0).peers.port();
    let alone = format!("{SECURED} {SECRET} cluster.seeds=localhost:{own}");
    let _member = cluster.launch(None, 0, &alone);
    assert_eq!(verdict(), "warn");
}

#[test]
fn a_secured_cluster_takes_only_nodes_with_its_secret() {
    let mut cluster = PublicCluster::new();
    let secured = format!("{SECURED} {SECRET} security.reload_interval_ms=100");
    cluster.found(None, &secured);
    cluster.write();
    cluster.assert_unheard("");
    cluster.assert_unheard(&format!("{SECURED} {NODE_TLS}"));
    cluster.assert_unheard(&format!("{SECURED} cluster.secret_file=@other"));
    for reason in ["it has no TLS", "different secrets"] {
        eventually(reason, || cluster.site.logs().contains(reason));
    }
    cluster.launch(None, 3, &secured).stop();

    // The running nodes have both secrets for a while, and a restarted node has either.
    fs::copy(cluster.site.path("secret"), cluster.site.path("old")).unwrap();
    fs::rename(cluster.site.path("other"), cluster.site.path("secret")).unwrap();
    eventually("all nodes have the new secret", || {
        cluster
            .site
            .logs()
            .matches("a changed file is in use")
            .count()
            == 3
    });
    cluster.restart(None, 1, &format!("{secured} cluster.secret_file=@old"));
    cluster.restart(None, 1, &secured);

    // Certificates replace the secret.
    cluster.restart_all(&format!("{secured} {NODE_TLS}"));
    cluster.restart_all(&format!("{SECURED} {NODE_TLS}"));
    cluster.assert_all_records_are_there();
}

#[test]
fn a_running_cluster_gets_the_secret_in_one_round_of_restarts() {
    let mut cluster = PublicCluster::new();
    cluster.found(None, &format!("{SECURED} cluster.trust_network=true"));
    let secured = format!("{SECURED} {SECRET}");
    cluster.restart(None, 0, &secured);
    cluster.assert_refused(None, 3, &secured, "takes no new node");
    for node in 1..3 {
        cluster.restart(None, node, &secured);
    }
    eventually("the first two nodes demand the secret", || {
        cluster
            .site
            .logs()
            .matches("all nodes have the secret")
            .count()
            == 2
    });
    cluster.assert_unheard(&format!("{SECURED} cluster.trust_network=true"));
    cluster.write();
    cluster.assert_all_records_are_there();
}

#[test]
fn a_weaker_node_does_not_get_in() {
    let mut cluster = PublicCluster::new();
    let secured = format!("{SECURED} {NODE_TLS}");
    cluster.found(None, &secured);
    let without_acls = format!("{secured} security.authorize=false");
    let anonymous = format!("{secured} listeners.node.sasl= security.super_users=User:ANONYMOUS");
    let lenient = format!("{secured} security.allow_everyone_if_no_acl_found=true");
    cluster.nodes.remove(2).stop();
    for (settings, reason) in [
        (NODE_TLS, "security.authorize is off"),
        (&without_acls, "security.authorize is off"),
        (&anonymous, "without a login"),
        (&lenient, "allow_everyone_if_no_acl_found"),
    ] {
        // A member that restarts, and a new node.
        for node in [2, 3] {
            cluster.assert_refused(None, node, settings, reason);
        }
    }
    let mut files = fs::read_dir(cluster.site.data(3).join("metadata")).unwrap();
    assert!(files.all(|file| file.unwrap().file_name() == "raft-id"));
    let logs = cluster.site.logs();
    let mut refusals = logs.lines().filter(|it| it.contains("refused a new node"));
    let refusal = refusals.next().unwrap();
    assert!(refusal.contains("127.0.0.1:"), "{refusal}");
    for debug_text in ["Some(", "InvalidRegistration"] {
        assert!(!refusal.contains(debug_text), "{refusal}");
    }

    let allowed = format!("{without_acls} security.allow_weaker_node=true");
    let node = cluster.launch(None, 2, &allowed);
    cluster.nodes.push(node);
    cluster.write();
    eventually("the cluster is healthy, and names the weaker node", || {
        let health = cluster.run("cluster health");
        health.code == Some(0) && health.out.contains("node 2: it opens the cluster")
    });
    cluster.restart(None, 2, &secured);
    eventually("no node is weaker", || {
        let health = cluster.run("cluster health");
        health.code == Some(0) && !health.out.contains("opens the cluster")
    });
}

#[test]
fn an_open_port_of_the_last_release_is_closed_by_restarts_before_finalize() {
    let Some(released) = std::env::var_os("STREAMBUS_RELEASED_BINARY") else {
        return skip("STREAMBUS_RELEASED_BINARY is not set");
    };
    let released = fs::canonicalize(released).unwrap();
    let released = Some(released.as_path());
    let mut cluster = PublicCluster::new();
    let secured = format!("{SECURED} {SECRET}");
    let trusting = format!("{SECURED} cluster.trust_network=true");
    cluster.found(released, SECURED);
    // A node with the secret talks to the last release, and can go back to it.
    cluster.restart(None, 0, &secured);
    cluster.restart(released, 0, SECURED);

    cluster.restart_all(SECURED);
    cluster.assert_refused(None, 3, &trusting, "takes no new node");
    cluster.assert_refused(released, 3, SECURED, "takes no new node");
    let refused = cluster.run("cluster upgrade finalize");
    assert!(
        refused.errors.contains("cluster.secret_file"),
        "{refused:?}"
    );

    cluster.restart_all(&secured);
    cluster.assert_refused(None, 3, &trusting, "prove who they are");
    let finalized = cluster.run("cluster upgrade finalize");
    assert_eq!(finalized.code, Some(0), "{finalized:?}");
    eventually("all nodes demand the secret", || {
        cluster
            .site
            .logs()
            .matches("all nodes have the secret")
            .count()
            == 3
    });
    cluster.assert_unheard(&trusting);
    cluster.write();
    cluster.assert_all_records_are_there();
}
