//! `DescribeTiers`, an API of our own: what the disk and the store have of partitions.

use streambus_broker_kafka::access::Operation;
use streambus_broker_kafka::call::Call;
use streambus_broker_kafka::call::topics::NOWHERE;
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_shard::TierStatus;
use streambus_broker_shard::asks::DescribeTier;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::describe_tiers_response::{PartitionTiers, TopicTiers};
use streambus_proto::messages::{DescribeTiersRequest, DescribeTiersResponse};

use super::ResponseBuilder;

/// `DescribeTiers`. The leader of a partition answers.
pub(crate) async fn describe_tiers(
    call: &Call,
    request: &DescribeTiersRequest<'_>,
) -> Result<DescribeTiersResponse<'static>, CloseReason> {
    let ask = async |items: Vec<DescribeTier>| {
        let mut found = call.ask_each(items).await;
        for status in found.iter_mut().flatten() {
            // It may name the operator's bucket.
            status.problem.take_if(|_| call.conn.tenant.is_some());
        }
        found
    };
    let topic = |name: String, partitions| TopicTiers {
        name: name.into(),
        partitions,
    };
    let mut answer = ResponseBuilder::new::<DescribeTiersResponse<'_>>(
        call,
        Operation::FindOffsets,
        partition,
        topic,
    );
    for topic in &request.topics {
        let partitions = topic
            .partition_indexes
            .iter()
            .map(|index| (index, DescribeTier(NOWHERE)));
        answer
            .topic(&topic.name, partitions, |key, _| DescribeTier(key), ask)
            .await?;
    }
    Ok(DescribeTiersResponse {
        topics: answer.finish(ask).await?,
        ..DescribeTiersResponse::default()
    })
}

fn partition(
    partition_index: i32,
    found: Result<TierStatus, ErrorCode>,
) -> PartitionTiers<'static> {
    let error_code = found.as_ref().err().copied().unwrap_or_default().into();
    let status = found.unwrap_or_default();
    PartitionTiers {
        partition_index,
        error_code,
        state: status.state.into(),
        problem: status.problem.map(Into::into),
        log_start: status.log_start.0,
        local_start: status.local_start.0,
        tiered_end: status.uploaded_end.0,
        high_watermark: status.high_watermark.0,
        local_bytes: status.local_bytes.cast_signed(),
        remote_bytes: status.remote_bytes.cast_signed(),
        waiting_bytes: status.waiting_bytes.cast_signed(),
        waiting_ms: status.waited.as_millis().try_into().unwrap_or(i64::MAX),
    }
}
