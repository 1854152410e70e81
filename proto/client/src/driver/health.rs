//! What a node says of its own health.

use streambus_proto::ids::BrokerId;
use streambus_proto::messages::DescribeHealthRequest;

use super::AsyncClient;
use crate::error::ClientError;

/// Something that is wrong with a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HealthProblem {
    /// For programs: `full_disk`, `storage`, `network`, `cluster` or `services`. More may come.
    pub code: String,
    /// Whether clients get errors because of it.
    pub is_severe: bool,
    /// For people.
    pub message: String,
}

impl AsyncClient {
    /// The problems of a broker's node that the metadata do not show.
    ///
    /// # Errors
    /// [`ClientError::Unsupported`] from Kafka, and from a release without this call.
    pub async fn describe_health(
        &mut self,
        broker: BrokerId,
    ) -> Result<Vec<HealthProblem>, ClientError> {
        let request = DescribeHealthRequest::default();
        let reply = self.call_repeatable(Some(broker), &request).await?;
        let answer = reply.read()?;
        ClientError::check("describe health", answer.error_code, None)?;
        let problems = answer.problems.iter().map(|one| HealthProblem {
            code: one.code.into_owned(),
            is_severe: one.is_severe,
            message: one.message.into_owned(),
        });
        Ok(problems.collect())
    }
}
