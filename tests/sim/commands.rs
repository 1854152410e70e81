//! Each command that changes the metadata, and how seeds come to give it.

/// What the operator of a seed does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Reassign,
    Cancel,
    Detour,
    Drain,
    Uncordon,
    Maintenance,
    ElectPreferred,
    Vote,
    Heal,
    Rebalance,
    Throttle,
    Tier,
    AddPartition,
    ConfigureGroup,
    Remove,
}

/// The commands of the operator. An operation that stands twice is drawn twice as often.
pub(crate) const DRAWN: [(&str, &[Operation]); 9] = {
    use Operation::{
        AddPartition, Cancel, ConfigureGroup, Detour, Drain, ElectPreferred, Heal, Maintenance,
        Reassign, Rebalance, Remove, Throttle, Tier, Uncordon, Vote,
    };
    [
        ("ReassignPartition", &[Reassign, Cancel, Detour, Detour]),
        ("MoveToDisk", &[Drain]),
        ("ElectLeader", &[ElectPreferred]),
        ("SetVote", &[Vote]),
        ("CreatePartitions", &[AddPartition]),
        ("AlterTopicConfig", &[Tier, Tier, Throttle]),
        (
            "AlterBrokerConfig",
            &[Uncordon, Maintenance, Heal, Rebalance],
        ),
        ("AlterGroupConfig", &[ConfigureGroup]),
        ("RemoveNode", &[Remove]),
    ]
};

/// The commands that follow from other work of a seed, or from its faults.
#[cfg(test)]
const CAUSED: [(&str, &[&str]); 13] = [
    (
        "topics that come and go",
        &["CreateTopic", "DeleteTopic", "ForgetTopics", "Barrier"],
    ),
    ("compaction", &["RaiseTombstoneLimits"]),
    ("producers", &["AllocateProducerIds"]),
    ("upgrades", &["FinalizeVersion"]),
    (
        "nodes that end, start and lose their disks",
        &[
            "RegisterNode",
            "SetFenced",
            "ChangeInSync",
            "BalanceLeaders",
            "SuspectNode",
            "LongestLease",
            "Join",
            "Promote",
            "SpreadInternalTopics",
        ],
    ),
    (
        "healing and rebalances",
        &["DropVote", "NoteRebalance", "AdvanceCoreMove"],
    ),
    ("disks that fail or decay", &["ReportDisks", "ReportDamage"]),
    (
        "unclean elections after a lost disk",
        &["AnswerPolls", "ClosePolls"],
    ),
    (
        "replicas that leave, and deletions of their records",
        &["ReportFormerReplicas", "TrimFormerReplicas"],
    ),
    ("caching", &["LoseCache", "ReportLogs", "ReportBuffer"]),
    ("majorities and broken links", &["SetSlack", "ReportLinks"]),
    ("views whose keys change", &["CreateView", "AlterView"]),
    ("tiers", &["ChangeTierHeads", "ForgetTierFolder"]),
];

/// The commands that no seed gives, with the reason.
#[cfg(test)]
const EXCUSED: [(&str, &[&str]); 5] = [
    (
        "they change who may ask, or how fast, and no replica",
        &[
            "CreateAcls",
            "DeleteAcls",
            "AlterUser",
            "CreateToken",
            "SetTokenExpiry",
            "AlterTenant",
            "AlterClientQuota",
            "AlterAddressQuota",
            "ClaimRegistryTopic",
        ],
    ),
    (
        "it changes only which metrics clients push",
        &["AlterSubscription"],
    ),
    ("it deletes topics as DeleteTopic does", &["DeleteTenant"]),
    (
        "they need a second cluster; proof/mirror draws them with faults",
        &[
            "AlterMirrorLink",
            "CreateMirror",
            "AlterMirror",
            "PrepareMirror",
            "SettleMirror",
            "PrepareRewind",
        ],
    ),
    (
        "it is RemoveNode without the check that keeps the last copies",
        &["AbandonNode"],
    ),
];

#[cfg(test)]
mod tests {
    use super::*;

    /// The names in the two lists of the metadata's source.
    fn commands() -> Vec<&'static str> {
        let variants = include_str!("../../src/metadata/command.rs").lines();
        let variants = variants.skip_while(|line| *line != "pub enum Command {");
        let variants = variants.take_while(|line| *line != "}").filter_map(|line| {
            let name = line.strip_prefix("    ")?.split([' ', '(', ',']).next()?;
            name.starts_with(char::is_uppercase).then_some(name)
        });
        let derived = include_str!("../../src/metadata/commands.rs").lines();
        let derived = derived.filter(|line| line.contains(" => ") && !line.contains("tests::"));
        let derived = derived.filter_map(|line| line.split("::").nth(1)?.split(' ').next());
        variants
            .filter(|name| *name != "Derived")
            .chain(derived)
            .collect()
    }

    #[test]
    fn each_command_is_drawn_or_excused() {
        let others = CAUSED.iter().chain(&EXCUSED).flat_map(|(_, names)| *names);
        let mut listed: Vec<&str> = others.copied().chain(DRAWN.map(|(name, _)| name)).collect();
        let mut commands = commands();
        listed.sort_unstable();
        commands.sort_unstable();
        assert_eq!(listed, commands);
    }
}
