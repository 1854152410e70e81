//! While a node is away, an answer is whole or says that it is not.

use std::process::Stdio;
use std::time::Duration;

use streambus_client::blocking::{Client, TransactionFilter};
use streambus_client::consumer::Isolation::ReadCommitted;
use streambus_client::gathered::Gap;
use streambus_client::partition::TopicPartition;
use streambus_harness::bed::{Bed, User};
use streambus_proto::ids::Offset;

use crate::PROGRAM;

const GROUPS: usize = 12;

fn add_groups(user: &User<'_>) {
    user.good("topic create orders -p 1 -r 3");
    user.feed("topic produce orders", "lamp\nsofa");
    let mut client = user.client();
    let offsets = [(TopicPartition::new("orders", 0), Offset(1))].into();
    for group in 0..GROUPS {
        client
            .set_committed_offsets(&format!("g{group}"), &offsets)
            .unwrap();
    }
    // This creates the topic of transactions.
    client.describe_transaction("none").unwrap_err();
}

fn check_gaps(client: &mut Client) {
    let mut values = Vec::new();
    let read = client.read_to_end(
        &TopicPartition::new("orders", 0),
        ReadCommitted,
        |_, record| values.extend_from_slice(record.value.unwrap()),
    );
    assert_eq!((read.unwrap(), &*values), (Offset(2), &b"lampsofa"[..]));
    client.set_patience(Duration::from_secs(1));
    let (groups, gaps) = client.gather_groups().unwrap().partial();
    assert!(
        groups.len() < GROUPS && !gaps.is_empty(),
        "{groups:?} {gaps:?}"
    );
    assert!(
        client
            .gather_transactions(&TransactionFilter::default())
            .unwrap()
            .whole()
            .unwrap_err()
            .may_pass()
    );
}

#[test]
fn lists_name_what_an_absent_node_has_and_a_backup_waits_for_it() {
    let bed = Bed::start(
        PROGRAM,
        "groups.offsets_topic_replication_factor=1 transactions.state_log_replication_factor=1",
    );
    let admin = bed.admin();
    let tenant = bed.tenant();
    add_groups(&admin);
    add_groups(&tenant);
    admin.good("topic create lone -p 3 -r 1");
    bed.stop(2);
    // The admin sees the topics of the coordinators, and the tenant does not.
    check_gaps(&mut admin.client());
    check_gaps(&mut tenant.client());
    let mut client = admin.client();
    let lone = [0, 1, 2].map(|index| TopicPartition::new("lone", index));
    client.set_patience(Duration::from_secs(2));
    let (ranges, gaps) = client.log_ranges(&lone, ReadCommitted).partial();
    assert_eq!(
        ranges.len() + gaps.iter().flat_map(Gap::partitions).count(),
        3
    );
    assert!(
        !ranges.is_empty() && !gaps.is_empty(),
        "{ranges:?} {gaps:?}"
    );

    let folder = tempfile::tempdir().unwrap();
    let mut backup = admin.command(&format!(
        "backup create --topics .*orders --to {}",
        folder.path().display()
    ));
    let backup = backup.stdout(Stdio::piped()).spawn().unwrap();
    assert!(
        client
            .gather_groups()
            .unwrap()
            .whole()
            .unwrap_err()
            .may_pass()
    );
    bed.start_node(2);
    let said = String::from_utf8(backup.wait_with_output().unwrap().stdout).unwrap();
    assert!(
        said.contains(&format!("4 records, {} groups", 2 * GROUPS)),
        "{said}"
    );
    assert_eq!(
        tenant
            .client()
            .gather_groups()
            .unwrap()
            .whole()
            .unwrap()
            .len(),
        GROUPS
    );
}
