//! SASL and ACL requests. This broker has neither authentication nor an authorizer, and says so at
//! once.

use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsRequest, DescribeAclsResponse, SaslAuthenticateRequest, SaslAuthenticateResponse,
    SaslHandshakeRequest, SaslHandshakeResponse,
};

use crate::kafka::call::Call;
use crate::kafka::close_reason::CloseReason;
use crate::kafka::host::Host;

/// The message for a client that wants to authenticate.
const NO_SASL: &str = "This listener takes no SASL: set security.protocol=PLAINTEXT in the client";

/// `SaslHandshake` on a plain-text listener: refused, as in Kafka. Without an answer the client
/// would wait.
pub(crate) async fn sasl_handshake<'a>(
    call: &Call<impl Host>,
    request: &SaslHandshakeRequest<'a>,
) -> Result<SaslHandshakeResponse<'a>, CloseReason> {
    call.refuse(request, ErrorCode::IllegalSaslState, NO_SASL)
        .await
}

/// `SaslAuthenticate` on a plain-text listener.
pub(crate) async fn sasl_authenticate<'a>(
    call: &Call<impl Host>,
    request: &SaslAuthenticateRequest<'a>,
) -> Result<SaslAuthenticateResponse<'a>, CloseReason> {
    call.refuse(request, ErrorCode::IllegalSaslState, NO_SASL)
        .await
}

/// `DescribeAcls` without an authorizer.
pub(crate) async fn describe_acls<'a>(
    call: &Call<impl Host>,
    request: &DescribeAclsRequest<'a>,
) -> Result<DescribeAclsResponse<'a>, CloseReason> {
    let message = "No Authorizer is configured on the broker";
    call.refuse(request, ErrorCode::SecurityDisabled, message)
        .await
}

const NO_AUTHORIZER: &str = "No Authorizer is configured.";

/// `CreateAcls` without an authorizer.
pub(crate) async fn create_acls<'a>(
    call: &Call<impl Host>,
    request: &CreateAclsRequest<'a>,
) -> Result<CreateAclsResponse<'a>, CloseReason> {
    call.refuse(request, ErrorCode::SecurityDisabled, NO_AUTHORIZER)
        .await
}

/// `DeleteAcls` without an authorizer.
pub(crate) async fn delete_acls<'a>(
    call: &Call<impl Host>,
    request: &DeleteAclsRequest<'a>,
) -> Result<DeleteAclsResponse<'a>, CloseReason> {
    call.refuse(request, ErrorCode::SecurityDisabled, NO_AUTHORIZER)
        .await
}

#[cfg(test)]
mod tests {
    use streambus_proto::messages::create_acls_request::AclCreation;
    use streambus_proto::messages::delete_acls_request::DeleteAclsFilter;

    use super::*;
    use crate::kafka::api::test_host::{TestHost, answered};

    #[test]
    fn every_acl_is_refused_and_none_is_forgotten() {
        // Proves one SECURITY_DISABLED for each creation and filter, and that nothing matches.
        let creations = CreateAclsRequest {
            creations: vec![AclCreation::default(), AclCreation::default()].into(),
        };
        let call = TestHost::new(&[]).call(2);
        let created = answered(create_acls(&call, &creations));
        let codes: Vec<i16> = created.results.iter().map(|one| one.error_code).collect();
        assert_eq!(codes, [54, 54]);
        let filters = DeleteAclsRequest {
            filters: vec![DeleteAclsFilter::default()].into(),
        };
        let deleted = answered(delete_acls(&call, &filters));
        let found: Vec<(i16, usize)> = deleted
            .filter_results
            .iter()
            .map(|one| (one.error_code, one.matching_acls.len()))
            .collect();
        assert_eq!(found, [(54, 0)]);
        let described = answered(describe_acls(&call, &DescribeAclsRequest::default()));
        assert_eq!(described.error_code, 54);
    }

    #[test]
    fn sasl_is_refused_with_no_mechanism() {
        // Proves what makes a SASL client fail at once: ILLEGAL_SASL_STATE and an empty list.
        let call = TestHost::new(&[]).call(1);
        let answer = answered(sasl_handshake(&call, &SaslHandshakeRequest::default()));
        assert_eq!((answer.error_code, answer.mechanisms.len()), (34, 0));
        let request = SaslAuthenticateRequest::default();
        let answer = answered(sasl_authenticate(&call, &request));
        let message = answer.error_message.unwrap_or_default();
        assert_eq!(answer.error_code, 34);
        assert!(message.contains("security.protocol=PLAINTEXT"), "{message}");
    }
}
