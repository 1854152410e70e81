//! Adds the flag or the command that helps to what the library says.

use streambus_backup::{BackupError, Part, RestoreFailure, Warning};
use streambus_proto::error_code::ErrorCode;
use streambus_terminal::output::plain;
use streambus_terminal::remedy::remedy;

use crate::CliError;

const FOR_UNKNOWN_ACLS: &str =
    "; create the denies that each topic needs under its new name, and give --skip acls";
const FOR_FOREIGN_SCHEMAS: &str = "; import the old schemas into a context with `streambus schema import --registry URL/contexts/.NAME`, give consumers that URL, and recover with --set schema.context=.NAME; if the ids mean the same here, or these bytes are no schema ids, give --no-schemas";

impl From<BackupError> for CliError {
    fn from(error: BackupError) -> CliError {
        CliError::Refused(plain(&for_error(&error)))
    }
}

fn for_error(error: &BackupError) -> String {
    let advice = match error {
        BackupError::Client(cause) => remedy(cause),
        BackupError::NoCredentials => {
            ", or give --instance-credentials to use the role of this instance or container"
        }
        BackupError::NoBackups(_) => "; name the location that `streambus backup create --to` had",
        BackupError::SeveralClusters { other, newest, .. } => {
            &format!("; choose with --cluster {other} or --cluster {newest}, or with --id")
        }
        BackupError::UnknownBackup { .. } | BackupError::UnknownCluster { .. } => {
            "; `streambus backup list` shows those that it has"
        }
        BackupError::UnknownTopics { .. } => {
            "; `streambus backup list --id` shows the topics of one"
        }
        BackupError::UnusableBackup(_) => "; `streambus backup list` shows other backups for --id",
        BackupError::OnlyPartial(_) => {
            "; `streambus backup list` shows them, and --id restores one"
        }
        BackupError::Unprunable(_) => "; if that manifest is damaged for good, delete it",
        BackupError::NotUploaded { topics, .. } if !topics.is_empty() => {
            "; --dry-run without --topic lists what it has"
        }
        BackupError::NoRoom(_) => {
            "; see `streambus tier status`, or lower the topic's local.retention.bytes"
        }
        BackupError::Queries(_) => "; --no-queries leaves them out",
        BackupError::NoSuperUser => ": give the --profile of one, or choose topics with --topics",
        BackupError::TopicsExist(_) => {
            "; delete such a topic first, restore it with --topic and --as under another name, or give --skip-existing"
        }
        BackupError::ViewsUnsupported(_) => {
            "; run `streambus cluster upgrade finalize`, or give --no-views"
        }
        BackupError::ForeignBase { .. } => {
            "; restore the base too, name a restored copy of it with --set view.of=NAME, or leave the view out"
        }
        BackupError::Undecided(parts) => &for_undecided(parts),
        BackupError::NoAuthorizer => "; turn that on, or accept open topics with --skip acls",
        BackupError::UnknownAcls => FOR_UNKNOWN_ACLS,
        BackupError::ForeignSchemaId { .. } => FOR_FOREIGN_SCHEMAS,
        BackupError::Exposed(_) => {
            "; create an ACL for each, or accept that with --bring acls or --skip acls"
        }
        BackupError::StrayTimestamp { .. } => {
            "; a later --until brings them, and --allow-disorder accepts their loss"
        }
        BackupError::WouldExpire(_) => {
            "; run `streambus cluster upgrade finalize`, or choose a retention, as in --set retention.ms=-1"
        }
        BackupError::FilesMissing(_) => {
            "; `streambus backup verify` lists them; choose another backup with --id, or other topics with --topic"
        }
        BackupError::LacksFiles => {
            "; `streambus backup verify` lists them, and --topic with --id takes the topic from another backup"
        }
        BackupError::OtherRestore { id, until_ms, .. } => {
            let until = until_ms.map_or_else(String::new, |ms| format!(" --until {ms}"));
            &format!("; continue that one with --id {id}{until}, or delete the topic")
        }
        BackupError::NoMatch(_) => {
            return format!(
                "--topics {error}; `streambus topic list` shows them, and 'a|b' names several"
            );
        }
        BackupError::Interrupted(cause) => {
            return format!(
                "{}; the restore is not complete, and the same command continues it",
                for_error(cause)
            );
        }
        _ => "",
    };
    format!("{error}{advice}")
}

fn for_undecided(parts: &[Part]) -> String {
    let flags = |flag: &str| {
        let all = parts.iter().map(|part| format!("{flag} {}", part.name()));
        all.collect::<Vec<_>>().join(" ")
    };
    let skip = flags("--skip");
    let bring = flags("--bring");
    format!("; leave them out with {skip}, or add them with {bring}, or name topics with --topic")
}

pub(super) fn for_warning(warning: &Warning) -> String {
    let advice = match warning {
        Warning::OtherCluster { .. } => {
            "; to restore one of them from now on, give --cluster or --id"
        }
        Warning::EndsEarly(_) => ", before --until",
        Warning::Disordered { .. } => "; a later --until brings them",
        Warning::EarlierHasMore { .. } | Warning::Recreated { .. } | Warning::NewerPartial(_) => {
            "; --id chooses it"
        }
        Warning::TopicKept(_) => "; --topic and --as restore it under another name",
        Warning::ViewsLeftOut(_) => "; name each with --topic",
        Warning::ViewsClosed(_) => "; `streambus topic describe` names the cause and the remedy",
        Warning::ReusedSchemaIds => {
            "; run `streambus cluster upgrade finalize` before the next change of schemas"
        }
        Warning::SettingsKept(_) => "; `streambus topic alter` changes them",
        Warning::BeyondRetention(_) => {
            "; to keep them, recover it anew with --set retention.bytes=-1"
        }
        _ => "",
    };
    format!("{warning}{advice}")
}

pub(super) fn for_failure(failure: &RestoreFailure) -> String {
    match failure {
        RestoreFailure::Refused { part, cause } => {
            let advice = match cause.code() {
                Some(ErrorCode::UnknownMemberId) => "; stop the group's consumers",
                _ => remedy(cause),
            };
            format!(
                "{failure}{advice}; --skip {} leaves such things out",
                part.name()
            )
        }
        RestoreFailure::Query { .. } => format!("{failure}; --skip queries leaves queries out"),
        RestoreFailure::View { view, cause } => {
            format!(
                "{failure}{}; only --topic {view} tries it again",
                remedy(cause)
            )
        }
        RestoreFailure::Defaults(_) => {
            format!("{failure}; `streambus topic alter` sets other values")
        }
        RestoreFailure::Uncreated { topic, cause } => {
            format!("topic {topic} is not restored: {}", for_error(cause))
        }
        RestoreFailure::Topic {
            cause: BackupError::Client(cause),
            ..
        } => format!("{failure}{}", remedy(cause)),
        RestoreFailure::Topic {
            cause: BackupError::WrongEnd { .. },
            ..
        } => failure.to_string(),
        RestoreFailure::Topic {
            cause: BackupError::TooLarge { .. },
            ..
        } => format!("{failure}; raise limits.request_bytes_max and storage.wal_file_bytes"),
        RestoreFailure::Topic { .. } => format!(
            "{failure}; mend the file, or delete the topic and choose another backup with --id"
        ),
    }
}
