//! Describes groups: their members, offsets and lag.

use std::collections::BTreeMap;

use argh::{ArgsInfo, FromArgs};
use serde_json::json;
use streambus_client::{
    blocking::{Client, GroupDescription, OffsetSpec},
    partition::TopicPartition,
};

use super::{Offsets, explain, list_offsets};
use crate::{
    CliError, Format,
    connect::{connect, local_broker},
    output::{count, print, table},
};

/// Show members, committed offsets, and lag: how many records are not consumed yet.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "describe")]
pub(super) struct DescribeGroups {
    /// the groups' ids
    #[argh(positional)]
    groups: Vec<String>,
    /// text or json (one object a line)
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl DescribeGroups {
    pub(super) fn run(&self) -> Result<(), CliError> {
        if self.groups.is_empty() {
            return Err(CliError::Refused("name the groups to describe".to_owned()));
        }
        let mut client = connect(&self.bootstrap)?;
        for (place, group) in self.groups.iter().enumerate() {
            let text = describe(&mut client, group, self.format)?;
            let gap = if place > 0 && self.format == Format::Text {
                "\n"
            } else {
                ""
            };
            if !print(&format!("{gap}{text}")).map_err(CliError::Output)? {
                break;
            }
        }
        Ok(())
    }
}

fn describe(client: &mut Client, id: &str, format: Format) -> Result<String, CliError> {
    let group = client
        .describe_group(id)
        .map_err(|error| explain(id, error))?;
    let committed = client.committed_offsets(id)?;
    let assigned = group.members.iter().flat_map(|member| &member.assignment);
    let partitions = committed.keys().chain(assigned).collect();
    // Ask for the log ends after the committed offsets. Otherwise a fast group could appear to be
    // ahead of the end.
    let latest = list_offsets(client, &partitions, OffsetSpec::Latest)?;
    let progress = progress(&group, &committed, &latest);
    Ok(match format {
        Format::Text => to_text(&group, &progress),
        Format::Json => to_json(&group, &progress),
    })
}

/// The progress of a group in a partition.
#[derive(Debug, PartialEq, Eq)]
pub struct GroupProgress {
    /// The partition.
    pub partition: TopicPartition,
    /// The next offset that the group will consume. `None` if it has committed none.
    pub committed: Option<i64>,
    /// The offset after the last record. `None` if the partition no longer exists.
    pub latest: Option<i64>,
    /// The member that consumes it.
    pub member: Option<String>,
}

impl GroupProgress {
    /// The number of records that the group has not consumed yet.
    pub fn lag(&self) -> Option<u64> {
        let behind = self.latest?.saturating_sub(self.committed?);
        // If a topic was deleted and created again, its end may be before the committed offset.
        Some(u64::try_from(behind).unwrap_or(0))
    }
}

/// The partitions with committed offsets or with a member, sorted.
pub fn progress(
    group: &GroupDescription,
    committed: &Offsets,
    latest: &Offsets,
) -> Vec<GroupProgress> {
    let mut readers: BTreeMap<&TopicPartition, Option<&str>> =
        committed.keys().map(|name| (name, None)).collect();
    for member in &group.members {
        let assigned = member.assignment.iter();
        readers.extend(assigned.map(|name| (name, Some(member.id.as_str()))));
    }
    let at = |offsets: &Offsets, name| offsets.get(name).map(|offset| offset.0);
    readers
        .into_iter()
        .map(|(name, member)| GroupProgress {
            partition: name.clone(),
            committed: at(committed, name),
            latest: at(latest, name),
            member: member.map(str::to_owned),
        })
        .collect()
}

/// The total lag of all partitions, and the largest single one. `None` if no partition has a lag.
pub fn lags(progress: &[GroupProgress]) -> Option<(u64, u64)> {
    let lags = progress.iter().filter_map(GroupProgress::lag);
    lags.clone().max().map(|max| (lags.sum(), max))
}

fn to_text(group: &GroupDescription, progress: &[GroupProgress]) -> String {
    let shown = |number: Option<i64>| number.map_or_else(|| "-".to_owned(), |it| it.to_string());
    let members = count(group.members.len() as u64, "member");
    let mut facts = vec![format!("group {}", group.id), group.kind.to_owned()];
    facts.extend([group.state.clone(), members]);
    if !group.assignor.is_empty() {
        facts.push(format!("assignor {}", group.assignor));
    }
    if let Some((sum, max)) = lags(progress) {
        facts.push(format!("lag {sum} (at most {max} in a partition)"));
    }
    let mut out = format!("{}\n", facts.join("  "));
    let rows = progress.iter().map(|at| {
        vec![
            at.partition.topic.to_string(),
            at.partition.index.to_string(),
            shown(at.committed),
            shown(at.latest),
            at.lag()
                .map_or_else(|| "-".to_owned(), |lag| lag.to_string()),
            at.member.clone().unwrap_or_else(|| "-".to_owned()),
        ]
    });
    let heads = ["TOPIC", "PARTITION", "COMMITTED", "LATEST", "LAG", "MEMBER"];
    out.push_str(&table(&heads, &rows.collect::<Vec<_>>()));
    if !group.members.is_empty() {
        let rows = group.members.iter().map(|member| {
            vec![
                member.id.clone(),
                member.client_id.clone(),
                member.host.clone(),
                member.assignment.len().to_string(),
            ]
        });
        let heads = ["MEMBER", "CLIENT", "HOST", "PARTITIONS"];
        out.push_str(&table(&heads, &rows.collect::<Vec<_>>()));
    }
    out
}

fn to_json(group: &GroupDescription, progress: &[GroupProgress]) -> String {
    let partitions = progress.iter().map(|at| {
        json!({
            "topic": &*at.partition.topic,
            "partition": at.partition.index,
            "committed": at.committed,
            "latest": at.latest,
            "lag": at.lag(),
            "member": at.member,
        })
    });
    let members = group.members.iter().map(|member| {
        json!({
            "id": member.id,
            "instance_id": member.instance_id,
            "client_id": member.client_id,
            "host": member.host,
            "partitions": member.assignment.len(),
        })
    });
    let lags = lags(progress);
    let value = json!({
        "id": group.id,
        "state": group.state,
        "type": group.kind,
        "assignor": group.assignor,
        "coordinator": group.coordinator.0,
        "lag_sum": lags.map(|(sum, _)| sum),
        "lag_max": lags.map(|(_, max)| max),
        "members": members.collect::<Vec<_>>(),
        "partitions": partitions.collect::<Vec<_>>(),
    });
    format!("{value}\n")
}

#[cfg(test)]
mod tests {
    use streambus_client::blocking::GroupMember;
    use streambus_proto::ids::{BrokerId, Offset};

    use super::*;

    fn offsets(of: &[(i32, i64)]) -> Offsets {
        let named =
            |(index, offset): &(i32, i64)| (TopicPartition::new("orders", *index), Offset(*offset));
        of.iter().map(named).collect()
    }

    /// A member reads partitions 1 and 2, and the group has committed in 0, 1 and 3, which is gone.
    fn group() -> (GroupDescription, Vec<GroupProgress>) {
        let member = GroupMember {
            id: "m-1".to_owned(),
            instance_id: None,
            client_id: "app".to_owned(),
            host: "/10.0.0.1".to_owned(),
            assignment: [1, 2]
                .map(|index| TopicPartition::new("orders", index))
                .into(),
        };
        let group = GroupDescription {
            id: "billing".to_owned(),
            state: "Stable".to_owned(),
            kind: "consumer",
            assignor: "uniform".to_owned(),
            coordinator: BrokerId(1),
            members: vec![member],
        };
        let committed = offsets(&[(0, 9), (1, 3), (3, 5)]);
        let latest = offsets(&[(0, 7), (1, 8), (2, 6)]);
        let progress = progress(&group, &committed, &latest);
        (group, progress)
    }

    #[test]
    fn a_group_is_described_for_people() {
        // Proves: every partition that is committed or being read is listed. An unknown value is a
        // dash and is left out of the sum. A lag is never negative (golden).
        let (group, progress) = group();
        assert_eq!(
            to_text(&group, &progress),
            "group billing  consumer  Stable  1 member  assignor uniform  lag 5 (at most 5 in a partition)\n\
             TOPIC   PARTITION  COMMITTED  LATEST  LAG  MEMBER\n\
             orders  0          9          7       0    -\n\
             orders  1          3          8       5    m-1\n\
             orders  2          -          6       -    m-1\n\
             orders  3          5          -       -    -\n\
             MEMBER  CLIENT  HOST       PARTITIONS\n\
             m-1     app     /10.0.0.1  2\n"
        );
    }

    #[test]
    fn a_group_is_described_for_programs() {
        // Proves: the sums are there, and what is unknown is null.
        let (group, progress) = group();
        let value: serde_json::Value = serde_json::from_str(&to_json(&group, &progress)).unwrap();
        assert_eq!(
            (&value["lag_sum"], &value["lag_max"]),
            (&5.into(), &5.into())
        );
        assert_eq!(value["partitions"][1]["member"], "m-1");
        assert_eq!(value["partitions"][2]["lag"], serde_json::Value::Null);
        assert_eq!(value["members"][0]["partitions"], 2);
    }
}
