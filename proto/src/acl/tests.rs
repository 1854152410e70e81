use super::*;

fn acl(pattern: PatternType, name: &str) -> Acl {
    Acl {
        resource_type: ResourceType::Topic,
        name: name.to_owned(),
        pattern,
        principal: "User:a".to_owned(),
        host: "*".to_owned(),
        operation: AclOperation::Read,
        permission: Permission::Allow,
    }
}

#[test]
fn hosts_are_addresses_or_ranges() {
    for (hosts, address, expected) in [
        ("*", "::1", Some(true)),
        ("10.1.2.3", "10.1.2.3", Some(true)),
        ("10.1.2.3", "::ffff:10.1.2.3", Some(true)),
        ("10.1.2.3", "10.1.2.4", Some(false)),
        ("10.1.9.9/16", "10.1.255.0", Some(true)),
        ("10.1.0.0/16", "10.2.0.0", Some(false)),
        ("0.0.0.0/0", "1.2.3.4", Some(true)),
        ("0.0.0.0/0", "fd00::1", Some(false)),
        ("0:0:0:0:0:0:0:1", "::1", Some(true)),
        ("fd00::/8", "fdff::1", Some(true)),
        ("::/0", "fdff::1", Some(true)),
        ("10.0.0.0/33", "10.0.0.0", None),
        ("10.0.0.0/", "10.0.0.0", None),
        ("localhost", "127.0.0.1", None),
    ] {
        let address = address.parse::<IpAddr>().unwrap().into();
        let found = Hosts::parse(hosts).map(|hosts| hosts.contain(address));
        assert_eq!(found, expected, "{hosts} {address:?}");
    }
}

#[test]
fn a_filter_selects_by_pattern() {
    use PatternType::{Any, Literal, Match, Prefixed};
    let all = [
        acl(Literal, "ab"),
        acl(Literal, "*"),
        acl(Prefixed, "a"),
        acl(Prefixed, "ab"),
        acl(Prefixed, "*"),
    ];
    for (pattern, name, expected) in [
        (Any, None, "11111"),
        (Any, Some("ab"), "10010"),
        (Match, Some("ab"), "11110"),
        (Match, Some("a"), "01100"),
        (Literal, None, "11000"),
        (Literal, Some("*"), "01000"),
        (Prefixed, Some("ab"), "00010"),
    ] {
        let filter = AclFilter {
            pattern,
            name: name.map(str::to_owned),
            ..AclFilter::default()
        };
        let found = all
            .iter()
            .map(|acl| if filter.selects(acl) { '1' } else { '0' });
        assert_eq!(found.collect::<String>(), expected, "{filter:?}");
    }
}

#[test]
fn an_acl_that_cannot_apply_is_refused() {
    type Case = (fn(&mut Acl), &'static str);
    let cases: [Case; 7] = [
        (|acl| acl.pattern = PatternType::Match, "patternType"),
        (|acl| acl.operation = AclOperation::Any, "operation"),
        (|acl| acl.name.clear(), "resource name"),
        (|acl| acl.principal = "a".repeat(2_000), "2000 bytes"),
        (|acl| acl.principal = "alice".to_owned(), "User:NAME"),
        (|acl| acl.host = "10.0.0.0/40".to_owned(), "range"),
        (
            |acl| acl.resource_type = ResourceType::Cluster,
            CLUSTER_NAME,
        ),
    ];
    for (change, part) in cases {
        let mut acl = acl(PatternType::Literal, "t");
        assert_eq!(acl.check(), Ok(()));
        change(&mut acl);
        assert!(acl.check().unwrap_err().contains(part), "{acl}");
    }
}
