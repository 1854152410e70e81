//! Backups with the user's key.

use super::*;

#[test]
fn keys_rotate_and_no_other_key_reads_or_writes_a_place() {
    let site = Site::new(PROGRAM);
    let home = tempfile::tempdir().unwrap();
    let [old, both, new] = ["1", "21", "2"].map(|digits| {
        let lines: Vec<_> = digits.chars().map(|it| it.to_string().repeat(64)).collect();
        std::fs::write(home.path().join(digits), lines.join("\n")).unwrap();
        format!("--key-file {}", home.path().join(digits).display())
    });
    let mut node = Node::start(&site, 0);
    let place = home.path().join("b");
    let [to, from] = ["create --to", "--from"].map(|it| format!("{it} {}", place.display()));
    node.good("topic create secrets -p 1");
    node.write("secrets", "secret-one");
    node.good(&format!("backup {to} {old}"));
    for (keys, words) in [(&*new, "wrong key"), ("", "give the key file")] {
        let reads =
            ["verify", "list", "restore", "prune --keep-last 1"].map(|it| format!("{it} {from}"));
        for verb in reads.iter().chain([&to]) {
            let ran = node.run(format!("backup {verb} {keys}").trim_end());
            assert!(
                ran.code == Some(1) && ran.errors.contains(words),
                "{verb}: {ran:?}"
            );
            assert!(!ran.out.contains("DAMAGED"), "{ran:?}");
        }
    }
    node.write("secrets", "secret-two");
    let added = node.json(&format!("backup {to} {both}"));
    assert!(
        added["new_bytes"].as_u64() < added["bytes"].as_u64(),
        "{added}"
    );
    assert!(
        node.refused(&format!("backup {to} {new}"))
            .contains("wrong key")
    );
    for (flag, files) in [(" --dry-run", 2), ("", 2), ("", 0)] {
        let line = format!("backup prune {from} {both} --keep-last 9 --reencrypt{flag}");
        assert_eq!(node.json(&line)["reencrypted_files"], files);
    }
    node.good(&format!("backup {to} {new}"));
    node.good(&format!("backup verify {from} {new}"));
    node.good(&format!(
        "backup restore {from} {new} --topic secrets --as copy"
    ));
    assert_eq!(node.read("copy"), "0:secret-one 1:secret-two");
    let mut paths = vec![place];
    while let Some(path) = paths.pop() {
        match path.read_dir() {
            Ok(entries) => paths.extend(entries.map(|it| it.unwrap().path())),
            Err(_) => assert!(
                !std::fs::read(path)
                    .unwrap()
                    .windows(6)
                    .any(|it| it == b"secret")
            ),
        }
    }
    node.back_up();
    for verb in ["create --full --to", "verify --from"] {
        assert!(
            node.refused(&format!("backup {verb} b {new}"))
                .contains("is not encrypted")
        );
    }
    node.good("backup verify --from b");
}
