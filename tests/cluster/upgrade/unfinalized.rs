//! A cluster that is not finalized takes topics from one that knows later settings.

use streambus_harness::site::Site;

use super::*;

#[test]
fn a_later_setting_costs_a_cluster_of_the_third_release_no_restored_or_mirrored_topic() {
    let Some(released) = std::env::var_os("STREAMBUS_THIRD_RELEASED_BINARY") else {
        return skip("STREAMBUS_THIRD_RELEASED_BINARY is not set");
    };
    let released = std::fs::canonicalize(released).unwrap();
    let site = Site::new(PROGRAM);
    let address = site.addresses(0).peers;
    let member = format!("cluster.address={address} cluster.seeds={address}");
    let founder = site.node_command(Some(&released), 0, &member);
    site.launch(0, founder).stop();
    let nodes = [site.start(0, &member), site.start(1, "")];
    let (target, source) = (nodes[0].core, nodes[1].core);
    let backups = site.path("backups").display().to_string();

    let create = "topic create t --set max.decompressed.message.bytes=5000000";
    let refused = site.run(&format!("{create} -b {target}"));
    assert!(refused.errors.contains("cluster version 4"), "{refused:?}");
    site.good(&format!("{create} -b {source}"));
    assert_eq!(
        run(source, &["topic", "produce", "t"], b"a\n").code,
        Some(0)
    );
    site.good(&format!("backup create --to {backups} -b {source}"));

    site.good(&format!("mirror create dr --source {source} -b {target}"));
    let read = |topic| run(target, &["topic", "consume", topic], b"").out;
    eventually("the mirror has the record", || read("t") == "a\n");
    let restore = format!("backup restore --from {backups} --topic t --as copy -b {target}");
    let restored = site.good(&restore);
    assert!(restored.errors.contains("max.decompressed"), "{restored:?}");
    assert_eq!(read("copy"), "a\n");
}
