//! Measures what the machine allows, without any broker.

use std::fs::{File, OpenOptions};
use std::hint::black_box;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use crc_fast::{CrcAlgorithm, checksum};
use rustix::fs::{Advice, OFlags, fadvise, statvfs};
use tempfile::NamedTempFile;

use crate::error::{Context, PerfError};
use crate::load::mix;
use crate::report::Figures;

const SMALL_BYTES: usize = 4 << 10;
const LARGE_BYTES: usize = 1 << 20;
const FILE_BYTES: usize = 64 << 20;
/// Bulk transfers on the disk keep it busy with this many requests, as a broker's lanes do.
const DISK_THREADS: usize = 4;
/// Larger than the cache of most disks.
const SUSTAINED_FILE_BYTES_MAX: u64 = 4 << 30;

/// Runs each test for `each`. The tests of the disk use a file in `dir`.
pub(crate) fn machine_limits(dir: &Path, each: Duration) -> Result<Figures, PerfError> {
    let mut memory = random_memory();
    let block = aligned(&mut memory);
    let mut limits = Figures::new();
    let disk = probe_disk(dir, block, each);
    let disk = disk.cannot(format_args!("probe the disk in {}", dir.display()))?;
    let loopback = probe_loopback(block, each).cannot("probe loopback")?;
    let mut copy = vec![0; LARGE_BYTES];
    let checked = megabytes_per_second(each, |_| {
        black_box(checksum(CrcAlgorithm::Crc32Iscsi, black_box(block)));
        Ok(())
    });
    let copied = megabytes_per_second(each, |_| {
        black_box(&mut copy).copy_from_slice(block);
        Ok(())
    });
    let cpu = [
        ("checksum_mb_per_second", checked.unwrap_or(0.0)),
        ("copy_mb_per_second", copied.unwrap_or(0.0)),
    ];
    let all = disk.into_iter().chain(loopback).chain(cpu);
    limits.extend(all.map(|(name, value)| (name.to_owned(), value)));
    Ok(limits)
}

/// The rates that the disk keeps up over a large file. It writes for `time`, of which the second
/// half counts, and reads for half as long.
pub(crate) fn sustained_limits(
    dir: &Path,
    time: Duration,
    stop: &AtomicBool,
) -> io::Result<Figures> {
    let mut memory = random_memory();
    let block = &*aligned(&mut memory);
    let half = time / 2;
    let space = statvfs(dir)?;
    let bytes_max = SUSTAINED_FILE_BYTES_MAX.min(space.f_bavail * space.f_frsize / 4);
    let go_on = || {
        if stop.load(Relaxed) {
            Err(io::Error::other("interrupted"))
        } else {
            Ok(())
        }
    };
    let temporary = temporary_file(dir)?;
    let file = open_synced(temporary.path())?;
    let began = Instant::now();
    let mut bytes = 0;
    while bytes < (DISK_THREADS * LARGE_BYTES) as u64 || bytes < bytes_max && began.elapsed() < half
    {
        go_on()?;
        file.write_all_at(block, bytes)?;
        bytes += LARGE_BYTES as u64;
    }
    let write = |file: &File, own: &mut [u8], at| go_on().and_then(|()| file.write_all_at(own, at));
    let read = |file: &File, own: &mut [u8], at| go_on().and_then(|()| file.read_exact_at(own, at));
    in_parallel(&file, block, half, write)?;
    let rates = [
        (
            "sustained_write_mb_per_second",
            in_parallel(&file, block, half, write)?,
        ),
        (
            "sustained_read_mb_per_second",
            in_parallel(&file, block, half, read)?,
        ),
    ];
    Ok(rates.map(|(name, rate)| (name.to_owned(), rate)).into())
}

/// Overwrites one block of a file of its own, as a small commit does.
#[derive(Debug)]
pub(crate) struct BareWriter {
    file: File,
    memory: Vec<u8>,
}

impl BareWriter {
    pub(crate) fn create(dir: &Path) -> io::Result<BareWriter> {
        // The open file outlives its name.
        let file = open_synced(temporary_file(dir)?.path())?;
        let memory = random_memory();
        let mut writer = BareWriter { file, memory };
        writer.write().map(|()| writer)
    }

    pub(crate) fn write(&mut self) -> io::Result<()> {
        let block = &aligned(&mut self.memory)[..SMALL_BYTES];
        self.file.write_all_at(block, 0)
    }
}

fn random_memory() -> Vec<u8> {
    (0..(LARGE_BYTES + SMALL_BYTES) as u64 / 8)
        .flat_map(|place| mix(place).to_le_bytes())
        .collect()
}

fn temporary_file(dir: &Path) -> io::Result<NamedTempFile> {
    tempfile::Builder::new()
        .prefix("streambus-probe-")
        .tempfile_in(dir)
}

fn open_synced(path: &Path) -> io::Result<File> {
    let open = |flags: OFlags| {
        let flags = flags.bits().cast_signed();
        OpenOptions::new()
            .read(true)
            .write(true)
            .custom_flags(flags)
            .open(path)
    };
    // Some file systems have no direct I/O. Their reads then come from the page cache.
    open(OFlags::DSYNC | OFlags::DIRECT).or_else(|_| open(OFlags::DSYNC))
}

/// A large block whose address suits direct I/O.
fn aligned(memory: &mut [u8]) -> &mut [u8] {
    let start = memory.as_ptr().align_offset(SMALL_BYTES);
    &mut memory[start..start + LARGE_BYTES]
}

/// The times of a step in milliseconds, the shortest first. There is at least one.
fn times_ms(each: Duration, mut step: impl FnMut(usize) -> io::Result<()>) -> io::Result<Vec<f64>> {
    let began = Instant::now();
    let mut times = Vec::new();
    while times.is_empty() || began.elapsed() < each {
        let before = Instant::now();
        step(times.len())?;
        times.push(before.elapsed().as_secs_f64() * 1e3);
    }
    times.sort_by(f64::total_cmp);
    Ok(times)
}

fn quantile(sorted: &[f64], share: f64) -> f64 {
    sorted[((sorted.len() as f64 * share) as usize).min(sorted.len() - 1)]
}

/// The rate of a step that moves a large block.
fn megabytes_per_second(
    each: Duration,
    mut step: impl FnMut(usize) -> io::Result<()>,
) -> io::Result<f64> {
    let began = Instant::now();
    let mut steps = 0;
    while steps == 0 || began.elapsed() < each {
        step(steps)?;
        steps += 1;
    }
    Ok((steps * LARGE_BYTES) as f64 / 1e6 / began.elapsed().as_secs_f64())
}

fn probe_disk(dir: &Path, block: &[u8], each: Duration) -> io::Result<[(&'static str, f64); 6]> {
    let mut temporary = temporary_file(dir)?;
    // Overwriting needs no new blocks, so a sync waits for no journal. The broker's log does so.
    for _ in 0..FILE_BYTES / LARGE_BYTES {
        temporary.write_all(block)?;
    }
    temporary.as_file().sync_all()?;
    fadvise(temporary.as_file(), 0, None, Advice::DontNeed)?;
    let file = open_synced(temporary.path())?;
    let small = times_ms(each, |step| {
        let position = step * SMALL_BYTES % FILE_BYTES;
        file.write_all_at(&block[..SMALL_BYTES], position as u64)
    })?;
    let write = |file: &File, own: &mut [u8], position| file.write_all_at(own, position);
    Ok([
        ("synced_write_ms", quantile(&small, 0.5)),
        ("synced_write_p99_ms", quantile(&small, 0.99)),
        ("synced_write_p999_ms", quantile(&small, 0.999)),
        ("synced_write_max_ms", quantile(&small, 1.0)),
        (
            "synced_write_mb_per_second",
            in_parallel(&file, block, each, write)?,
        ),
        (
            "disk_read_mb_per_second",
            in_parallel(&file, block, each, File::read_exact_at)?,
        ),
    ])
}

/// The rate of large transfers by several threads, each in its own part of the file.
fn in_parallel(
    file: &File,
    block: &[u8],
    each: Duration,
    transfer: impl Fn(&File, &mut [u8], u64) -> io::Result<()> + Sync,
) -> io::Result<f64> {
    let part_bytes = file.metadata()?.len() as usize / LARGE_BYTES / DISK_THREADS * LARGE_BYTES;
    let work = |part: usize| {
        let mut memory = vec![0; LARGE_BYTES + SMALL_BYTES];
        let own = aligned(&mut memory);
        own.copy_from_slice(block);
        megabytes_per_second(each, |step| {
            let position = part * part_bytes + step * LARGE_BYTES % part_bytes;
            transfer(file, own, position as u64)
        })
    };
    std::thread::scope(|scope| {
        let threads: [_; DISK_THREADS] =
            std::array::from_fn(|part| scope.spawn(move || work(part)));
        let rates = threads.into_iter().map(std::thread::ScopedJoinHandle::join);
        rates.map(|rate| rate.expect("it does not panic")).sum()
    })
}

fn probe_loopback(block: &[u8], each: Duration) -> io::Result<[(&'static str, f64); 2]> {
    let round_trip = with_peer(true, |stream| {
        let times = times_ms(each, |_| {
            stream.write_all(&[0])?;
            stream.read_exact(&mut [0])
        });
        Ok(quantile(&times?, 0.5))
    })?;
    let bulk = with_peer(false, |stream| {
        megabytes_per_second(each, |_| stream.write_all(block))
    })?;
    Ok([
        ("round_trip_ms", round_trip),
        ("loopback_mb_per_second", bulk),
    ])
}

/// Measures on a connection whose other end reads everything, and perhaps answers each read.
fn with_peer(
    answers: bool,
    measure: impl FnOnce(&mut TcpStream) -> io::Result<f64>,
) -> io::Result<f64> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let mut stream = TcpStream::connect(listener.local_addr()?)?;
    let mut peer = listener.accept()?.0;
    stream.set_nodelay(true)?;
    peer.set_nodelay(true)?;
    // It ends when `stream` is closed.
    std::thread::spawn(move || {
        let mut space = vec![0; LARGE_BYTES];
        while matches!(peer.read(&mut space), Ok(1..)) {
            if answers && peer.write_all(&[0]).is_err() {
                break;
            }
        }
    });
    measure(&mut stream)
}
