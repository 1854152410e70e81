use std::collections::BTreeSet;
use std::net::IpAddr;

use super::*;

/// An ACL about topics from words such as `allow a read t *`. A prefix ends with `+`.
fn acl(words: &str) -> Acl {
    let [permission, user, operation, name, host] = words.split(' ').collect::<Vec<_>>()[..] else {
        panic!("{words}")
    };
    let prefix = name.strip_suffix('+');
    Acl {
        resource_type: ResourceType::Topic,
        name: prefix.unwrap_or(name).to_owned(),
        pattern: prefix.map_or(PatternType::Literal, |_| PatternType::Prefixed),
        principal: format!("User:{user}"),
        host: host.to_owned(),
        operation: AclOperation::from_name(operation).unwrap(),
        permission: Permission::from_name(permission).unwrap(),
    }
}

fn who(user: &str) -> Requester<'_> {
    let address = IpAddr::from([10, 1, 2, 3]).into();
    Requester { user, address }
}

fn index(acls: &str) -> AclIndex {
    let mut index = AclIndex::default();
    for words in acls.split_terminator(", ") {
        index.insert(&acl(words));
    }
    index
}

#[test]
fn a_deny_beats_an_allow_and_nothing_means_no() {
    for (acls, operation, expected) in [
        ("", "read", false),
        ("allow a read top *", "read", true),
        ("allow a read top *", "write", false),
        ("allow b read top *", "read", false),
        ("allow * read * *", "read", true),
        ("allow a all to+ *", "alter-configs", true),
        ("allow a read topic+ *", "read", false),
        ("allow a read *+ *", "read", false),
        ("allow a read top 10.1.0.0/16", "read", true),
        ("allow a read top 10.2.0.0/16", "read", false),
        ("allow a write top *", "describe", true),
        ("allow a create top *", "describe", false),
        ("allow a alter top *", "describe-configs", false),
        ("allow a alter-configs top *", "describe-configs", true),
        ("allow a all top *, deny * read t+ *", "read", false),
        ("allow a all top *, deny a read top *", "describe", true),
        ("allow a read top *, deny a describe top *", "read", true),
        ("allow * all * *, deny a all * 10.1.2.3", "read", false),
        ("allow * all * *, deny a all * 10.1.2.4", "read", true),
    ] {
        let operation = AclOperation::from_name(operation).unwrap();
        let allows = |kind| index(acls).allows(who("a"), operation, (kind, "top"));
        assert_eq!(
            allows(ResourceType::Topic),
            expected,
            "{acls}: {operation:?}"
        );
        assert!(!allows(ResourceType::Group), "{acls}");
    }
}

#[test]
fn any_acl_for_anybody_covers_a_resource_until_the_last_one_goes() {
    for (words, expected) in [
        ("allow b write top *", true),
        ("deny b read t+ no-address", true),
        ("allow b read * *", true),
        ("allow a read to *", false),
        ("allow a read topic+ *", false),
        ("allow a read *+ *", false),
    ] {
        let mut all = index(words);
        let one = acl(words);
        let twin = Acl {
            principal: "Group:c".to_owned(),
            ..one.clone()
        };
        all.insert(&twin);
        all.remove(&one);
        assert_eq!(
            all.covers((ResourceType::Topic, "top")),
            expected,
            "{words}"
        );
        assert!(!all.covers((ResourceType::Group, "top")), "{words}");
        all.remove(&twin);
        assert!(!all.covers((ResourceType::Topic, "top")), "{words}");
    }
}

#[test]
fn some_topic_is_allowed_unless_denies_cover_every_allow() {
    for (acls, expected) in [
        ("allow a read t *", false),
        ("allow a write t *", true),
        ("allow a write t *, deny * write t *", false),
        ("allow a write t+ *, deny a write t *", true),
        ("allow a write to+ *, deny a write t+ *", false),
        ("allow * write * *, deny a write t+ *", true),
        ("allow * write * *, deny a all * *", false),
    ] {
        let found = index(acls).allows_some(who("a"), AclOperation::Write, ResourceType::Topic);
        assert_eq!(found, expected, "{acls}");
    }
}

#[test]
fn the_index_decides_as_the_list_does_after_any_changes() {
    // Proves that removing one ACL keeps the others, and that nothing stays behind.
    for seed in 1..=50_u64 {
        let mut dice = fastrand::Rng::with_seed(seed);
        let mut pick = |words: &[&'static str]| words[dice.usize(..words.len())];
        let mut index = AclIndex::default();
        let mut all = BTreeSet::new();
        for _ in 0..300 {
            let words = [
                pick(&["allow", "allow", "allow", "deny"]),
                pick(&["a", "b", "*"]),
                pick(&["read", "describe", "all"]),
                pick(&["t", "t+", "tü", "tü+", "u+", "*"]),
                pick(&["*", "10.1.2.3", "10.1.2.3/32", "10.9.0.0/16", "name"]),
            ];
            let one = acl(&words.join(" "));
            if all.len() > 12 || all.contains(&one) {
                let gone = all.take(&one).or_else(|| all.pop_first()).unwrap();
                index.remove(&gone);
            } else {
                index.insert(&one);
                all.insert(one);
            }
            let resource = (ResourceType::Topic, pick(&["t", "tü", "tüt", "ü", "u"]));
            let operation = AclOperation::from_name(pick(&["read", "describe"])).unwrap();
            let first = applying(&all, who("a"), operation, resource)
                .first()
                .copied();
            let expected = first.is_some_and(|acl| acl.permission == Permission::Allow);
            let found = index.allows(who("a"), operation, resource);
            assert_eq!(found, expected, "seed {seed}: {resource:?} in {all:?}");
        }
        for one in &all {
            index.remove(one);
        }
        assert!(
            index.users.is_empty() && index.everybody.is_empty(),
            "seed {seed}"
        );
    }
}
