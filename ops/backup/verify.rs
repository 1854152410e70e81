//! `streambus backup verify`.

use std::collections::BTreeMap;

use argh::{ArgsInfo, FromArgs};
use serde_json::{Value, json};
use streambus_cli::output::{bytes, count, plain};
use streambus_cli::{CliError, Format};
use streambus_proto::records::Batches;

use crate::manifest::{Chunk, Manifest, SavedTopic};
use crate::meter::Meter;
use crate::repository::Repository;
use crate::workers;

/// The most problems that are shown for one backup.
const PROBLEMS_MAX: usize = 20;

/// Read every file of the backups in a place, and check its checksums. This needs no cluster. The
/// exit code is 1 if a backup is damaged.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "verify")]
pub(crate) struct VerifyBackups {
    /// a folder, or `s3://BUCKET/PREFIX`
    #[argh(option)]
    from: String,
    /// only this backup (default: all)
    #[argh(option)]
    id: Option<String>,
    /// how many files are read at once (default: 4)
    #[argh(option, default = "workers::THREADS", from_str_fn(workers::threads))]
    parallel: usize,
    /// for S3 without keys, ask the metadata service of this instance or container
    #[argh(switch)]
    instance_credentials: bool,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

/// What is wrong with each chunk that has been read, by its checksum. Backups share chunks.
type Findings = BTreeMap<String, Option<String>>;

impl VerifyBackups {
    pub(crate) fn run(&self) -> Result<(), CliError> {
        let repository = Repository::open(&self.from, self.instance_credentials)?;
        let (mut findings, mut objects, mut damaged) = (Findings::new(), Vec::new(), 0);
        for id in repository.select(self.id.as_deref())? {
            let (problems, omissions, size) = match repository.manifest(&id) {
                Err(error) => (vec![error.to_string()], Vec::new(), 0),
                Ok(manifest) => {
                    let problems = self.problems(&repository, &manifest, &mut findings)?;
                    (problems, manifest.summary.omissions, manifest.summary.bytes)
                }
            };
            damaged += u64::from(!problems.is_empty());
            if self.format == Format::Json {
                objects.push(json!({"id": id, "sound": problems.is_empty(), "problems": problems, "omissions": omissions}));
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
            crate::print(&format!("{id}: {state}\n{}", details.concat()))?;
        }
        if self.format == Format::Json {
            crate::print(&format!("{}\n", Value::from(objects)))?;
        }
        if damaged > 0 {
            return Err(CliError::Refused(format!(
                "found damage in {}; `streambus backup create --full` makes one that needs no earlier file",
                count(damaged, "backup")
            )));
        }
        Ok(())
    }

    fn problems(
        &self,
        repository: &Repository,
        manifest: &Manifest,
        findings: &mut Findings,
    ) -> Result<Vec<String>, CliError> {
        let topics = &manifest.contents.topics;
        let chunks = topics.iter().flat_map(SavedTopic::chunks);
        let unread: Vec<&Chunk> = chunks
            .filter(|chunk| !findings.contains_key(&chunk.sha256))
            .collect();
        let meter = Meter::bytes("verifying", unread.iter().map(|chunk| chunk.bytes).sum());
        let found = workers::run(
            &unread,
            self.parallel,
            || Ok(()),
            |(), chunk, _| {
                let read = repository.chunk(chunk).map_err(|error| error.to_string());
                meter.advance(chunk.bytes);
                Ok((
                    chunk.sha256.clone(),
                    read.and_then(|bytes| check_batches(chunk, &bytes)).err(),
                ))
            },
        )?;
        findings.extend(found);
        let mut problems = Vec::new();
        for topic in topics {
            for (index, partition) in topic.partitions.iter().enumerate() {
                problems.extend(partition.chunks.iter().filter_map(|chunk| {
                    let problem = findings.get(&chunk.sha256)?.as_ref()?;
                    let (first, last) = (chunk.base_offset, chunk.next_offset - 1);
                    Some(format!(
                        "{}-{index}, offsets {first} to {last}: {problem}",
                        topic.name
                    ))
                }));
            }
        }
        if problems.len() > PROBLEMS_MAX {
            let more = problems.drain(PROBLEMS_MAX..).count();
            problems.push(format!("and {more} more"));
        }
        Ok(problems)
    }
}

/// Checks that a chunk has sound batches in order, with the offsets that the manifest names.
pub(crate) fn check_batches(chunk: &Chunk, bytes: &[u8]) -> Result<(), String> {
    let (mut next_offset, mut records) = (chunk.base_offset, 0);
    for batch in Batches::new(bytes) {
        let batch = batch.and_then(|batch| batch.verify().map(|()| batch));
        let batch = batch.map_err(|error| format!("a batch is damaged: {error}"))?;
        if batch.base_offset().0 < next_offset {
            return Err("its batches are out of order".to_owned());
        }
        next_offset = batch.next_offset().0;
        records += u64::from(batch.record_count().unsigned_abs());
    }
    if (next_offset, records) != (chunk.next_offset, chunk.records) {
        return Err("its batches are not those that the manifest names".to_owned());
    }
    Ok(())
}
