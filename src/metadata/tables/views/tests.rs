use streambus_proto::error_code::ErrorCode::{
    InvalidConfig, InvalidPartitions, InvalidReplicationFactor, InvalidTopicException,
    PolicyViolation, TopicAlreadyExists, UnknownTopicOrPartition, UnsupportedVersion,
};

use super::*;
use crate::commands::AlterUser;
use crate::derived::Golden;
use crate::test_cluster::{ID, TestCluster, auto, given, map};
use crate::{Command, Edit, FIFTH_VERSION, SIXTH_VERSION, snapshot};

impl Golden for Edit<ViewDefinition> {
    const BYTES: &'static [u8] = b"\x04\x01k\x00\x00\x00view.keysACME,INIT\x89\x00\x00\x00\
        \xee\xff\xff\xff\x89\x00\x00\x00\xef\xff\xff\xfffedcba98765432100123456789abcdef\x01mine\
        \xff\xff\xff\xffalice\xff\xff\xff10.0.0.1\xb7\xff\xff\xff\x01\x00\x00\x00dr\xff\xff\xff\
        \xff\xff\xff";

    fn sample() -> Self {
        let creation = CreateView::sample();
        let definition = ViewDefinition {
            name: creation.name,
            owner: creation.owner,
            configs: map(&[(KEYS, "ACME,INIT")]),
            link: "dr".to_owned(),
        };
        Edit {
            key: (TopicId(*b"fedcba9876543210"), creation.id),
            record: Some(definition),
        }
    }
}

impl Golden for CreateView {
    const BYTES: &'static [u8] = b"\xa0\x00c\x00\x00\x00view.keysACME,INIT\x89\x00\x00\x00\
        \xee\xff\xff\xff\x01\x89\x00\x00\x00\xee\xff\xff\xffmine\xff\xff\xff\xff0123456789abcdef\
        ticks\xff\xff\xff\x03\x00\x00\x00\x02\x00alice\xff\xff\xff10.0.0.1\xb9\xff\xff\xff\x01\
        \x00\x00\x00\x00\x00";

    fn sample() -> Self {
        CreateView {
            name: "mine".to_owned(),
            id: TopicId(*b"0123456789abcdef"),
            base: "ticks".to_owned(),
            partitions: 3,
            replication_factor: 2,
            owner: ViewOwner::new("alice", [10, 0, 0, 1].into()),
            configs: given(&[(KEYS, "ACME,INIT")]),
            is_owner_deleted: false,
            is_by_link: false,
        }
    }
}

impl Golden for AlterView {
    const BYTES: &'static [u8] = b"\xa1\x00H\x00\x00\x00view.keys\x89\x00\x00\x00\xf7\xff\xff\
        \xff\x02\x01ACME\xff\xff\xff\xff0123456789abcdef\x01\xdd\xff\xff\xff\x01\x00\x00\x00\x01\
        alice\xff\xff\xff10.0.0.1\x01\x01\x00";

    fn sample() -> Self {
        let creation = CreateView::sample();
        AlterView {
            id: creation.id,
            alteration: edit(KEYS, ConfigOp::Append, "ACME"),
            owner: Some(creation.owner),
            is_owner_deleted: Some(true),
            is_by_link: false,
        }
    }
}

fn edit(name: &str, op: ConfigOp, value: &str) -> Alteration {
    Alteration::Edit(vec![ConfigEdit {
        name: name.to_owned(),
        op,
        value: Some(value.to_owned()),
    }])
}

/// The view `name` of the topic "t". Its id is made of `number`.
fn view(name: &str, number: u16, configs: &[(&str, &str)]) -> CreateView {
    let mut id = TopicId([7; 16]);
    id.0[..2].copy_from_slice(&number.to_be_bytes());
    CreateView {
        name: name.to_owned(),
        id,
        base: "t".to_owned(),
        partitions: -1,
        replication_factor: -1,
        configs: given(configs),
        ..CreateView::sample()
    }
}

/// A cluster with the topic "t" and its view "v" of the keys A and B.
fn cluster() -> TestCluster {
    let mut cluster = TestCluster::new(SIXTH_VERSION, 1, &[]);
    cluster.create(auto(1), &[]).unwrap();
    let creation = view("v", 0, &[(KEYS, "A,B")]);
    cluster.decide(&creation.into()).unwrap();
    cluster
}

fn topic(name: &str, id: TopicId, configs: &[(&str, &str)]) -> Command {
    Command::CreateTopic {
        name: name.to_owned(),
        id,
        layout: auto(1),
        configs: given(configs),
    }
}

fn alter(cluster: &mut TestCluster, alteration: Alteration) -> Result<(), ErrorCode> {
    let change = AlterView {
        id: cluster.0.view("v").unwrap().id,
        alteration,
        owner: None,
        is_owner_deleted: None,
        is_by_link: false,
    };
    let decided = cluster.decide(&change.into());
    decided.map_err(|refusal| refusal.code)
}

#[test]
fn settings_and_filters_have_the_same_names() {
    use streambus_rules::views as rules;
    let names = [
        rules::KEYS,
        rules::KEY_PREFIXES,
        rules::HEADER,
        rules::HEADER_VALUES,
    ];
    assert_eq!(FILTER_SETTINGS, names);
}

#[test]
fn a_view_needs_the_sixth_version() {
    let mut cluster = TestCluster::new(FIFTH_VERSION, 1, &[]);
    cluster.create(auto(1), &[]).unwrap();
    let refused = cluster.decide(&view("v", 0, &[(KEYS, "A")]).into());
    assert_eq!(refused.unwrap_err().code, UnsupportedVersion);
}

#[test]
fn a_creation_that_cannot_hold_is_refused() {
    let mut cluster = cluster();
    let schemas = topic("_schemas", TopicId([2; 16]), &[]);
    cluster.decide(&schemas).unwrap();
    let good = || view("w", 1, &[(KEYS, "A")]);
    let named = |name: &str| view(name, 1, &[(KEYS, "A")]);
    let of = |base: &str| CreateView {
        base: base.to_owned(),
        ..good()
    };
    let laid_out = |partitions, replication_factor| CreateView {
        partitions,
        replication_factor,
        ..good()
    };
    let cases = [
        (named("t"), TopicAlreadyExists),
        (named("v"), TopicAlreadyExists),
        (named("no name"), InvalidTopicException),
        (named("_mirrors"), InvalidConfig),
        (named("__consumer_offsets"), InvalidConfig),
        (of("missing"), UnknownTopicOrPartition),
        (of("v"), InvalidConfig),
        (of("_schemas"), InvalidConfig),
        (of("__transaction_state"), InvalidConfig),
        (laid_out(2, -1), InvalidPartitions),
        (laid_out(-1, 2), InvalidReplicationFactor),
        (view("w", 1, &[]), InvalidConfig),
        (view("w", 1, &[(KEYS, "")]), InvalidConfig),
        (view("w", 1, &[(KEYS, "100%")]), InvalidConfig),
        (view("w", 1, &[(HEADER, "venue")]), InvalidConfig),
        (
            view("w", 1, &[(KEYS, "A"), ("retention.ms", "1")]),
            InvalidConfig,
        ),
        (view("w", 0, &[(KEYS, "A")]), ErrorCode::UnknownServerError),
    ];
    for (creation, code) in cases {
        let refusal = cluster.decide(&creation.clone().into()).unwrap_err();
        assert_eq!(refusal.code, code, "{creation:?}: {refusal}");
    }
    cluster.decide(&laid_out(1, 1).into()).unwrap();
}

#[test]
fn commands_about_topics_do_not_mistake_a_view_for_one() {
    let mut cluster = cluster();
    let id = TopicId([2; 16]);
    let altered = |name: &str, setting| Command::AlterTopicConfig {
        topic: name.to_owned(),
        alteration: edit(setting, ConfigOp::Set, "1"),
    };
    let growth = Command::CreatePartitions {
        topic: "v".to_owned(),
        count: 2,
        manual: None,
    };
    let cases = [
        (topic("v", id, &[]), TopicAlreadyExists),
        // Such a topic would hide nothing.
        (topic("u", id, &[(KEYS, "A")]), InvalidConfig),
        (topic("u", id, &[(OF, "t"), (KEYS, "A")]), InvalidConfig),
        (altered("t", KEYS), InvalidConfig),
        (altered("t", OF), InvalidConfig),
        (altered("v", "retention.ms"), InvalidTopicException),
        (growth, InvalidTopicException),
    ];
    for (command, code) in cases {
        let refusal = cluster.decide(&command).unwrap_err();
        assert_eq!(refusal.code, code, "{command:?}: {refusal}");
    }
    assert!(cluster.0.topic("v").is_none());
    assert_eq!(cluster.0.topic_count(), 1);
    assert_eq!(cluster.0.partition_count(), 1);
}

#[test]
fn keys_are_added_and_revoked_in_any_spelling() {
    use ConfigOp::{Append, Delete, Set, Subtract};
    let mut cluster = cluster();
    let steps = [
        (Append, "C, %41", Ok("A,B,C")),
        (Subtract, "%42,Z", Ok("A,C")),
        (Append, "x%2cy", Ok("A,C,x%2cy")),
        (Subtract, "x%2Cy", Ok("A,C")),
        (Subtract, "50%", Err(InvalidConfig)),
        // None of these may leave a view that shows everything.
        (Subtract, "A,C", Err(InvalidConfig)),
        (Delete, "", Err(InvalidConfig)),
        (Set, " ", Err(InvalidConfig)),
        (Set, "C", Ok("C")),
    ];
    for (op, operand, expected) in steps {
        let altered = alter(&mut cluster, edit(KEYS, op, operand));
        let view = cluster.0.view("v").unwrap();
        let keys = altered.map(|()| view.configs[KEYS].as_str());
        assert_eq!(keys, expected, "{op:?} {operand}");
        let shows_b = view.configs[KEYS].contains('B');
        assert_eq!(view.filter.matches_key(Some(b"B")), shows_b);
        assert_eq!(view.owner.user, "alice");
    }
    let repeated = Err(ErrorCode::InvalidRequest);
    for (edits, expected) in [
        ([(Subtract, "C"), (Append, "D")], Ok(())),
        ([(Set, "A,B"), (Subtract, "B")], repeated),
        ([(Delete, ""), (Append, "A")], repeated),
        ([(Append, "A"), (Append, "B")], repeated),
    ] {
        let edits = edits.map(|(op, keys)| ConfigEdit {
            name: KEYS.to_owned(),
            op,
            value: Some(keys.to_owned()),
        });
        let altered = alter(&mut cluster, Alteration::Edit(edits.into()));
        assert_eq!(altered, expected);
        assert_eq!(cluster.0.view("v").unwrap().configs[KEYS], "D");
    }
    let unset = edit(KEY_PREFIXES, Subtract, "D");
    assert_eq!(alter(&mut cluster, unset), Err(InvalidConfig));
    let nothing = Alteration::Replace(Vec::new());
    assert_eq!(alter(&mut cluster, nothing), Err(InvalidConfig));
}

#[test]
fn a_view_ends_with_its_base_and_not_the_other_way_round() {
    let mut cluster = cluster();
    let other = view("w", 1, &[(KEY_PREFIXES, "A")]);
    let id = other.id;
    cluster.decide(&other.into()).unwrap();
    cluster.decide(&Command::DeleteTopic { id }).unwrap();
    assert!(cluster.0.view("w").is_none() && cluster.0.topic("t").is_some());
    assert_eq!(cluster.0.views_of(ID).count(), 1);
    cluster.decide(&Command::DeleteTopic { id: ID }).unwrap();
    cluster.decide(&topic("t", TopicId([2; 16]), &[])).unwrap();
    assert!(cluster.0.view("v").is_none());
    assert!(cluster.0.table::<ViewDefinition>().is_empty());
}

#[test]
fn topics_and_views_are_listed_in_one_order() {
    let mut cluster = cluster();
    cluster.decide(&topic("w", TopicId([2; 16]), &[])).unwrap();
    for (name, number) in [("a", 1), ("z", 2)] {
        let creation = view(name, number, &[(KEYS, "A")]);
        cluster.decide(&creation.into()).unwrap();
    }
    for (first, expected) in [("", "atvwz"), ("t", "tvwz"), ("u", "vwz"), ("zz", "")] {
        let found = cluster.0.topics_and_views_from(first);
        let names: String = found.map(crate::TopicOrView::own_name).collect();
        assert_eq!(names, expected);
    }
}

#[test]
fn snapshots_and_differences_carry_views() {
    // The name "v" passes from a view to a topic, and then to a view of another base.
    let mut cluster = cluster();
    let mut images = vec![Image::clone(&cluster.0)];
    let narrowed = AlterView {
        id: cluster.0.view("v").unwrap().id,
        alteration: edit(KEYS, ConfigOp::Subtract, "A"),
        owner: Some(ViewOwner::new("bob", [10, 0, 0, 2].into())),
        is_owner_deleted: None,
        is_by_link: false,
    };
    let id = TopicId([2; 16]);
    for command in [
        narrowed.into(),
        Command::DeleteTopic { id: ID },
        topic("v", id, &[]),
        Command::DeleteTopic { id },
        topic("t", TopicId([3; 16]), &[]),
        view("v", 1, &[(KEYS, "C")]).into(),
    ] {
        cluster.decide(&command).unwrap();
        images.push(Image::clone(&cluster.0));
    }
    let shown = |image: &Image| (image.hash(), format!("{:?}", image.view_index()));
    for (at, later) in images.iter().enumerate() {
        let mut restored = Image::default();
        for piece in snapshot::pieces(later) {
            restored.restore(later.index(), &piece).unwrap();
        }
        assert_eq!(shown(&restored), shown(later));
        for earlier in &images[..at] {
            let mut image = earlier.clone();
            image.absorb(&earlier.difference(later));
            assert_eq!(shown(&image), shown(later));
        }
    }
}

#[test]
fn a_stored_view_that_does_not_fit_is_refused() {
    let cluster = cluster();
    let (key, good) = cluster.0.table::<ViewDefinition>().iter().next().unwrap();
    let other = TopicId([9; 16]);
    let without_filter = ViewDefinition {
        configs: ConfigMap::new(),
        ..good.clone()
    };
    for change in [
        Change::put(*key, without_filter),
        Change::put((key.0, other), good.clone()),
        Change::put((other, key.1), good.clone()),
    ] {
        let mut bytes = Vec::new();
        change.encode(&mut bytes);
        let mut image = Image::clone(&cluster.0);
        assert!(image.restore(image.index(), &bytes).is_err(), "{change:?}");
    }
}

#[test]
fn the_bytes_of_all_filters_are_bounded() {
    let mut cluster = cluster();
    let keys: Vec<String> = (0..32).map(|key| format!("{key:0>1000}")).collect();
    let keys = keys.join(",");
    let mut created = 0;
    let refusal = loop {
        created += 1;
        let creation = view(&format!("v{created}"), created, &[(KEYS, &keys)]);
        if let Err(refusal) = cluster.decide(&creation.into()) {
            break refusal;
        }
    };
    assert_eq!(refusal.code, PolicyViolation);
    assert_eq!(usize::from(created), DEFINITION_BYTES_MAX / keys.len() + 1);
    let growth = edit(KEYS, ConfigOp::Set, &keys);
    assert_eq!(alter(&mut cluster, growth), Err(PolicyViolation));
    let revocation = edit(KEYS, ConfigOp::Subtract, "A");
    assert_eq!(alter(&mut cluster, revocation), Ok(()));
}

#[test]
fn a_tenant_gets_half_of_the_views() {
    let mut cluster = cluster();
    let definition = Edit::<ViewDefinition>::sample().record.unwrap();
    let mut add = |numbers: std::ops::Range<u16>, prefix: &str| {
        for number in numbers {
            let mut one = definition.clone();
            one.name = format!("{prefix}v{number}");
            cluster.absorb(Change::put((ID, view("", number, &[]).id), one));
        }
        [Some("shop"), Some("bank"), None].map(|id| check_room(&cluster.0, id, 1, 0).is_ok())
    };
    assert_eq!(add(1..5_000, "shop/"), [true, true, true]);
    assert_eq!(add(5_000..5_001, "shop/"), [false, true, true]);
    assert_eq!(add(5_001..9_999, ""), [false, true, true]);
    assert_eq!(add(9_999..10_000, ""), [false, false, false]);
}

#[test]
fn an_owner_is_a_user_and_an_address() {
    let alice = Ok(ViewOwner::new("alice", [10, 0, 0, 1].into()));
    assert_eq!(ViewOwner::parse("User:alice", "10.0.0.1"), alice);
    assert_eq!(ViewOwner::parse(" alice", "::ffff:10.0.0.1"), alice);
    for (user, address) in [("User:", "::1"), ("a\nb", "::1"), ("alice", "localhost")] {
        let refusal = ViewOwner::parse(user, address).unwrap_err();
        assert_eq!(refusal.code, InvalidConfig, "{user} {address}");
    }
}

/// Gives a user a password, or deletes it.
fn set_user(cluster: &mut TestCluster, name: &str, exists: bool) {
    let mut change = AlterUser::sample();
    change.name = name.to_owned();
    change.deleted.clear();
    if !exists {
        change.deleted = change.set.drain(..).map(|one| one.mechanism).collect();
    }
    cluster.decide(&change.into()).unwrap();
}

/// The `is_local` of each view that has a deleted owner.
fn marks(cluster: &TestCluster) -> Vec<bool> {
    let marks = cluster.0.table::<DeletedOwner>().values();
    marks.map(|mark| mark.is_local).collect()
}

#[test]
fn the_deletion_of_a_user_marks_its_views_until_it_is_created_again() {
    // The view is older than its owner's password.
    let mut cluster = cluster();
    let mut of_tenant = Edit::<ViewDefinition>::sample().record.unwrap();
    of_tenant.name = "shop/v".to_owned();
    cluster.absorb(Change::put((ID, TopicId([9; 16])), of_tenant));
    for (name, exists, count) in [
        ("alice", true, 0),
        ("bob", true, 0),
        ("bob", false, 0),
        ("alice", false, 1),
        ("bob", true, 1),
        ("alice", true, 0),
        ("alice", false, 1),
    ] {
        set_user(&mut cluster, name, exists);
        assert_eq!(marks(&cluster), vec![true; count], "{name} {exists}");
    }
    let id = cluster.0.view("v").unwrap().id;
    cluster.decide(&Command::DeleteTopic { id }).unwrap();
    assert!(marks(&cluster).is_empty());
    assert_eq!(
        deleted_owners::mark_views_of(&cluster.0, "shop/alice").len(),
        1
    );
}

#[test]
fn only_another_user_or_the_setting_ends_the_mark_of_a_deleted_owner() {
    let mut cluster = cluster();
    set_user(&mut cluster, "alice", true);
    set_user(&mut cluster, "alice", false);
    for (user, is_owner_deleted, is_local) in [
        (None, None, Some(true)),
        (Some("alice"), None, Some(true)),
        (None, Some(true), Some(true)),
        (Some("bob"), Some(true), Some(false)),
        (Some("eve"), None, None),
        (None, Some(true), Some(false)),
        (None, Some(false), None),
        (None, Some(true), Some(false)),
    ] {
        let change = AlterView {
            id: cluster.0.view("v").unwrap().id,
            owner: user.map(|user| ViewOwner::new(user, [10, 0, 0, 2].into())),
            is_owner_deleted,
            ..AlterView::sample()
        };
        cluster.decide(&change.into()).unwrap();
        let at = format!("{user:?} {is_owner_deleted:?}");
        assert_eq!(marks(&cluster).pop(), is_local, "{at}");
    }
    cluster.decide(&Command::DeleteTopic { id: ID }).unwrap();
    assert!(marks(&cluster).is_empty());
}
