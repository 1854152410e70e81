//! `streambus backup verify`.

use argh::{ArgsInfo, FromArgs};
use serde::Serialize;
use streambus_backup::{Parallelism, Verdict, VerifyRequest, verify};
use streambus_terminal::Format;
use streambus_terminal::output::{bytes, count, plain};

use super::printer::NotePrinter;
use super::{open, print};
use crate::{CliError, json};

/// The most problems that are shown for one backup.
const PROBLEMS_MAX: usize = 20;

/// Read every file of the backups at a location, and check its checksums. This needs no cluster.
/// The exit code is 1 if a backup is damaged.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "verify")]
pub(super) struct VerifyBackups {
    /// a folder, or `s3://BUCKET/PREFIX`
    #[argh(option)]
    from: String,
    /// only this backup (default: all)
    #[argh(option)]
    id: Option<String>,
    /// how many files are read at once (default: 4)
    #[argh(
        option,
        default = "Parallelism::default()",
        from_str_fn(super::parallelism)
    )]
    parallel: Parallelism,
    /// for S3 without keys, ask the metadata service of this instance or container
    #[argh(switch)]
    instance_credentials: bool,
    /// a file with the keys of encrypted backups, one a line; the first encrypts
    #[argh(option)]
    key_file: Option<String>,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

#[derive(Serialize)]
struct VerifiedBackup {
    id: String,
    sound: bool,
    problems: Vec<String>,
    omissions: Vec<String>,
}

impl VerifyBackups {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let repository = open(
            &self.from,
            self.instance_credentials,
            self.key_file.as_deref(),
        )?;
        let request = VerifyRequest {
            id: self.id.clone(),
            parallel: self.parallel,
        };
        let printer = NotePrinter::default();
        let mut verified = Vec::new();
        let mut damaged = 0;
        for verdict in verify(&repository, &request, &printer)? {
            let Verdict {
                id,
                summary,
                damage,
            } = verdict?;
            let (omissions, size) = summary.map_or_default(|it| (it.omissions, it.bytes));
            let mut problems: Vec<_> = damage
                .iter()
                .take(PROBLEMS_MAX)
                .map(ToString::to_string)
                .collect();
            if damage.len() > PROBLEMS_MAX {
                problems.push(format!("and {} more", damage.len() - PROBLEMS_MAX));
            }
            damaged += u64::from(!problems.is_empty());
            if self.format == Format::Json {
                verified.push(VerifiedBackup {
                    id,
                    sound: problems.is_empty(),
                    problems,
                    omissions,
                });
                continue;
            }
            let state = if problems.is_empty() {
                format!("sound, {}", bytes(size))
            } else {
                "DAMAGED".to_owned()
            };
            let details: Vec<_> = problems
                .iter()
                .chain(&omissions)
                .map(|line| format!("  {}\n", plain(line)))
                .collect();
            print(&format!("{id}: {state}\n{}", details.concat()))?;
        }
        if self.format == Format::Json {
            print(&json::line(&verified))?;
        }
        if damaged > 0 {
            return Err(CliError::Refused(format!(
                "found damage in {}; `streambus backup create --full` makes one that needs no earlier file",
                count(damaged, "backup")
            )));
        }
        Ok(())
    }
}
