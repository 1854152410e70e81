//! Starts a member whose metadata are too old for this release: it takes part in the migration of
//! its cluster first. `quorum/migration.rs` of the controller has the rules.

use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use streambus_broker_control::log::OpenedLog;
use streambus_broker_control::quorum::{ClusterRules, OwnNode, Quorum, QuorumHandle};
use streambus_broker_control::{MetadataScrub, new_address, node_file, second_cluster};
use streambus_settings::Config;
use streambus_shards::sync::either;
use streambus_telemetry::{Registry, State};

use super::control_thread::search_voters;
use super::listeners::TakenCluster;
use super::prepare::Surroundings;

/// Returns once the metadata on disk have a version that this release knows. The caller opens them
/// again. Nothing but the metadata is written.
pub(super) async fn migrate(
    opened: OpenedLog,
    own: OwnNode,
    taken: &TakenCluster,
    config: &Config,
    around: &Surroundings,
) -> Result<(), String> {
    let directory = Path::new(&config.data.dir);
    let OpenedLog { image, log, .. } = opened;
    let network = around.network(config, 0);
    // These checks keep a node from voting in the wrong cluster, or twice.
    second_cluster::check(directory, &own).await?;
    let moved = new_address::check(&network, &own, &image).await;
    moved.map_err(|refusal| refusal.0)?;

    tracing::info!(
        version = image.version(),
        new_version = around.versions.oldest,
        "migrating the cluster before this node serves; most voters must run this release"
    );
    // In this state, a signal ends the process without the help of its cores.
    around.health.set(State::AwaitingSeeds);
    let file = node_file(own.node, config);
    let rules = ClusterRules::of(&config.cluster);
    let handle = QuorumHandle::new(own.clone(), file, rules, network, image);
    // The control thread registers the same metrics later.
    let quorum = Quorum::new(Rc::clone(&handle), log.into_journal(), &Registry::new());
    let listener = taken.shared.listen();
    let listener = listener.map_err(|error| format!("{}: {error}", taken.address))?;

    let mut dismissal = None;
    let searching = async {
        let health = Arc::clone(&around.health);
        let reason = search_voters(Rc::clone(&handle), &own, taken, directory, health).await;
        dismissal = Some(reason);
        handle.close();
        std::future::pending::<()>().await;
    };
    let mut migrated = Ok(());
    let migrating = async {
        let scrub = MetadataScrub::of(config);
        migrated = Box::pin(quorum.migrate(listener, scrub, Arc::clone(&around.health))).await;
    };
    either(migrating, searching).await;
    // Nobody accepts while the lanes are opened. Other nodes must not wait for an answer.
    taken.shared.stop_listening();
    migrated.map_err(|refusal| refusal.0)?;
    if let Some(reason) = dismissal {
        return Err(reason);
    }
    tracing::info!(
        version = handle.cluster_version(),
        "the cluster is migrated"
    );
    Ok(())
}
