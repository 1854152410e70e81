//! `streambus perf` on secured listeners.

use serde_json::Value;

use super::*;

#[test]
fn each_side_of_a_comparison_connects_with_its_own_profile() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, SECURED);
    site.admin(&broker, &[]);
    let login = "user = 'admin'\npassword_file = 'admin.password'\n";
    fs::write(site.path("sasl.toml"), login).unwrap();
    fs::write(site.path("tls.toml"), format!("{login}ca_file = 'ca.pem'")).unwrap();
    let tls = broker.core;
    let sasl = broker.node;
    let load = "end-to-end --rate 100 --duration 300ms --no-probe --format json";
    let profiles = "--first-profile tls.toml --second-profile sasl.toml";
    let line = format!("perf compare {tls} {sasl} {profiles} --pairs 1 --scenario {load}");
    let compared: Value = site.good(&line).out.parse().unwrap();
    assert_eq!(compared["comparisons"][0]["pairs"], 1, "{compared}");
    site.good(&format!("perf run {load} -b {tls} --profile tls.toml"));
    assert_eq!(site.run(&format!("perf run {load} -b {tls}")).code, Some(1));
}

const STARTED: &str = "perf run end-to-end --rate 100 --duration 300ms --no-probe --start streambus,\
    listeners.main.tls_cert_file=node-localhost.pem,listeners.main.tls_key_file=node-localhost.key";

#[test]
fn a_started_broker_takes_relative_files_and_the_named_profile() {
    let site = Site::with_certificates(PROGRAM);
    fs::write(site.path("tls.toml"), "ca_file = 'ca.pem'").unwrap();
    site.good(&format!("{STARTED} --profile tls.toml"));
}

#[test]
#[ignore = "slow"]
fn a_started_broker_that_admits_no_client_names_the_profile() {
    let ran = Site::with_certificates(PROGRAM).run(STARTED);
    assert!(
        ran.errors.contains("does the profile fit"),
        "{}",
        ran.errors
    );
}
