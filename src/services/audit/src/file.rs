//! The audit log as a file. A full one gets the next number, as in `audit.log.7`.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use streambus_settings::security::AuditConfig;

use crate::{AuditError, Output};

/// How often old files are looked for, while lines are written.
const PRUNE_EVERY: Duration = Duration::from_mins(1);

pub(crate) struct RotatedFile {
    path: PathBuf,
    file: File,
    config: AuditConfig,
    pruned: Instant,
}

fn folder(path: &Path) -> &Path {
    let parent = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

fn append_to(path: &Path, config: &AuditConfig) -> io::Result<File> {
    // A collector of logs reads a file outside the data directory through its group.
    let (of_folder, of_file) = if config.file.is_some() {
        (0o750, 0o640)
    } else {
        (0o700, 0o600)
    };
    fs::DirBuilder::new()
        .recursive(true)
        .mode(of_folder)
        .create(folder(path))?;
    let file = OpenOptions::new()
        .read(true)
        .append(true)
        .create(true)
        .mode(of_file)
        .open(path)?;
    File::open(folder(path))?.sync_all()?;
    Ok(file)
}

impl RotatedFile {
    pub(crate) fn open(path: &Path, config: &AuditConfig) -> Result<RotatedFile, AuditError> {
        let failed = |error| AuditError::File(path.to_owned(), error);
        let opened = RotatedFile {
            file: append_to(path, config).map_err(failed)?,
            path: path.to_owned(),
            config: config.clone(),
            pruned: Instant::now(),
        };
        opened.prune().map_err(failed)?;
        Ok(opened)
    }

    /// The full files with their numbers, the newest first.
    fn numbered(&self) -> io::Result<Vec<(u64, PathBuf)>> {
        let own = format!(
            "{}.",
            self.path.file_name().unwrap_or_default().to_string_lossy()
        );
        let mut found = Vec::new();
        for entry in fs::read_dir(folder(&self.path))? {
            let path = entry?.path();
            let name = path.file_name().and_then(|name| name.to_str());
            let number = name.and_then(|name| name.strip_prefix(&own)?.parse().ok());
            found.extend(number.map(|number| (number, path)));
        }
        found.sort_by(|one, other| other.cmp(one));
        Ok(found)
    }

    fn prune(&self) -> io::Result<()> {
        let retention = Duration::from_millis(self.config.retention_ms);
        for (place, (_, path)) in self.numbered()?.iter().enumerate() {
            let age = fs::metadata(path)?
                .modified()?
                .elapsed()
                .unwrap_or_default();
            if place >= self.config.files_max || age > retention {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    fn rotate(&mut self) -> io::Result<()> {
        let next = self
            .numbered()?
            .first()
            .map_or(1, |(number, _)| number.saturating_add(1));
        let mut name = self.path.clone().into_os_string();
        name.push(format!(".{next}"));
        fs::rename(&self.path, name)?;
        self.file = append_to(&self.path, &self.config)?;
        self.prune()
    }

    fn append(&mut self, lines: &[String]) -> io::Result<()> {
        // Another program may have moved the file away.
        if fs::metadata(&self.path).map(|it| it.ino()).ok() != Some(self.file.metadata()?.ino()) {
            self.file = append_to(&self.path, &self.config)?;
        }
        if self.pruned.elapsed() >= PRUNE_EVERY {
            self.pruned = Instant::now();
            self.prune()?;
        }
        let mut size = self.file.metadata()?.len();
        let mut bytes = Vec::new();
        let mut last = *b"\n";
        // A crash or a full disk may have left half a line.
        if size > 0 {
            self.file.read_exact_at(&mut last, size - 1)?;
        }
        bytes.extend((last != *b"\n").then_some(b'\n'));
        for line in lines {
            let before = size + bytes.len() as u64;
            if before > 0 && before + line.len() as u64 >= self.config.file_bytes_max {
                self.store(&std::mem::take(&mut bytes))?;
                self.rotate()?;
                size = 0;
            }
            bytes.extend_from_slice(line.as_bytes());
            bytes.push(b'\n');
        }
        self.store(&bytes)
    }

    fn store(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)?;
        self.file.sync_data()
    }
}

impl Output for RotatedFile {
    fn write(&mut self, lines: &[String]) -> Result<(), String> {
        self.append(lines)
            .map_err(|error| format!("{}: {error}", self.path.display()))
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn files_rotate_and_old_ones_go() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        let read = |name: &str| fs::read_to_string(at(name)).ok();
        let config = AuditConfig {
            file_bytes_max: 10,
            files_max: 2,
            retention_ms: 3_600_000,
            ..AuditConfig::default()
        };
        fs::write(at("a.log"), "{ha").unwrap();
        fs::write(at("a.log.bak"), "not ours").unwrap();
        let mut file = RotatedFile::open(&at("a.log"), &config).unwrap();
        file.write(&["{1}", "{2}", "{3}", "{4}"].map(str::to_owned))
            .unwrap();
        assert_eq!(read("a.log.1").unwrap(), "{ha\n{1}\n");
        file.write(&["{a long line}", "{5}"].map(str::to_owned))
            .unwrap();
        let all = ["a.log.1", "a.log.2", "a.log.3", "a.log.4", "a.log"].map(read);
        let expected = [
            None,
            None,
            Some("{4}\n"),
            Some("{a long line}\n"),
            Some("{5}\n"),
        ];
        assert_eq!(all.each_ref().map(Option::as_deref), expected);

        fs::rename(at("a.log"), at("moved")).unwrap();
        file.write(&["{6}".to_owned()]).unwrap();
        assert_eq!(read("a.log").unwrap(), "{6}\n");
        let old = SystemTime::now() - Duration::from_hours(2);
        File::open(at("a.log.3"))
            .unwrap()
            .set_modified(old)
            .unwrap();
        RotatedFile::open(&at("a.log"), &config).unwrap();
        let kept = ["a.log.3", "a.log.4", "a.log.bak"].map(|name| read(name).is_some());
        assert_eq!(kept, [false, true, true]);
    }
}
