//! Clusters are words, one for each node. Each letter of a word is a fact, and `5` is release 0.5.

use super::*;
use crate::test_cluster::TestCluster;
use crate::{Change, Command, DataDirectory, JoinRequest, Versions};

fn protection(word: &str) -> Protection {
    let facts = [
        ('a', Protection::ACLS),
        ('l', Protection::LIMITS_ANONYMOUS),
        ('d', Protection::DENIES_BY_DEFAULT),
        ('w', Protection::MAY_BE_WEAKER),
        ('n', Protection::NEEDS_PROOF),
        ('p', Protection::DEMANDS_PROOF),
        ('s', Protection::SECRET),
        ('u', Protection::UNSAFE),
    ];
    let add = |set: Protection, (letter, fact)| set.with(fact, word.contains(letter));
    facts.into_iter().fold(Protection::default(), add)
}

fn registration(word: &str) -> Registration {
    let newest = if word == "5" { 5 } else { SIXTH_VERSION };
    let mut registration = Registration {
        lanes: 1,
        versions: Versions { oldest: 1, newest },
        ..Registration::default()
    };
    registration.announce(protection(word));
    registration
}

/// A node with the letter `x` has stopped.
fn cluster(version: u8, words: &str) -> TestCluster {
    let mut cluster = TestCluster::new(version, 0, &[]);
    for (node, word) in (0..).map(NodeId).zip(words.split(' ')) {
        let registration = registration(word);
        cluster.absorb(Change::NodeRegistered { node, registration });
        let is_fenced = word.contains('x');
        cluster.absorb(Change::NodeFenced { node, is_fenced });
    }
    cluster
}

/// An empty `expected` stands for success.
#[track_caller]
fn assert_outcome(outcome: Result<(), Refusal>, expected: &str, row: &str) {
    let message = outcome.err().map_or_default(|it| it.message);
    let is_expected = message.contains(expected) && message.is_empty() == expected.is_empty();
    assert!(is_expected, "{row}: {message:?}");
}

#[test]
fn a_member_is_weaker_only_while_another_has_more() {
    for (nodes, expected) in [
        ("ald ald", None),
        ("aldw ald", None),
        ("w -", None),
        ("ald w", None),
        ("lw ald", Some("security.authorize is off")),
        ("- ad", Some("security.authorize is off")),
    ] {
        let cluster = cluster(SIXTH_VERSION, nodes);
        assert_eq!(cluster.0.weakness_of(NodeId(0)), expected, "{nodes}");
    }
}

#[test]
fn the_controller_refuses_a_weaker_node() {
    for (nodes, node, word, expected) in [
        ("ald ald", 2, "ald", ""),
        ("ald ald", 2, "l", "security.authorize is off"),
        ("ald ald", 2, "ad", "without a login"),
        ("ald ald", 2, "al", "allow_everyone"),
        ("ald ald", 2, "5", "their release"),
        ("ald ald", 2, "w", ""),
        ("l l", 2, "-", "without a login"),
        ("ald 5", 2, "-", "security.authorize is off"),
        ("ald ald", 1, "-", "security.authorize is off"),
        ("ald ald", 1, "w", ""),
        // Gaining a protection node by node, and turning back.
        ("- -", 0, "ad", ""),
        ("ad -", 1, "-", ""),
        ("ad -", 0, "-", ""),
        ("ald ad", 1, "ad", ""),
        // An upgrade, and the way back.
        ("ald 5", 1, "ald", ""),
        ("ald ald", 1, "5", ""),
    ] {
        let command = Command::RegisterNode {
            node: NodeId(node),
            directory: DataDirectory {
                raft_id: 1,
                is_whole: true,
                has_torn_tail: false,
            },
            registration: Registration {
                incarnation: 1,
                ..registration(word)
            },
        };
        let row = format!("{word} as node {node} of {nodes}");
        assert_outcome(cluster(5, nodes).decide(&command), expected, &row);
    }
}

#[test]
fn a_secured_cluster_takes_only_a_node_with_proof() {
    for (nodes, word, is_proven, expected) in [
        ("- -", "-", false, ""),
        ("a a", "a", false, ""),
        ("a a", "-", false, "security.authorize is off"),
        ("an an", "a", false, "no new node"),
        ("anp an", "a", true, "to node 1"),
        ("anp anx", "a", true, ""),
        ("anx 5", "a", false, "to node 0"),
        ("anp 5", "a", true, ""),
        ("anp anp", "a", false, "prove who they are"),
        ("anp anp", "p", true, "security.authorize is off"),
    ] {
        let cluster = cluster(5, nodes);
        let outcome = cluster
            .0
            .check_new_node(NodeId(0), protection(word), is_proven);
        assert_outcome(outcome, expected, &format!("{word} joins {nodes}"));
    }
    let join = Command::Join(JoinRequest {
        node: None,
        raft_id: 9,
        address: "a:1".to_owned(),
        advertised: Vec::new(),
    });
    for (nodes, expected) in [("an 5", "no new node"), ("anp 5", "")] {
        assert_outcome(cluster(5, nodes).decide(&join), expected, nodes);
    }
}

#[test]
fn only_a_closed_cluster_finalizes() {
    for (nodes, expected) in [
        ("- -", ""),
        ("a a", ""),
        ("anp anps", ""),
        ("anp anx", "pose as a node to node 1"),
        ("anp -", "pose as a node to node 1"),
        ("anp anpu", "node 1 has unsafe settings"),
    ] {
        let finalize = Command::FinalizeVersion { version: 6 };
        assert_outcome(cluster(5, nodes).decide(&finalize), expected, nodes);
    }
}

#[test]
fn the_secret_is_demanded_once_all_nodes_have_it_for_good() {
    for (version, nodes, expected) in [
        (5, "s s", true),
        (6, "s s -", true),
        (6, "- s s", false),
        (6, "s", false),
    ] {
        let awaits = cluster(version, nodes).0.awaits_secret(NodeId(0));
        assert_eq!(awaits, expected, "{nodes} in version {version}");
    }
}

#[test]
fn golden_protection() {
    let bits = ["a", "l", "d", "w", "n", "p", "s", "u"].map(|word| {
        let [endpoint] = &registration(word).listeners[..] else {
            panic!("{word} has one endpoint");
        };
        assert_eq!(endpoint.name, "(cluster)");
        assert_eq!(endpoint.host, "(protection)");
        endpoint.port
    });
    assert_eq!(bits, [1, 2, 4, 8, 16, 32, 64, 128]);
}
