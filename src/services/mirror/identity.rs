//! Ties a link to the id of the cluster that it first copied from.
//!
//! A cluster that starts empty at the same address has another id. Following that cluster would
//! remove the ACLs and users of the standby, just when they are needed.

use streambus_client::blocking::Client;
use streambus_client::mirror::MirroredTopic;
use streambus_client::router::ClusterView;

use crate::error::{MirrorError, Result};

/// Fails unless `view` comes from the cluster that the mirrors among `topics` were copied from.
/// Without mirrors, the cluster must have `expected_id`, if that is given.
pub(crate) fn check_cluster_id<'a>(
    view: &ClusterView,
    topics: impl IntoIterator<Item = &'a MirroredTopic>,
    mut expected_id: Option<&'a str>,
) -> Result<()> {
    let actual_id = view.cluster_id.as_deref().unwrap_or_default();
    for topic in topics.into_iter().filter(|it| it.state.is_mirror()) {
        // Release 0.3 may have left a link with the topics of two clusters.
        if topic.source.cluster == actual_id {
            return Ok(());
        }
        expected_id = Some(&topic.source.cluster);
    }
    match expected_id.filter(|id| !id.is_empty() && *id != actual_id) {
        None => Ok(()),
        Some(id) => Err(MirrorError::Conflict(format!(
            "another cluster answers at the source's address: its id is {actual_id}, and the link copies cluster {id}; nothing follows; if that one is lost, fail over; to copy the new one, delete the link and its topics, and create it again"
        ))),
    }
}

/// Fails if the cluster that answers now is not the one of `view`. A client reconnects silently, so
/// call this after each read from the source that can lead to a deletion here.
pub(crate) fn confirm_same_cluster(source: &mut Client, view: &ClusterView) -> Result<()> {
    check_cluster_id(&source.metadata(Some(&[]))?, [], view.cluster_id.as_deref())
}
