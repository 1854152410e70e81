//! `DescribeClientQuotas`.

use streambus_proto::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};

use crate::kafka::call::Call;
use crate::kafka::close_reason::CloseReason;
use crate::kafka::host::Host;

/// There are no quotas, so no filter finds any. `kafka-configs` asks before it describes a user.
pub(crate) async fn describe_client_quotas(
    _: &Call<impl Host>,
    _: &DescribeClientQuotasRequest<'_>,
) -> Result<DescribeClientQuotasResponse<'static>, CloseReason> {
    Ok(DescribeClientQuotasResponse {
        error_message: Some("".into()),
        entries: Some(Vec::new().into()),
        ..DescribeClientQuotasResponse::default()
    })
}
