//! Which replicas are throttled, and at which rate (KIP-73).
//!
//! A topic lists replicas as `PARTITION:BROKER`, and a node has a rate. A replica that is not in
//! sync is throttled if its leader is in the leaders' list, or if it is in the followers' list.
//! Replicas that the automatic rebalance adds have a rate of their own.

use streambus_settings::cluster::{FOLLOWER_RATE, FOLLOWER_REPLICAS, LEADER_REPLICAS};

use super::image::{ConfigScope, Image, Topic};
use super::node::{CLUSTER_ENDPOINT, NodeId};
use super::view::NodeView;

/// The broker id of a core is the node's number times this, plus the number of the core.
const CORES_PER_NODE_MAX: u32 = 1_000;

impl NodeView {
    /// The total bytes a second that this node may send to throttled replicas. `None` unless that
    /// rate applies to the followers of this partition.
    pub fn sending_rate(&self, topic: &Topic, index: i32) -> Option<u64> {
        let rate = limit(self.settings().cluster.catch_up_bytes_per_second)?;
        let is_listed = self.lists_replica(topic, LEADER_REPLICAS, index, self.node());
        is_listed.then_some(rate)
    }

    /// The total bytes a second that `follower` may receive for throttled replicas. `None` unless
    /// that rate applies to its replica of this partition.
    pub fn receiving_rate(&self, topic: &Topic, index: i32, follower: NodeId) -> Option<u64> {
        let mut scopes = [ConfigScope::Node(follower), ConfigScope::Cluster].into_iter();
        let rate = scopes.find_map(|scope| self.broker_configs(scope)?.get(FOLLOWER_RATE));
        let rate = rate.and_then(|rate| limit(rate.trim().parse().ok()?));
        let rate = rate.filter(|_| self.lists_replica(topic, FOLLOWER_REPLICAS, index, follower));
        let of_rebalance = self.rebalance_rate(topic, index, follower);
        rate.into_iter().chain(of_rebalance).min()
    }

    fn rebalance_rate(&self, topic: &Topic, index: i32, follower: NodeId) -> Option<u64> {
        let mut adding = self.reassignment(topic.id, index)?.adding();
        let is_moved = self.auto_rebalance()?.moving.contains(&(topic.id, index));
        let rate = limit(self.settings().cluster.rebalance_bytes_per_second);
        rate.filter(|_| is_moved && adding.any(|node| node == follower))
    }
}

impl Image {
    /// Whether the topic's setting `list` names the replica of partition `index` on `node`.
    fn lists_replica(&self, topic: &Topic, list: &str, index: i32, node: NodeId) -> bool {
        let names_it = |item: &str| match item.trim().split_once(':') {
            Some((partition, broker)) => {
                partition.parse() == Ok(index)
                    && broker.parse().is_ok_and(|id| self.is_broker_of(id, node))
            }
            None => item.trim() == "*",
        };
        let items = topic.configs.get(list);
        items.is_some_and(|items| items.split(',').any(names_it))
    }

    /// Whether any listener shows the node, or one of its cores, with this broker id. All listeners
    /// count, because the setting does not say which one the client has used.
    fn is_broker_of(&self, broker: u32, node: NodeId) -> bool {
        let listeners = self.registration(node).map_or(&[][..], |it| &it.listeners);
        let mut for_clients = listeners.iter().filter(|it| it.name != CLUSTER_ENDPOINT);
        let core = broker.checked_sub(u32::from(node.0) * CORES_PER_NODE_MAX);
        for_clients.any(|listener| match listener.core_ports.len() {
            // While other nodes show their cores, this node has the broker id of its first core.
            0 => broker == u32::from(node.0) || core == Some(0),
            cores => core.is_some_and(|core| (core as usize) < cores),
        })
    }
}

/// Kafka writes the absence of a limit as the largest number.
fn limit(rate: i64) -> Option<u64> {
    (rate < i64::MAX).then_some(rate.unsigned_abs())
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::TopicId;
    use streambus_settings::layers::ConfigMap;

    use super::*;
    use crate::{
        Change, Delta, Endpoint, Identity, Limits, NodeFile, PartitionPlace, Registration, Replica,
    };

    /// The view of node 1. It and node 2 show this many cores each, or only themselves.
    fn view(cores: usize, rates: &[(ConfigScope, &str, &str)], list: (&str, &str)) -> NodeView {
        let registration = Registration {
            lanes: 1,
            listeners: vec![Endpoint {
                name: "main".to_owned(),
                host: "a".to_owned(),
                port: 1,
                core_ports: vec![2; cores],
            }],
            ..Registration::default()
        };
        let one = |name: &str, value: &str| ConfigMap::from([(name.into(), value.into())]);
        let node = NodeId(1);
        let registered = [node, NodeId(2)].map(|node| Change::NodeRegistered {
            node,
            registration: registration.clone(),
        });
        let mut changes = registered.to_vec();
        changes.extend(rates.iter().map(|(scope, name, rate)| {
            let scope = *scope;
            let configs = one(name, rate);
            Change::BrokerConfigsSet { scope, configs }
        }));
        changes.push(Change::TopicCreated {
            name: "t".to_owned(),
            id: TopicId([1; 16]),
            partitions: vec![PartitionPlace::new(vec![Replica { node, lane: 0 }])],
            configs: one(list.0, list.1),
        });
        let mut image = Image::default();
        image.absorb(&Delta {
            after: image.index(),
            index: image.index().next(),
            changes,
        });
        let file = NodeFile {
            node,
            settings: ConfigMap::new().into(),
            limits: Limits::default(),
        };
        let cluster_id = String::new();
        NodeView::new(image, Identity { cluster_id, node }, file)
    }

    #[test]
    fn only_listed_replicas_are_throttled() {
        // Node 1 leads partition 0, and node 2 follows. Each row: the cores that nodes show, a
        // list, and whether it names the leader and the follower.
        let rates = [
            (
                ConfigScope::Node(NodeId(1)),
                "leader.replication.throttled.rate",
                "5",
            ),
            (ConfigScope::Node(NodeId(2)), FOLLOWER_RATE, "7"),
            (ConfigScope::Cluster, FOLLOWER_RATE, "9"),
        ];
        for (cores, items, has_leader, has_follower) in [
            (2, "", false, false),
            (2, "*", true, true),
            (2, "0:1001", true, false),
            (2, "1:1000, 0:2000", false, true),
            (2, "0:1,0:2,0:1002", false, false),
            (0, "0:1,0:2", true, true),
            (0, "0:1000,0:2001", true, false),
        ] {
            for (list, expected) in [
                (LEADER_REPLICAS, (has_leader.then_some(5), None)),
                (FOLLOWER_REPLICAS, (None, has_follower.then_some(7))),
            ] {
                let view = view(cores, &rates, (list, items));
                let topic = view.topic("t").unwrap();
                let found = (
                    view.sending_rate(topic, 0),
                    view.receiving_rate(topic, 0, NodeId(2)),
                );
                assert_eq!(found, expected, "{cores} {list}={items}");
            }
        }
        for (rates, expected) in [(&rates[2..], Some(9)), (&[], None)] {
            let view = view(2, rates, (FOLLOWER_REPLICAS, "*"));
            let topic = view.topic("t").unwrap();
            assert_eq!(view.receiving_rate(topic, 0, NodeId(2)), expected);
        }
    }
}
