//! The store in a folder. `tests/backup/run` has S3.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::*;
use crate::credentials::CredentialFile;
use crate::segments::{PLAIN_BYTES, STORED_BYTES};

const ALL: Range<u64> = 0..u64::MAX;

/// A key for each digit.
fn ring(digits: &str) -> KeyRing {
    let lines: Vec<_> = digits.chars().map(|it| it.to_string().repeat(64)).collect();
    KeyRing::parse(&lines.join("\n")).unwrap()
}

fn opened(folder: &Path, digits: &str) -> FileStore {
    let keys = (!digits.is_empty()).then(|| ring(digits));
    FileStore::open(
        folder.to_str().unwrap(),
        false,
        keys,
        StorePatience::Seconds,
    )
    .unwrap()
}

#[test]
fn an_unknown_url_is_refused_without_its_password() {
    for place in [
        "",
        "ftp://me:hunter2@host/x",
        "s3://me:hunter2@bucket/x",
        "s3://",
    ] {
        let error = FileStore::open(place, false, None, StorePatience::Seconds)
            .err()
            .unwrap()
            .to_string();
        assert!(error.contains("s3://BUCKET/PREFIX"), "{error}");
        assert!(!error.contains("hunter2"), "{error}");
    }
}

#[tokio::test]
async fn files_are_private_and_replaced_whole_and_read_in_any_range() {
    let home = tempfile::tempdir().unwrap();
    let mut dice = fastrand::Rng::with_seed(1);
    for digits in ["", "1"] {
        let store = opened(&home.path().join("new/place"), digits);
        for length in [3 * PLAIN_BYTES + 7, PLAIN_BYTES, PLAIN_BYTES - 1, 1, 0] {
            let bytes: Vec<u8> = (0..=250).cycle().take(length).collect();
            store.put("a/b/c", bytes.clone()).await.unwrap();
            assert_eq!(store.get("a/b/c", ALL).await.unwrap(), bytes);
            let listed = store.list("a", None).await.unwrap().files;
            assert_eq!((listed.len(), listed[0].1.bytes), (1, length as u64));
            for _ in 0..50 {
                let start = dice.usize(..=length);
                let end = start + dice.usize(..2 * length + 2);
                let read = store.get("a/b/c", start as u64..end as u64).await;
                assert_eq!(read.unwrap(), bytes[start..end.min(length)]);
            }
        }
    }
    for (path, mode) in [("new/place", 0o700), ("new/place/a/b/c", 0o600)] {
        let found = fs::metadata(home.path().join(path)).unwrap().permissions();
        assert_eq!(found.mode() & 0o777, mode, "{path}");
    }
}

#[tokio::test]
async fn pages_have_each_file_once_also_while_they_are_removed() {
    let home = tempfile::tempdir().unwrap();
    let store = opened(home.path(), "");
    assert!(store.list("a", None).await.unwrap().files.is_empty());
    for folder in ["a/b", "a/b-c", "a/b/d"].map(|it| home.path().join(it)) {
        fs::create_dir_all(&folder).unwrap();
        (0..667).for_each(|it| fs::write(folder.join(it.to_string()), "").unwrap());
    }
    for removes in [false, true] {
        let mut next = None;
        for count in [PAGE_FILES_MAX, PAGE_FILES_MAX, 1] {
            let page = store.list("a", next).await.unwrap();
            assert_eq!(page.files.len(), count);
            let names = page.files.into_iter().map(|it| it.0).filter(|_| removes);
            store
                .remove(names.chain(["no/such".into()]).collect())
                .await
                .unwrap();
            next = page.next;
        }
        assert_eq!(next, None);
    }
    assert!(store.list("a", None).await.unwrap().files.is_empty());
}

#[tokio::test]
async fn a_wrong_key_is_no_damage_and_an_older_one_still_reads() {
    let home = tempfile::tempdir().unwrap();
    let with = |digits| opened(home.path(), digits);
    with("1").put("f", b"secret".to_vec()).await.unwrap();
    assert_eq!(with("21").get("f", ALL).await.unwrap(), b"secret");
    for (digits, words) in [("2", "wrong key"), ("", "give the key file")] {
        let error = with(digits).get("f", ALL).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::PermissionDenied);
        assert!(error.to_string().contains(words), "{error}");
    }
}

#[test]
fn any_change_of_an_encrypted_file_is_found() {
    let keys = ring("1");
    let plain = vec![7; 2 * PLAIN_BYTES + 9];
    let mut dice = fastrand::Rng::with_seed(2);
    let sealed = |name, salt| segments::seal(&keys, name, [salt; 24], &plain).unwrap();
    let good = sealed("f", 0);
    let rewritten = sealed("f", 1);
    let parts: Vec<_> = good.chunks(STORED_BYTES).collect();
    let mut changed = vec![
        plain.clone(),
        sealed("g", 0),
        parts[..2].concat(),
        [parts[1], parts[0], parts[2]].concat(),
        [parts[0], &rewritten[STORED_BYTES..]].concat(),
        [&good[..], &[0]].concat(),
    ];
    let edges = (0..60).chain(good.len() - 70..good.len());
    for at in edges.chain((0..50).map(|_| dice.usize(..good.len()))) {
        changed.push(good[..at].to_vec());
        changed.push([&good[..at], &[!good[at]], &good[at + 1..]].concat());
    }
    for (number, bytes) in changed.into_iter().enumerate() {
        assert!(
            segments::unseal(&keys, "f", &ALL, bytes).is_err(),
            "{number}"
        );
    }
    assert_eq!(segments::unseal(&keys, "f", &ALL, good).unwrap(), plain);
}

#[test]
fn an_encrypted_file_has_golden_bytes() {
    let sealed = segments::seal(&ring("1"), "a/b", [2; 24], b"ticks").unwrap();
    assert_eq!(
        STANDARD.encode(sealed),
        "/1NCAbNi+BdfYP8xAgICAgICAgICAgICAgICAgICAgICAgICwyqjbLOizKF4VvXkL13UUqRgO0Uh"
    );
}

#[test]
fn key_files_work_as_people_save_them_and_no_error_shows_a_key() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let hex = "a".repeat(64);
    let mut dice = fastrand::Rng::with_seed(3);
    let base64 = STANDARD.encode([0xaa; 32]);
    for text in [
        format!("\u{feff}# new\r\n\r\n \"{}\" # May\r\n", hex.to_uppercase()),
        base64,
    ] {
        fs::write(&file, text).unwrap();
        let read = KeyRing::read(file.path().to_str().unwrap());
        assert_eq!(read.unwrap().newest(), ring("a").newest());
    }
    for _ in 0..200 {
        let mut text = hex.clone();
        let at = dice.usize(..63);
        text.replace_range(
            at..=at + dice.usize(..2),
            ["", "é", "+", " ", "\n", "#", "\0"][dice.usize(..7)],
        );
        assert!(!KeyRing::parse(&text).err().unwrap().contains("aaaa"));
    }
    assert!(
        !KeyRing::read(&hex)
            .err()
            .unwrap()
            .to_string()
            .contains("aaaa")
    );
}

#[test]
fn credentials_follow_their_file_and_outlast_its_replacement() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let write = |token| {
        let own = "\u{feff}[b]\r\nAWS_ACCESS_KEY_ID = k\r\naws_secret_access_key='s'\r\n";
        let text = format!("{own}aws_session_token={token}\n[default]\naws_access_key_id=x");
        fs::write(&file, text).unwrap();
    };
    let open = |profile| CredentialFile::open(file.path().to_str().unwrap().into(), profile);
    write("one");
    assert!(
        open(None)
            .unwrap_err()
            .to_string()
            .contains("lacks aws_secret_access_key")
    );
    let source = open(Some("b".into())).unwrap();
    for token in ["two==", "no token"] {
        write(token);
        let now = source.current();
        assert_eq!(
            (&*now.key_id, &*now.secret_key, now.token.as_deref()),
            ("k", "s", Some("two=="))
        );
    }
}

#[test]
fn credentials_may_have_comments_and_a_broken_line_is_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let open = |text: &str| {
        fs::write(&file, text).unwrap();
        CredentialFile::open(file.path().to_str().unwrap().into(), None)
    };
    let text = "[default] # ours\n  ; renewed daily\naws_access_key_id=k\n\
        aws_secret_access_key = a#b;c:d\n[Default]\naws_access_key_id=x\n";
    let found = open(text).unwrap().current();
    assert_eq!((&*found.key_id, &*found.secret_key), ("k", "a#b;c:d"));
    let error = open("[default]\n=hush").unwrap_err().to_string();
    assert!(
        error.contains("line 2") && !error.contains("hush"),
        "{error}"
    );
}
