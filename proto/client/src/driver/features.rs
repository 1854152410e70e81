//! The features of a cluster (KIP-584), and its voters (KIP-853).

use streambus_proto::ids::BrokerId;
use streambus_proto::messages::update_features_request::FeatureUpdateKey;
use streambus_proto::messages::{
    AddRaftVoterRequest, ApiVersionsRequest, RemoveRaftVoterRequest, UpdateFeaturesRequest,
};

use super::AsyncClient;
use crate::error::ClientError;

/// The versions of a feature on one broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Feature {
    /// The first that the broker knows.
    pub oldest: i16,
    /// The last that it knows.
    pub newest: i16,
    /// The one that its cluster uses, or 0.
    pub finalized: i16,
}

impl AsyncClient {
    /// The version that a StreamBus cluster has finalized. `None` for Kafka.
    ///
    /// # Errors
    /// If no broker answers.
    pub async fn cluster_version(&mut self) -> Result<Option<i16>, ClientError> {
        // Any broker knows it, and one that is picked by its id may just have failed.
        let feature = self.feature_of(None, crate::versions::VERSION_FEATURE);
        Ok(feature.await?.map(|it| it.finalized))
    }

    /// A feature of a broker. `None` if it does not have it.
    ///
    /// # Errors
    /// If the broker does not answer.
    pub async fn feature(
        &mut self,
        broker: BrokerId,
        name: &str,
    ) -> Result<Option<Feature>, ClientError> {
        self.feature_of(Some(broker), name).await
    }

    async fn feature_of(
        &mut self,
        broker: Option<BrokerId>,
        name: &str,
    ) -> Result<Option<Feature>, ClientError> {
        let request = ApiVersionsRequest {
            client_software_name: env!("CARGO_PKG_NAME").into(),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
            ..ApiVersionsRequest::default()
        };
        let reply = patiently!(self, |client| client.call(broker, &request).await)?;
        let answer = reply.read()?;
        let known = answer
            .supported_features
            .iter()
            .find(|one| one.name == name);
        let used = answer
            .finalized_features
            .iter()
            .find(|one| one.name == name);
        Ok(known.map(|known| Feature {
            oldest: known.min_version,
            newest: known.max_version,
            finalized: used.map_or(0, |used| used.max_version_level),
        }))
    }

    /// Raises the version of a feature that the cluster uses. `validate_only` only checks that.
    ///
    /// # Errors
    /// [`ClientError::Refused`] with the reason.
    pub async fn update_feature(
        &mut self,
        name: &str,
        version: i16,
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let update = FeatureUpdateKey {
            feature: name.into(),
            max_version_level: version,
            ..Default::default()
        };
        let request = UpdateFeaturesRequest {
            feature_updates: vec![update].into(),
            validate_only,
            ..Default::default()
        };
        let reply = self.call_repeatable(None, &request).await?;
        let answer = reply.read()?;
        ClientError::check(
            name.to_owned(),
            answer.error_code,
            answer.error_message.as_deref(),
        )
    }

    /// Gives the node of a broker a vote. Kafka refuses this, because it also wants the id of the
    /// node's directory.
    ///
    /// # Errors
    /// [`ClientError::Refused`] with the reason.
    pub async fn add_voter(&mut self, broker: BrokerId) -> Result<(), ClientError> {
        let request = AddRaftVoterRequest {
            cluster_id: None,
            voter_id: broker.0,
            ..Default::default()
        };
        let reply = self.call_repeatable(None, &request).await?;
        let answer = reply.read()?;
        ClientError::check(
            format!("broker {broker}"),
            answer.error_code,
            answer.error_message.as_deref(),
        )
    }

    /// Undoes [`AsyncClient::add_voter`].
    ///
    /// # Errors
    /// [`ClientError::Refused`] with the reason.
    pub async fn remove_voter(&mut self, broker: BrokerId) -> Result<(), ClientError> {
        let request = RemoveRaftVoterRequest {
            cluster_id: None,
            voter_id: broker.0,
            ..Default::default()
        };
        let reply = self.call_repeatable(None, &request).await?;
        let answer = reply.read()?;
        ClientError::check(
            format!("broker {broker}"),
            answer.error_code,
            answer.error_message.as_deref(),
        )
    }
}
