//! Delegation tokens. `tests/kerberos` compares the answers with Kafka's.

use streambus_proto::messages::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
};

use super::tenants::{is_served, tenant};
use super::*;

const LOGIN_FAILED: i16 = 58;
const NOT_FOUND: i16 = 62;
const NOT_ALLOWED: i16 = 64;
const DENIED: i16 = 65;

#[derive(Debug, PartialEq)]
struct IssuedToken {
    id: String,
    hmac: Vec<u8>,
    /// Until its expiry, and at most.
    times_ms: [i64; 2],
}

impl IssuedToken {
    fn log_in(&self, broker: &Broker) -> Result<Wire, i16> {
        let mut wire = Wire::connect(broker.node);
        match wire.log_in_with_token(&self.id, &self.hmac) {
            (0, 1..=600_000) => Ok(wire),
            (code, _) => Err(code),
        }
    }

    fn expire(&self, wire: &mut Wire, expiry_time_period_ms: i64) -> i16 {
        let request = ExpireDelegationTokenRequest {
            hmac: self.hmac.clone().into(),
            expiry_time_period_ms,
        };
        wire.ask(&request, 2, |it| it.error_code)
    }
}

fn start(site: &Site, more: &str) -> Broker {
    fs::write(
        site.path("token.key"),
        "\u{feff}sixteen letters or more\r\n",
    )
    .unwrap();
    let tokens = "security.delegation_token_key_file=@token.key security.reload_interval_ms=100 \
        security.delegation_token_expiry_ms=600000 security.delegation_token_lifetime_ms=900000";
    site.start(0, &format!("{SECURED} {tokens} audit.output=stderr {more}"))
}

fn create(wire: &mut Wire, owner: &str) -> Result<IssuedToken, i16> {
    let request = CreateDelegationTokenRequest {
        owner_principal_type: Some("User".into()),
        owner_principal_name: Some(owner.into()),
        ..Default::default()
    };
    wire.ask(&request, 3, |it| match it.error_code {
        0 => Ok(IssuedToken {
            id: it.token_id.to_string(),
            hmac: it.hmac.to_vec(),
            times_ms: [it.expiry_timestamp_ms, it.max_timestamp_ms]
                .map(|ms| ms - it.issue_timestamp_ms),
        }),
        code => Err(code),
    })
}

fn listed(wire: &mut Wire) -> Vec<String> {
    wire.ask(&DescribeDelegationTokenRequest { owners: None }, 3, |it| {
        it.tokens.iter().map(|it| it.token_id.to_string()).collect()
    })
}

#[test]
fn a_delegation_token_logs_in_as_its_owner_until_it_ends() {
    let site = Site::with_certificates(PROGRAM);
    let broker = start(&site, "");
    site.admin(&broker, &["ann"]);
    let [short, removed, kept] =
        [""; 3].map(|it| create(&mut wire_of(&broker, "ann"), it).unwrap());
    assert_eq!(kept.times_ms, [600_000, 900_000]);
    drop(broker);
    let broker = start(&site, "");
    let mut owner = wire_of(&broker, "ann");
    let guessed = Wire::connect(broker.node).log_in_with_token(&kept.id, &short.hmac);
    assert_eq!(guessed.0, LOGIN_FAILED);
    let mut lasting = kept.log_in(&broker).unwrap();
    assert_eq!(create(&mut lasting, ""), Err(NOT_ALLOWED));
    assert_eq!(kept.expire(&mut lasting, 900_000), NOT_ALLOWED);
    for (token, period_ms) in [(short, 200), (removed, -1)] {
        let mut worker = token.log_in(&broker).unwrap();
        assert_eq!(token.expire(&mut owner, period_ms), 0);
        eventually("the connection closes", || !is_served(&mut worker));
        assert_eq!(token.log_in(&broker).err(), Some(LOGIN_FAILED));
    }
    assert_eq!(listed(&mut owner), [&*kept.id]);
    assert!(is_served(&mut lasting));
    eventually("the audit log has the owner", || {
        let has = |parts: &[&str]| {
            site.logs()
                .lines()
                .any(|line| parts.iter().all(|it| line.contains(it)))
        };
        has(&["\"login\"", "User:ann", &kept.id]) && has(&["expire_token", "User:ann"])
    });

    fs::write(site.path("token.key"), "another key of the cluster").unwrap();
    eventually("the new key applies", || listed(&mut owner).is_empty());
    assert_eq!(kept.log_in(&broker).err(), Some(LOGIN_FAILED));
    eventually("the old key's connections close", || {
        !is_served(&mut lasting)
    });
    let mut worker = create(&mut owner, "").unwrap().log_in(&broker).unwrap();
    site.good(&format!(
        "user delete ann --yes --profile admin.profile -b {}",
        broker.core
    ));
    eventually("the token goes with its user", || !is_served(&mut worker));
}

#[test]
fn a_delegation_token_stays_in_its_tenant() {
    let site = Site::with_certificates(PROGRAM);
    let broker = start(&site, "");
    tenant(&site, &broker, "a");
    let mut admin = site.admin(&broker, &["boss"]);
    admin.create_acls(&[acl("allow boss all user *")]).unwrap();
    let [mut inside, mut outside] = ["a/boss", "boss"].map(|user| wire_of(&broker, user));
    let [own, other] = [&mut inside, &mut outside].map(|wire| create(wire, "ann").unwrap());
    assert_eq!(
        [listed(&mut inside), listed(&mut outside)].concat(),
        [&*own.id, &*other.id]
    );
    assert_eq!(own.expire(&mut outside, -1), NOT_FOUND);
    for owner in ["admin", "a/boss", "*", "ANONYMOUS"] {
        assert_eq!(create(&mut outside, owner), Err(DENIED));
    }
    assert!(is_served(&mut own.log_in(&broker).unwrap()));
    eventually("the login is the tenant's", || {
        site.logs().contains("User:a/ann")
    });
    drop(broker);
    let broker = start(&site, "listeners.node.tenant=a");
    assert_eq!(
        [own, other].map(|it| it.log_in(&broker).err()),
        [None, Some(LOGIN_FAILED)]
    );
}

#[test]
fn the_first_admin_has_no_delegation_token() {
    let site = Site::with_certificates(PROGRAM);
    let broker = start(&site, "");
    site.admin(&broker, &["ann"]);
    assert_eq!(create(&mut wire_of(&broker, "admin"), ""), Err(DENIED));
    let token = create(&mut wire_of(&broker, "ann"), "").unwrap();
    drop(broker);
    let broker = start(&site, "security.admin_user=ann");
    assert_eq!(token.log_in(&broker).err(), Some(LOGIN_FAILED));
}
