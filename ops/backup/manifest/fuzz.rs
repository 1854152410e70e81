//! The fuzz target of manifests. `.ci/fuzz` runs it for minutes.

use streambus_shards::sim::explored;

use super::*;

/// Gives changed lines their checksums, or no change would get past these.
fn sealed(bytes: &[u8]) -> Option<Vec<u8>> {
    let (header, rest) = split_line(bytes).ok()?;
    let version = str::from_utf8(header).ok()?.split(' ').nth(1)?;
    let sums: Vec<_> = rest
        .split(|byte| *byte == b'\n')
        .take(2)
        .map(sha256)
        .collect();
    Some(
        [
            format!("{MAGIC} {version} {}\n", sums.join(" ")).as_bytes(),
            rest,
        ]
        .concat(),
    )
}

#[test]
fn any_bytes_are_refused_or_a_manifest_that_adds_up() {
    let golden =
        std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/manifest/golden")).unwrap();
    let mut samples: Vec<_> = golden
        .map(|file| std::fs::read(file.unwrap().path()).unwrap())
        .collect();
    samples.sort();
    explored(&samples, |bytes| {
        let manifest = match Manifest::decode(bytes)
            .or_else(|why| Manifest::decode(&sealed(bytes).ok_or(why)?))
        {
            Ok(manifest) => manifest,
            Err(why) => return why,
        };
        for partition in manifest
            .contents
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
        {
            assert!(
                partition
                    .chunks
                    .iter()
                    .all(|chunk| chunk.bytes <= partition.bytes())
            );
        }
        if let Ok(again) = manifest.encode() {
            assert_eq!(Manifest::decode(&again).unwrap().summary, manifest.summary);
        }
        String::new()
    });
}
