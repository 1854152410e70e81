//! The previews of operations on anything but topics and settings.

use std::fmt::Display;

use streambus_client::blocking::{Client, Election, LogRanges, OpenTransaction};
use streambus_client::partition::TopicPartition;
use streambus_mirror::{SwitchReport, Tail};
use streambus_proto::acl::ResourceType;
use streambus_proto::tenant::{joined, split};
use streambus_settings::units::{bytes, count};
use streambus_streams::calls;

use super::dependents::TopicFate;
use super::records::LostOffsets;
use super::words::listed;
use super::{Dependent, DependentKind, Preview};
use crate::groups::Group;
use crate::int64::Int64;
use crate::membership::{LastCopies, find_last_copies};
use crate::nodes::Node;
use crate::seek::SeekPlan;
use crate::{acls, topics};

impl Preview {
    /// For the deletion of groups that exist.
    pub fn of_group_deletion(client: &mut Client, ids: &[&str]) -> Preview {
        let mut preview = Preview::default();
        // The broker leaves out the offsets in topics that the user may not describe.
        let sees_all = preview.sees_all_topics(client);
        for id in ids {
            let group = preview.known("its offsets", Group::find(client, id));
            let group = group.filter(|_| sees_all);
            let offsets = group.map_or_else(
                || "its offsets".to_owned(),
                |group| {
                    let mut names: Vec<_> = group.committed.keys().map(|it| &it.topic).collect();
                    names.dedup();
                    match group.committed.len() as u64 {
                        0 => "no offsets".to_owned(),
                        offsets => format!("{} in {}", count(offsets, "offset"), listed(names)),
                    }
                },
            );
            preview
                .losses
                .push(format!("group {id} will be deleted with {offsets}"));
        }
        preview
    }

    /// If the user may not describe all topics, the preview says so.
    pub(super) fn sees_all_topics(&mut self, client: &mut Client) -> bool {
        let sees_all = self.known("topics", acls::sees_all(client, ResourceType::Topic));
        if sees_all == Some(false) {
            self.unknown
                .push("topics that the user may not describe are not checked".to_owned());
        }
        sees_all == Some(true)
    }

    /// For a seek. Only a committed offset that moves is lost.
    pub fn of_seek(plan: &SeekPlan) -> Preview {
        let steps = plan.changes.iter();
        let steps = steps.filter_map(|one| Some(one.after.0 - one.before?.0));
        let steps: Vec<i64> = steps.filter(|step| *step != 0).collect();
        if steps.is_empty() {
            return Preview::default();
        }
        let offsets = count(steps.len() as u64, "committed offset");
        let mut preview = Preview::of_loss(format!("{offsets} will be replaced"));
        for (sign, verb) in [(1, "skips"), (-1, "repeats")] {
            let moved = steps.iter().filter(|step| step.signum() == sign);
            if let records @ 1.. = moved.map(|step| step.unsigned_abs()).sum::<u64>() {
                let records = count(records, "record");
                preview
                    .notes
                    .push(format!("the group {verb} up to {records}"));
            }
        }
        preview
    }

    /// For the deletion of a user. An operator names a tenant's as `TENANT/NAME`.
    pub fn of_user_deletion(client: &mut Client, name: &str) -> Preview {
        let mut preview =
            Preview::of_loss(format!("user {name} will be deleted with the password"));
        let note = "the user's connections close, its views stop serving, and its ACLs stay";
        preview.notes.push(note.to_owned());
        let (tenant, own_name) = split(name).unzip();
        let owner = format!("User:{}", own_name.unwrap_or(name));
        let mut queries = preview.queries(client, tenant.is_some());
        queries.retain(|query| query.owner == owner && split(&query.name).unzip().0 == tenant);
        let dependents = queries.into_iter().map(|query| Dependent {
            kind: DependentKind::Query,
            message: format!(
                "query {} acts as this user, and pauses until it gets another owner",
                query.name
            ),
            name: query.name,
        });
        preview.add_dependents(dependents.collect());
        preview
    }

    /// For the deletion of this many ACLs.
    pub fn of_acl_deletion(acls: usize) -> Preview {
        match acls {
            0 => Preview::default(),
            _ => Preview::of_loss(format!("{} will be deleted", count(acls as u64, "ACL"))),
        }
    }

    /// For the deletion of a tenant. The client must see all tenants.
    pub fn of_tenant_deletion(client: &mut Client, id: &str) -> Preview {
        let mut preview = Preview::default();
        let prefix = joined(id, "");
        let topics = preview.known("its topics", client.list_topics());
        let is_listed = topics.is_some() && preview.sees_all_topics(client);
        let mut topics = topics.unwrap_or_default();
        topics.retain(|topic| topic.name.starts_with(&prefix));
        preview.add_records(&LostOffsets::all_of(client, &topics));
        preview.records = preview.records.filter(|_| is_listed);
        preview.losses.push(format!(
            "tenant {id} will be deleted with all its topics, groups, schemas, ACLs and quotas"
        ));
        let users = preview.known("its users", client.describe_users());
        let users = users.into_iter().flatten().map(|user| user.name);
        let queries = preview.queries(client, true).into_iter().map(|it| it.name);
        let parts: [(&str, Vec<String>); 3] = [
            (
                "topics",
                topics.iter().map(|it| it.name.to_string()).collect(),
            ),
            ("users", users.collect()),
            ("queries", queries.collect()),
        ];
        for (nouns, names) in parts {
            let own: Vec<&str> = names
                .iter()
                .filter_map(|it| it.strip_prefix(&prefix))
                .collect();
            if !own.is_empty() {
                let number = own.len();
                let names = listed(own);
                preview
                    .losses
                    .push(format!("its {nouns} will be deleted ({number}): {names}"));
            }
        }
        preview
    }

    /// For the deletion of a stored query.
    pub fn of_query_deletion(client: &mut Client, name: &str) -> Preview {
        let mut preview = Preview::of_loss(format!(
            "query {name} will be deleted with its positions and its state"
        ));
        let described = calls::describe(client, name.to_owned());
        let Some(query) = preview.known("its state", described) else {
            preview.records = None;
            return preview;
        };
        if query.summary.state_bytes > 0 {
            let size = bytes(query.summary.state_bytes);
            preview.notes.push(format!("its state has {size}"));
        }
        let side_topic = topics::find(client, &query.side_topic);
        match preview.known("its rejected records", side_topic) {
            Some(topic) => preview.add_records(&LostOffsets::all_of(client, [&topic])),
            None => preview.records = None,
        }
        let sink = &query.summary.sink;
        preview
            .notes
            .push(format!("its sink {sink} stays, and gets no more rows"));
        preview.add_users_of(client, &[sink], &LogRanges::new(), TopicFate::Shortened);
        preview
            .dependents
            .retain(|one| one.kind != DependentKind::Query || one.name != name);
        preview
    }

    /// For the deletion of a link that still mirrors these topics.
    pub fn of_link_deletion(name: &str, mirrored: &[String]) -> Preview {
        let mut preview = Preview::of_loss(format!(
            "link {name} will be deleted with its settings and its secret"
        ));
        preview.notes.push(match mirrored {
            [] => "its topics and their records stay".to_owned(),
            _ => format!(
                "these topics keep their records, get no more, and stay read-only until a failover: {}",
                listed(mirrored)
            ),
        });
        preview
    }

    /// For a failover whose dry run has this report.
    pub fn of_failover(report: &SwitchReport) -> Preview {
        let mut rewound = 0;
        let mut aborted = 0;
        for partition in &report.partitions {
            rewound += partition.rewound.unsigned_abs();
            aborted += u64::from(partition.aborted_count.unsigned_abs());
        }
        let mut preview = Preview::of_loss(
            "the topics will stop following the source, and lack what was not copied",
        );
        preview.add_saved_tail(rewound, "after the last whole cut");
        if aborted > 0 {
            let transactions = count(aborted, "open transaction");
            preview
                .losses
                .push(format!("{transactions} will be aborted"));
        }
        preview
    }

    /// For a failback whose dry run has found these tails.
    pub fn of_failback(tails: &[Tail]) -> Preview {
        let removed = tails.iter().map(|it| it.end.abs_diff(it.cut)).sum();
        let mut preview = Preview::default();
        preview.add_saved_tail(removed, "that the other cluster never got");
        preview
    }

    fn add_saved_tail(&mut self, offsets: u64, which: &str) {
        self.records = Some(Int64::saturating(offsets));
        if offsets > 0 {
            self.losses.push(format!(
                "up to {} {which} will be saved in files, and deleted from the topics",
                count(offsets, "record")
            ));
        }
    }

    /// For the removal of a node without replicas.
    pub fn of_node_removal(client: &mut Client, node: &Node, last_copies: LastCopies) -> Preview {
        let number = node.number;
        let mut preview =
            Preview::of_loss(format!("node {number} will leave the cluster for good"));
        if last_copies == LastCopies::GiveUp {
            let found = preview.known("its former replicas", find_last_copies(client, node));
            if !matches!(found, Some(None)) {
                preview.records = None;
                preview.losses.push(
                    "its former replicas will be given up, and may be the last copies of records"
                        .to_owned(),
                );
            }
        }
        preview
    }

    /// For an election in the partitions that need it. Only an unclean one loses records.
    pub fn of_election(election: Election, needed: &[TopicPartition]) -> Preview {
        let mut preview = Preview::default();
        if election == Election::Unclean {
            preview.add_unclean_election(needed);
        }
        preview
    }

    pub(super) fn add_unclean_election(&mut self, leaderless: &[TopicPartition]) {
        if !leaderless.is_empty() {
            // Only the replicas that are away know how far they have come.
            self.records = None;
            self.losses.push(format!(
                "acknowledged records that the new leader lacks will be lost in {}: {}",
                count(leaderless.len() as u64, "partition"),
                listed(leaderless)
            ));
        }
    }

    /// For the abort of a transaction that hangs.
    pub fn of_abort(open: &OpenTransaction) -> Preview {
        let mut preview = Preview::of_loss(format!(
            "the records of producer {} in {} from offset {} on will never be committed",
            open.producer, open.partition, open.start
        ));
        // Records of other producers lie between them.
        preview.records = None;
        preview
    }

    /// For a prune that removes these backups, and this many files with this many bytes.
    pub fn of_prune(backups: &[impl Display], files: u64, size: u64) -> Preview {
        let mut preview = Preview::default();
        if !backups.is_empty() {
            let number = count(backups.len() as u64, "backup");
            preview.records = None;
            preview
                .losses
                .push(format!("{number} will be deleted: {}", listed(backups)));
        }
        if files > 0 {
            let files = count(files, "file");
            preview
                .losses
                .push(format!("{files} of {} will be deleted", bytes(size)));
        }
        preview
    }

    /// For the deletion of these versions of a subject.
    pub fn of_schema_deletion(subject: &str, versions: &[i64], is_permanent: bool) -> Preview {
        let mut preview = Preview::of_loss(format!(
            "{} of subject {subject} will be deleted: {}",
            count(versions.len() as u64, "version"),
            listed(versions)
        ));
        if is_permanent {
            preview.losses.push(
                "records with their ids can no longer be decoded, unless another version has the same schema"
                    .to_owned(),
            );
        } else {
            preview
                .notes
                .push("their ids stay readable, so old records can still be decoded".to_owned());
        }
        preview
    }
}
