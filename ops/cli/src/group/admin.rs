//! Lists and deletes groups.

use std::collections::BTreeMap;

use argh::{ArgsInfo, FromArgs};
use serde::Serialize;
use streambus_client::blocking::{Client, ListedGroup};
use streambus_client::gathered::Gap;
use streambus_operations::groups::{Group, GroupFilter};
use streambus_operations::preview::Preview;
use streambus_operations::results::GroupSummary;
use streambus_operations::{ErrorKind, groups};
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{plain, print, table};

use crate::confirm::Consent;
use crate::connect::{BRIEF_PATIENCE, connect};
use crate::{CliError, gaps, json};

/// Show all groups, with their lag.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "list")]
pub(super) struct ListGroups {
    /// leave the lag unknown; it takes some requests for each group
    #[argh(switch)]
    no_lag: bool,
    /// only groups of this type: classic, consumer or share
    #[argh(option, long = "type")]
    kind: Option<String>,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl ListGroups {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let client = &mut connect(&self.bootstrap)?;
        let filter = GroupFilter {
            kind: self.kind.clone(),
            ..GroupFilter::default()
        };
        let (groups, mut gaps) = filter.list(client)?.partial();
        let measured = if self.no_lag { &[][..] } else { &groups };
        let measurements = measure(client, measured, &mut gaps)?;
        let text = match self.format {
            Format::Text => to_text(&groups, &measurements.lags),
            Format::Json => to_json(&groups, measurements.summaries),
        };
        print(&text).map_err(CliError::Output)?;
        gaps::check(&gaps)
    }
}

/// By group: the lag if it is known, and whether it leaves out partitions.
type Lags = BTreeMap<String, (u64, bool)>;

/// What is known about the groups that could be described.
#[derive(Default)]
struct Measurements {
    lags: Lags,
    /// By group.
    summaries: BTreeMap<String, GroupSummary>,
}

fn measure(
    client: &mut Client,
    listed: &[ListedGroup],
    gaps: &mut Vec<Gap>,
) -> Result<Measurements, CliError> {
    let ids: Vec<String> = listed.iter().map(|group| group.id.clone()).collect();
    let ((found, hidden), undescribed) = Group::gather(client, &ids).partial();
    for gap in hidden {
        eprintln!("note: the lag is unknown for {}", plain(&gap.to_string()));
    }
    let (ranges, unknown) = client
        .with_patience(BRIEF_PATIENCE, |it| Group::ranges(it, &found))?
        .partial();
    gaps.extend(undescribed.into_iter().chain(unknown));
    let mut measurements = Measurements::default();
    for group in found {
        let id = &group.description.id;
        let progress = group.progress_in(&ranges);
        let is_partial =
            progress.iter().any(|one| one.latest.is_none()) || groups::uncommitted(&progress) > 0;
        if let Some((lag, _)) = groups::lags(&progress) {
            measurements.lags.insert(id.clone(), (lag, is_partial));
        }
        let summary = GroupSummary::of(&group.description, &progress);
        measurements.summaries.insert(id.clone(), summary);
    }
    Ok(measurements)
}

fn to_text(groups: &[ListedGroup], lags: &Lags) -> String {
    let rows = groups.iter().map(|group| {
        let lag = match lags.get(&group.id) {
            None => "-".to_owned(),
            Some((lag, false)) => lag.to_string(),
            Some((lag, true)) => format!(">={lag}"),
        };
        vec![
            group.id.clone(),
            group.state.clone(),
            group.kind.clone(),
            lag,
        ]
    });
    table(
        &["GROUP", "STATE", "TYPE", "LAG"],
        &rows.collect::<Vec<_>>(),
    )
}

#[derive(Serialize)]
struct GroupRow<'a> {
    #[serde(flatten)]
    summary: GroupSummary,
    protocol_type: &'a str,
}

fn to_json(groups: &[ListedGroup], mut summaries: BTreeMap<String, GroupSummary>) -> String {
    let mut rows = Vec::new();
    for group in groups {
        let described = summaries.remove(&group.id);
        rows.push(GroupRow {
            summary: described.unwrap_or_else(|| GroupSummary::of_listed(group)),
            protocol_type: &group.protocol_type,
        });
    }
    json::line(&rows)
}

/// Delete groups that have no members, with their committed offsets.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "delete")]
pub(super) struct DeleteGroups {
    /// the groups' ids
    #[argh(positional)]
    groups: Vec<String>,
    /// do not ask (only a terminal is asked)
    #[argh(switch, short = 'y')]
    yes: bool,
    /// no error if one is not there
    #[argh(switch)]
    if_exists: bool,
    /// only show what would be destroyed, and what depends on it
    #[argh(switch)]
    dry_run: bool,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl DeleteGroups {
    pub(super) fn run(&self) -> Result<(), CliError> {
        if self.groups.is_empty() {
            return Err(CliError::Refused("name the groups to delete".to_owned()));
        }
        let mut client = connect(&self.bootstrap)?;
        let preview = || {
            let mut found = Vec::new();
            for group in &self.groups {
                match groups::delete(&mut client, group, true) {
                    Ok(()) => found.push(group.as_str()),
                    Err(error) if self.if_exists && error.kind == ErrorKind::NotFound => {}
                    Err(error) => return Err(error.into()),
                }
            }
            Ok(Preview::of_group_deletion(&mut client, &found))
        };
        if !Consent::of(self.dry_run, self.yes).given(preview)? {
            return Ok(());
        }
        let mut refused = None;
        for group in &self.groups {
            match groups::delete(&mut client, group, false) {
                Ok(()) => eprintln!("group {} deleted", plain(group)),
                Err(error) if self.if_exists && error.kind == ErrorKind::NotFound => {}
                // Without a broker, each of the others would wait in turn.
                Err(error) if error.cause.as_ref().is_some_and(|it| it.code().is_none()) => {
                    return Err(error.into());
                }
                Err(error) => {
                    refused.get_or_insert(error.into());
                }
            }
        }
        refused.map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_listed() {
        // Proves: both forms hold id, state and type. Without a description, the figures in JSON
        // are null (golden).
        let group = ListedGroup {
            id: "billing".to_owned(),
            state: "Stable".to_owned(),
            kind: "classic".to_owned(),
            protocol_type: "consumer".to_owned(),
        };
        let groups = [group];
        let lags = [("billing".to_owned(), (7, true))].into();
        assert_eq!(
            to_text(&groups, &lags),
            "GROUP    STATE   TYPE     LAG\nbilling  Stable  classic  >=7\n"
        );
        assert_eq!(
            to_json(&groups, BTreeMap::new()),
            "[{\"id\":\"billing\",\"lag\":null,\"lag_is_partial\":false,\"lag_max\":null,\
             \"member_count\":null,\"protocol\":\"classic\",\"protocol_type\":\"consumer\",\
             \"state\":\"Stable\",\"topics\":null,\"uncommitted\":null}]\n"
        );
    }
}
