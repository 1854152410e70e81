use super::*;

/// Never changes: every later release must read it.
const GOLDEN: &[u8] = include_bytes!("golden/1.manifest");

fn settings(name: &str, value: &str) -> Settings {
    [(name.to_owned(), value.to_owned())].into()
}

fn sample_topic() -> SavedTopic {
    let partition = SavedPartition {
        late_commits: Arc::default(),
        log_start: 5,
        log_end: 9,
        full_copy_bytes: 3,
        last_batch: Some(BatchMark {
            base_offset: 7,
            next_offset: 9,
            leader_epoch: 2,
            records: 1,
            crc: 77,
        }),
        chunks: vec![Chunk {
            sha256: sha256(b"abc"),
            bytes: 3,
            base_offset: 4,
            next_offset: 9,
            records: 4,
            max_timestamp: 1_000,
        }],
    };
    SavedTopic {
        name: "orders".to_owned(),
        id: "AAAAAAAAAAAAAAAAAAAAAQ".to_owned(),
        replication_factor: 3,
        settings: settings("cleanup.policy", "compact"),
        inherited: Settings::new(),
        delete_retention_ms: Some(60_000),
        partitions: vec![partition, SavedPartition::default()],
    }
}

fn sample_tenant() -> SavedTenant {
    SavedTenant {
        id: "shop".to_owned(),
        name: "Shop".to_owned(),
        is_suspended: true,
        metadata: settings("owner", "web"),
        admins: vec!["boss".to_owned()],
        quotas: [("topics".to_owned(), 2)].into(),
        groups: Vec::new(),
        acls: Vec::new(),
    }
}

fn sample() -> Manifest {
    let text = str::to_owned;
    let offset = SavedOffset {
        topic: text("orders"),
        partition: 0,
        offset: 6,
        metadata: text("a\nü"),
        leader_epoch: None,
    };
    let credential = SavedCredential {
        mechanism: 1,
        iterations: 4_096,
        salt: text("AQ=="),
        stored_key: text("Ag=="),
        server_key: text("Aw=="),
    };
    let acl = SavedAcl {
        resource_type: 2,
        name: text("orders"),
        pattern: 3,
        principal: text("User:alice"),
        host: text("*"),
        operation: 3,
        permission: 3,
    };
    let quota = SavedQuota {
        entity: [(text("user"), None)].into(),
        values: [(text("producer_byte_rate"), 1.5)].into(),
    };
    Manifest {
        summary: Summary {
            id: text("19700101T000002000Z-00c0ffee"),
            cluster_id: text("cluster"),
            started_ms: 2_000,
            pattern: None,
            topics: 1,
            records: 4,
            bytes: 3,
            new_bytes: 3,
            omissions: vec![text("something")],
        },
        contents: Contents {
            topics: vec![sample_topic()],
            groups: vec![SavedGroup {
                id: text("billing"),
                settings: settings("consumer.session.timeout.ms", "50000"),
                offsets: vec![offset],
                share_topics: None,
            }],
            settings: settings("log.retention.ms", "-1"),
            users: vec![SavedUser {
                name: text("alice"),
                credentials: vec![credential],
            }],
            acls: vec![acl],
            quotas: vec![quota],
            tenants: vec![sample_tenant()],
            ..Contents::default()
        },
    }
}

#[test]
fn format_1_has_golden_bytes() {
    assert_eq!(Manifest::decode(GOLDEN), Ok(sample()));
    assert_eq!(sample().encode().unwrap(), GOLDEN);
}

#[test]
fn any_damage_is_noticed() {
    for end in 0..GOLDEN.len() {
        assert!(Manifest::decode(&GOLDEN[..end]).is_err(), "cut at {end}");
    }
    for seed in 0..3_000 {
        let mut dice = fastrand::Rng::with_seed(seed);
        let mut bytes = GOLDEN.to_vec();
        let place = dice.usize(..bytes.len());
        let byte = dice.u8(..);
        match dice.usize(..3) {
            0 => bytes[place] = byte,
            1 => bytes.insert(place + 1, byte),
            _ => drop(bytes.remove(place)),
        }
        assert_eq!(
            Manifest::decode(&bytes).is_ok(),
            bytes == GOLDEN,
            "seed {seed}"
        );
    }
}

#[test]
fn a_later_format_asks_for_a_newer_release() {
    let error = Manifest::decode(b"streambus-backup 5 anything\n").unwrap_err();
    assert!(
        error.contains("format 5") && error.contains("newer release"),
        "{error}"
    );
}

#[test]
fn chunks_that_do_not_fit_are_refused_despite_a_right_checksum() {
    let changes: [fn(&mut SavedPartition); 5] = [
        |one| one.chunks[0].sha256 = "../../elsewhere".to_owned(),
        |one| one.chunks[0].bytes = u64::MAX,
        |one| one.chunks.push(one.chunks[0].clone()),
        |one| one.chunks.clear(),
        |one| one.log_start = -1,
    ];
    for (number, change) in changes.iter().enumerate() {
        let mut manifest = sample();
        change(&mut manifest.contents.topics[0].partitions[0]);
        assert!(
            Manifest::decode(&manifest.encode().unwrap()).is_err(),
            "{number}"
        );
    }
}

#[test]
fn format_2_has_golden_bytes() {
    let mut manifest = sample();
    let golden = include_bytes!("golden/2.manifest");
    let contents = &mut manifest.contents;
    contents.topics[0].inherited = settings("retention.ms", "-1");
    (contents.offsets_ms, contents.omissions) = (Some(2_100), vec!["something".to_owned()]);
    contents.queries.push(SavedQuery {
        name: "q".to_owned(),
        definition: serde_json::json!({"format": 1}),
        sources: vec!["orders".to_owned()],
        outputs: vec!["sums".to_owned()],
        flaw: None,
    });
    assert_eq!(manifest.encode().unwrap(), golden);
    assert_eq!(Manifest::decode(golden), Ok(manifest));
}

#[test]
fn format_3_has_golden_bytes() {
    let older = include_bytes!("golden/2.manifest");
    let golden = include_bytes!("golden/3.manifest");
    let mut manifest = Manifest::decode(older).unwrap();
    manifest.contents.groups[0].offsets[0].leader_epoch = Some(2);
    assert_eq!(manifest.encode().unwrap(), golden);
    assert_eq!(Manifest::decode(golden).as_ref(), Ok(&manifest));
}

#[test]
fn format_4_has_golden_bytes_and_no_view_without_an_owner() {
    let golden = include_bytes!("golden/4.manifest");
    let mut manifest = Manifest::decode(include_bytes!("golden/3.manifest")).unwrap();
    let mut definition = settings("view.of", "orders");
    definition.extend(settings("view.keys", "a,%00"));
    definition.extend(settings("view.owner", "User:alice"));
    definition.extend(settings("view.owner.address", "10.0.0.1"));
    manifest.contents.views.push(SavedView {
        name: "mine".to_owned(),
        id: "AAAAAAAAAAAAAAAAAAAAAg".to_owned(),
        base: "orders".to_owned(),
        base_id: "AAAAAAAAAAAAAAAAAAAAAQ".to_owned(),
        settings: definition,
    });
    assert_eq!(manifest.encode().unwrap(), golden);
    assert_eq!(Manifest::decode(golden).as_ref(), Ok(&manifest));
    manifest.contents.views[0].settings.remove("view.owner");
    assert!(Manifest::decode(&manifest.encode().unwrap()).is_err());
}

#[test]
fn a_share_group_has_golden_bytes() {
    let golden = r#"{"id":"g","settings":{},"offsets":[],"share_topics":{"a":3,"b":null}}"#;
    let group: SavedGroup = serde_json::from_str(golden).unwrap();
    assert_eq!(serde_json::to_string(&group).unwrap(), golden);
    assert_eq!(group.share_topics.unwrap()["a"], Some(3));
}
