//! Compresses the files of `web`, and writes the list that embeds them.

use std::fmt::Write as _;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::{env, fs};

use flate2::write::GzEncoder;
use flate2::{Compression, Crc};

/// The content type of a file that browsers get.
fn content_type(name: &str) -> Option<&'static str> {
    Some(match name.rsplit_once('.')?.1 {
        _ if name.starts_with('.') => return None,
        "html" => "text/html; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "txt" => "text/plain; charset=utf-8",
        "svg" => "image/svg+xml",
        _ => return None,
    })
}

fn embed(folder: &Path, prefix: &str, out: &Path, list: &mut String) -> io::Result<()> {
    let mut entries = fs::read_dir(folder)?.collect::<io::Result<Vec<_>>>()?;
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let name = entry.file_name().to_string_lossy().into_owned();
        let path = format!("{prefix}{name}");
        if entry.file_type()?.is_dir() && name != "node_modules" {
            embed(&entry.path(), &format!("{path}/"), out, list)?;
        } else if let Some(kind) = content_type(&name) {
            let bytes = fs::read(entry.path())?;
            let mut crc = Crc::new();
            crc.update(&bytes);
            let mut packed = GzEncoder::new(Vec::new(), Compression::best());
            packed.write_all(&bytes)?;
            let file = format!("{}.gz", path.replace('/', "+"));
            fs::write(out.join(&file), packed.finish()?)?;
            let tag = format!("W/\"{:x}-{:08x}\"", bytes.len(), crc.sum());
            let _ = writeln!(
                list,
                "Asset {{ path: {path:?}, content_type: {kind:?}, tag: {tag:?}, gzipped: include_bytes!({file:?}) }},"
            );
        }
    }
    Ok(())
}

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=web");
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    let mut list = String::new();
    embed(Path::new("web"), "", &out, &mut list)?;
    fs::write(out.join("assets.rs"), format!("&[\n{list}]\n"))
}
