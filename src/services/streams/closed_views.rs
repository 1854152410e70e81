//! Explains why a view serves nothing. A broker's denial alone would blame the reader.

use streambus_client::consumer::Isolation;
use streambus_client::driver::{AsyncClient, ConfigOwner};
use streambus_client::router::Topic;
use streambus_proto::error_code::ErrorCode;
use streambus_settings::views::{OWNER, OWNER_DELETED};

use crate::connector::{find_topic, partitions_of};
use crate::error::{QueryError, RefusalKind};

/// The cause and the remedy, if a view serves nothing. The client must just have asked for the
/// topic.
pub async fn closed_view_note(client: &mut AsyncClient, topic: &Topic) -> Option<String> {
    let base = topic.view_of.as_deref()?;
    let name = &*topic.name;
    let led = partitions_of(topic).find(|one| client.router().leader(one).is_some());
    let first = [led?];
    // Whoever sees a topic may ask for its offsets, so only the owner can lack a right.
    let ends = Box::pin(client.end_offsets(&first, Isolation::ReadUncommitted)).await;
    let (_, gaps) = ends.partial();
    if gaps.first()?.cause.code() != Some(ErrorCode::TopicAuthorizationFailed) {
        return None;
    }
    let names = [name];
    let keys = [OWNER, OWNER_DELETED];
    let found = Box::pin(client.gather_configs(ConfigOwner::Topic, &names, Some(&keys[..]))).await;
    let settings = found.ok().and_then(|it| it.partial().0.remove(name));
    let value = |setting| settings.as_ref()?.value(setting);
    let why = match value(OWNER) {
        Some(owner) if value(OWNER_DELETED).is_some() => {
            format!(
                "{owner} was deleted; create that user again, or change {OWNER}; if the user \
                 exists again, set {OWNER_DELETED}=false"
            )
        }
        Some(owner) => {
            format!("may not read its base {base}; allow that to {owner}, or change {OWNER}")
        }
        // The right to read a view does not include that to see its settings.
        None => format!(
            "may not read its base {base}, or was deleted; an admin can allow that, or change {OWNER}"
        ),
    };
    Some(format!(
        "view {name} serves nothing, because its owner {why}"
    ))
}

/// Replaces a denial with its cause, if one of these topics is a view that serves nothing.
pub(crate) async fn explain_denial(
    client: &mut AsyncClient,
    topics: &[&str],
    error: QueryError,
) -> QueryError {
    if error.kind != RefusalKind::Forbidden {
        return error;
    }
    for name in topics {
        let Ok(Some(topic)) = find_topic(client, name).await else {
            continue;
        };
        if let Some(note) = closed_view_note(client, &topic).await {
            return RefusalKind::Forbidden.because(note);
        }
    }
    error
}
