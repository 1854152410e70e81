//! The report that `/health` and its two probes return.

use serde_json::{Map, Value, json};
use streambus_telemetry::{Health, LowSpace, Registry, State, Troubles, components};

pub(crate) fn report(health: &Health, registry: &Registry) -> Value {
    // Those of partitions count for the verdict on the cluster.
    let troubles = Troubles {
        partitions: Vec::new(),
        ..health.troubles()
    };
    let has_troubles = troubles.any();
    let Troubles {
        damage,
        low_space,
        clock_jump_ms,
        failed_disks,
        ..
    } = troubles;
    let other_cluster = health.other_cluster();
    let components = components(health, registry).map(|one| {
        let judged = json!({"status": one.status.as_str(), "reason": one.reason});
        (one.name.to_owned(), judged)
    });
    json!({
        "state": health.state().as_str(),
        "live": health.is_live(),
        "ready": health.is_ready(),
        "reason": reason(health, low_space.as_ref())
            .or_else(|| other_cluster.as_ref().map(ToString::to_string)),
        "cores": health.cores(),
        "cores_stalled": health.stalled(),
        "degraded": has_troubles || other_cluster.is_some(),
        "other_cluster": other_cluster.map(|other| json!({
            "cluster_id": other.cluster_id,
            "address": other.address,
        })),
        "damage": damage.map(|damage| json!({
            "places": damage.places,
            "file": damage.file,
            "position": damage.position,
        })),
        "low_space": low_space.map(|low| json!({
            "directory": low.directory,
            "free_bytes": low.free_bytes,
            "min_free_bytes": low.min_free_bytes,
            "resume_bytes": low.resume_bytes,
        })),
        "clock_jump_ms": clock_jump_ms,
        "failed_disks": failed_disks,
        "components": Map::from_iter(components),
        "version": env!("CARGO_PKG_VERSION"),
    })
}

/// Why the node is not ready or refuses produce. `None` if it is ready and accepts produce.
fn reason(health: &Health, low_space: Option<&LowSpace>) -> Option<String> {
    let stalled = health.stalled();
    match health.state() {
        _ if !stalled.is_empty() => Some(format!("cores {stalled:?} do not respond")),
        State::Starting => Some("starting".to_owned()),
        State::AwaitingSeeds => Some("waiting for the nodes of cluster.seeds and their controller: check the network, and that they run".to_owned()),
        State::AwaitingController => Some("waiting for a controller: more than half of the voters must run and reach each other".to_owned()),
        State::AwaitingPeers => Some("waiting until the other nodes reach this one by its name: their DNS may have its old address".to_owned()),
        State::Held => Some("held for repair, until the file in POD_HOLD_FILE is gone".to_owned()),
        State::Recovering => Some("reading the disk".to_owned()),
        State::Draining => Some("stopping: finishing requests that have begun".to_owned()),
        State::CutOff => Some("no controller answers: check the network, and that most voters run".to_owned()),
        State::Ready => low_space.map(|low| {
            format!(
                "produce is refused: {} has {} bytes free, and storage.min_free_bytes={} must stay free; produce resumes at {}: delete topics, shorten retention, or make room",
                low.directory, low.free_bytes, low.min_free_bytes, low.resume_bytes
            )
        }),
    }
}
