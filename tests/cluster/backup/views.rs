//! A backup has the definitions of views and the offsets in them, and their records only once.

use streambus_client::member::GroupMetadata;
use streambus_client::security::Hash;

use super::*;

const SECURED: &str = "security.authorize=true security.super_users=ANONYMOUS";

/// The topic `ticks` with the view `mine`, and a group in the view.
fn with_view<'a>(site: &'a Site, settings: &str) -> Node<'a> {
    let mut node = Node::start_with(site, 0, settings);
    node.good("topic create ticks -p 1 --set retention.ms=-1");
    node.write_at(
        "ticks",
        &[(1_000, "a"), (1_000, "b"), (1_000, "c"), (1_000, "a")],
    );
    node.good("topic create mine --set view.of=ticks --set view.keys=a,c");
    node.commit("g", "mine", 3);
    node
}

fn names(node: &mut Node<'_>) -> Vec<String> {
    let topics = node.client.list_topics().unwrap().into_iter();
    let own = topics.filter(|topic| !topic.name.starts_with('_'));
    own.map(|topic| topic.name.to_string()).collect()
}

#[test]
fn a_new_cluster_gets_views_with_their_owners_and_offsets() {
    let site = Site::new(PROGRAM);
    let mut old = with_view(&site, SECURED);
    old.good("topic create closed --set view.of=ticks --set view.keys=b --set view.owner=gone");
    old.commit("g", "closed", 2);
    let mut producer = old
        .client
        .transactional_producer("once", Duration::from_mins(1), ProducerConfig::default())
        .unwrap();
    producer.begin().unwrap();
    producer.send(&first("ticks"), Some(b"b"), b"b").unwrap();
    let position = [(first("mine"), Offset(4))].into();
    let group = GroupMetadata::without_member("once");
    producer.send_offsets(group, position).unwrap();
    producer.commit().unwrap();
    drop(producer);
    let created = old.back_up();
    // The fifth record has a marker.
    assert_eq!(
        [&created["views"], &created["records"]],
        [2, 6],
        "{created}"
    );
    let id = created["id"].as_str().unwrap();
    let listed = old.good(&format!("backup list --from b --id {id}")).out;
    assert!(listed.contains("mine (view of ticks)"), "{listed}");

    let mut new = Node::start_with(&site, 1, SECURED);
    let plan = new.good("backup restore --from b --dry-run").out;
    assert!(plan.contains("mine (view of ticks)"), "{plan}");
    assert!(names(&mut new).is_empty());
    let restored = new.good("backup restore --from b").errors;
    assert!(restored.contains("read their bases: closed;"), "{restored}");
    assert_eq!(new.read("mine"), "0:a 2:c 3:a");
    assert!(new.refused("topic consume closed").contains("its owner"));
    assert_eq!(new.committed("g"), ["closed-0:2", "mine-0:3"]);
    assert_eq!(new.committed("once"), ["mine-0:4"]);

    // A second run must not undo a revocation.
    new.good("topic delete closed");
    new.good("topic alter mine --remove view.keys=a");
    let again = new.good("backup restore --from b").errors;
    assert!(again.contains("only on request here: closed"), "{again}");
    assert!(again.contains("view mine differs"), "{again}");
    assert_eq!(names(&mut new), ["mine", "ticks"]);
    assert_eq!(new.read("mine"), "2:c");
}

#[test]
fn a_view_of_a_deleted_owner_stays_stopped_until_it_gets_another() {
    let site = Site::new(PROGRAM);
    let mut old = with_view(&site, "");
    let hashes = [Hash::Sha256];
    old.client
        .set_password("ann", "a long password", &hashes, 4_096)
        .unwrap();
    old.good("topic alter mine --set view.owner=ann");
    old.client.delete_credentials("ann", &hashes).unwrap();
    old.back_up();

    let mut new = Node::start(&site, 1);
    let restored = new.good("backup restore --from b").errors;
    assert!(restored.contains("read their bases: mine;"), "{restored}");
    for read in ["topic consume mine", "topic replay mine --into copy"] {
        let refused = new.refused(read);
        assert!(refused.contains("User:ann was deleted"), "{refused}");
        assert!(refused.contains("view.owner.deleted=false"), "{refused}");
    }
    new.good("backup restore --from b --topic mine --as other --set view.owner=bob");
    assert_eq!(new.read("other"), "0:a 2:c 3:a");
}

#[test]
fn a_view_comes_back_by_name_and_only_onto_its_own_base() {
    let site = Site::new(PROGRAM);
    let mut node = with_view(&site, SECURED);
    node.good("acl create --user=eve --operation=read --topic=mine --deny");
    node.back_up();
    let restore = "backup restore --from b --topic mine";
    node.good("topic alter mine --add view.keys=b");
    assert!(node.refused(restore).contains("already has mine"));
    node.good(&format!("{restore} --as earlier"));
    assert_eq!(node.read("earlier"), "0:a 2:c 3:a");
    assert!(node.good("acl list").out.contains("earlier"));

    node.good("topic delete mine earlier");
    let whole = node.good("backup restore --from b --skip-existing --skip acls");
    assert!(whole.errors.contains("name each with --topic"), "{whole:?}");
    assert_eq!(names(&mut node), ["ticks"]);
    node.good(restore);
    assert_eq!(node.committed("g"), ["mine-0:3"]);

    node.good("topic delete ticks");
    node.good("topic create ticks -p 1");
    assert!(node.refused(restore).contains("is another topic"));
    node.good("backup restore --from b --topic ticks --as saved");
    assert_eq!(names(&mut node), ["saved", "ticks"]);
    let stray = node.refused("backup restore --from b --skip-existing --set view.of=saved");
    assert!(stray.contains("only to views that are named"), "{stray}");
    node.good(&format!("{restore} --set view.of=saved"));
    assert_eq!(node.read("mine"), "0:a 2:c 3:a");
}

#[test]
fn chosen_topics_have_only_the_chosen_views_and_a_time_rewinds_their_groups() {
    let site = Site::new(PROGRAM);
    let mut old = with_view(&site, "");
    let alone = old.json("backup create --to base --topics ticks");
    assert_eq!(alone["views"], 0);
    assert!(alone["omissions"].to_string().contains("view mine is not"));
    let short = old.refused("backup create --to short --topics mine");
    assert!(short.contains("--allow-partial"), "{short}");
    let view = old.json("backup create --to view --topics mine --allow-partial");
    assert!(view["omissions"].to_string().contains("its base ticks"));
    assert_eq!([&view["views"], &view["records"]], [1, 0], "{view}");

    old.back_up();
    let until_ms = streambus_telemetry::now_ms() + 1;
    old.write_at("ticks", &[(until_ms + 1, "c")]);
    old.commit("g", "mine", 5);
    eventually("the time has passed", || {
        streambus_telemetry::now_ms() > until_ms + 1
    });
    old.back_up();
    let mut new = Node::start(&site, 1);
    let lone = new.refused("backup restore --from view");
    assert!(lone.contains("view mine needs its base"), "{lone}");
    new.good(&format!("backup restore --from b --until {until_ms}"));
    assert_eq!(new.read("mine"), "0:a 2:c 3:a");
    assert_eq!(new.committed("g"), ["mine-0:3"]);
    new.good("topic delete ticks");
    new.good("backup restore --from b --no-views");
    assert_eq!(names(&mut new), ["ticks"]);
}

#[test]
fn a_view_that_was_open_does_not_open_a_base_that_was_closed_since() {
    let site = Site::new(PROGRAM);
    let open = format!("{SECURED} security.allow_everyone_if_no_acl_found=true");
    let node = with_view(&site, &open);
    node.back_up();
    node.good("topic delete mine");
    node.good("acl create --user=ann --operation=read --topic=ticks");
    let restore = "backup restore --from b --topic mine";
    assert!(node.refused(restore).contains("no ACL would cover mine"));
    node.good("acl create --user=bob --operation=read --topic=mine");
    node.good(restore);
}
