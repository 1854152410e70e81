//! Describes groups: their members, offsets and lag.

use argh::{ArgsInfo, FromArgs};
use serde::Serialize;
use streambus_client::blocking::GroupDescription;
use streambus_client::gathered::Gap;
use streambus_operations::groups::{Group, GroupProgress, lags, uncommitted};
use streambus_operations::results::{GroupDetails, GroupOffset};
use streambus_proto::recovery::is_share_group;
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{count, headline, print, table};

use crate::connect::{BRIEF_PATIENCE, connect};
use crate::{CliError, gaps, json};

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
        let mut missing = Vec::new();
        for (place, group) in self.groups.iter().enumerate() {
            let group = Group::find(&mut client, group)?;
            let (progress, gaps) = client
                .with_patience(BRIEF_PATIENCE, |it| group.progress(it))?
                .partial();
            let text = match self.format {
                Format::Text => to_text(&group.description, &progress, &gaps),
                Format::Json => to_json(&group.description, &progress, &gaps),
            };
            missing.extend(gaps);
            let gap = if place > 0 && self.format == Format::Text {
                "\n"
            } else {
                ""
            };
            if !print(&format!("{gap}{text}")).map_err(CliError::Output)? {
                break;
            }
        }
        gaps::check(&missing)
    }
}

fn to_text(group: &GroupDescription, progress: &[GroupProgress], gaps: &[Gap]) -> String {
    let shown = |number: Option<i64>| number.map_or_else(|| "-".to_owned(), |it| it.to_string());
    let is_share = is_share_group(group.kind);
    let lacks_lag = is_share
        && progress
            .iter()
            .any(|at| at.committed.is_some() && at.lag().is_none());
    let members = count(group.members.len() as u64, "member");
    let mut facts = vec![format!("group {}", group.id), group.kind.to_owned()];
    facts.extend([group.state.clone(), members]);
    if !group.assignor.is_empty() {
        facts.push(format!("assignor {}", group.assignor));
    }
    if let Some((sum, max)) = lags(progress) {
        facts.push(match gaps {
            [] if !lacks_lag => format!("lag {sum} (at most {max} in a partition)"),
            _ => format!("lag at least {sum}"),
        });
    }
    if let records @ 1.. = uncommitted(progress) {
        let what = if is_share { "start" } else { "commit" };
        facts.push(format!("no {what} for {}", count(records, "record")));
    }
    let mut out = headline(&facts);
    let rows = progress.iter().map(|at| {
        vec![
            at.partition.topic.to_string(),
            at.partition.index.to_string(),
            shown(at.committed),
            shown(at.latest),
            at.lag()
                .map_or_else(|| "-".to_owned(), |lag| lag.to_string()),
            if is_share {
                at.members.to_string()
            } else {
                at.member.clone().unwrap_or_else(|| "-".to_owned())
            },
        ]
    });
    let heads = if is_share {
        ["TOPIC", "PARTITION", "START", "LATEST", "LAG", "MEMBERS"]
    } else {
        ["TOPIC", "PARTITION", "COMMITTED", "LATEST", "LAG", "MEMBER"]
    };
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

#[derive(Serialize)]
struct DescribedGroup {
    #[serde(flatten)]
    group: GroupDetails,
    partitions: Vec<GroupOffset>,
}

fn to_json(group: &GroupDescription, progress: &[GroupProgress], gaps: &[Gap]) -> String {
    json::line(&DescribedGroup {
        group: GroupDetails::of(group, progress, gaps),
        partitions: progress.iter().map(GroupOffset::of).collect(),
    })
}

#[cfg(test)]
mod tests {
    use streambus_client::blocking::{GroupMember, Offsets};
    use streambus_client::partition::TopicPartition;
    use streambus_operations::groups::progress;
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
        let ranges = latest.into_iter().map(|(name, end)| (name, Offset(0)..end));
        let progress = progress(&group, &committed, &ranges.collect());
        (group, progress)
    }

    #[test]
    fn a_group_is_described_for_people() {
        // Proves: every partition that is committed or being read is listed. An unknown value is a
        // dash and is left out of the sum. A lag is never negative (golden).
        let (group, progress) = group();
        assert_eq!(
            to_text(&group, &progress, &[]),
            "group billing  consumer  Stable  1 member  assignor uniform  lag 5 (at most 5 in a partition)  no commit for 6 records\n\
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
        let value: serde_json::Value =
            serde_json::from_str(&to_json(&group, &progress, &[])).unwrap();
        assert_eq!((&value["lag"], &value["lag_max"]), (&5.into(), &5.into()));
        assert_eq!(value["partitions"][1]["member"], "m-1");
        assert_eq!(value["partitions"][2]["lag"], serde_json::Value::Null);
        assert_eq!(value["members"][0]["assignment"][1]["partition"], 2);
    }
}
