//! Safe defaults are no settings of a topic, and a restore keeps them.

use streambus_client::blocking::ConfigOwner;

use super::*;

const LEAST: &str = "min.insync.replicas";
const UNCLEAN: &str = "unclean.leader.election.enable";

impl Node<'_> {
    /// The names of the topic's own settings, and the values of those with safe defaults.
    fn declared(&mut self, topic: &str) -> String {
        self.client.catch_up().unwrap();
        let sets = self
            .client
            .gather_configs(ConfigOwner::Topic, &[topic], None);
        let set = &sets.unwrap().whole().unwrap()[topic];
        let own: Vec<&str> = set.own().map(|one| &*one.name).collect();
        let values = [LEAST, UNCLEAN].map(|name| set.value(name).unwrap());
        format!("{}: {}", own.join(" "), values.join(" "))
    }
}

#[test]
fn a_topic_lists_what_was_given_and_keeps_its_safe_defaults() {
    let site = Site::new(PROGRAM);
    let unclean = "topics.unclean_leader_election_enable=true";
    let mut brokers = site.cluster(unclean);
    let broker = brokers.remove(0);
    let mut old = Node {
        client: client(broker.core),
        broker,
        site: &site,
    };
    let created = old.good("topic create t -p 1 -r 3 -c append.conditions=optional");
    assert!(created.errors.contains("min.insync.replicas=2"));
    old.write("t", "a");
    let safe = "append.conditions: 2 false";
    assert_eq!(old.declared("t"), safe);
    assert!(old.good("topic describe t").out.contains(LEAST));

    old.good("topic alter t --set min.insync.replicas=1");
    let lowered = "append.conditions min.insync.replicas: 1 false";
    assert_eq!(old.declared("t"), lowered);
    assert_eq!(old.client.inherited_configs("t").unwrap()[LEAST], "2");
    old.good(&format!("topic alter t --unset {LEAST} --unset {UNCLEAN}"));
    assert_eq!(old.declared("t"), safe);

    old.back_up();
    old.good("backup restore --from b --topic t --as copy");
    assert_eq!(old.declared("copy"), safe);
    old.set_for_cluster(LEAST, "1");
    old.good("backup restore --from b --topic t --as elsewhere");
    let kept = "append.conditions min.insync.replicas: 2 false";
    assert_eq!(old.declared("elsewhere"), kept);
}
