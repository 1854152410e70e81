//! `DescribeAcls`, `CreateAcls` and `DeleteAcls`.

use std::borrow::Cow;
use std::ops::Range;

use streambus_broker_kafka::call::Call;
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::host::Host;
use streambus_broker_kafka::request_memory::Steps;
use streambus_metadata::commands::{CreateAcls, DeleteAcls};
use streambus_metadata::{Command, Refusal};
use streambus_proto::acl::{Acl, AclFilter, AclOperation, PatternType, Permission, ResourceType};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::create_acls_response::AclCreationResult;
use streambus_proto::messages::delete_acls_response::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl,
};
use streambus_proto::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use streambus_proto::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsRequest, DescribeAclsResponse, Message,
};
use streambus_proto::wire::ArrayBuilder;

use super::admin::NO_CONTROLLER;
use super::topics::code_and_message;

const NO_AUTHORIZER: &str = "No Authorizer is configured.";
const UNKNOWN: &str =
    "The filter has an UNKNOWN resource type, pattern type, operation or permission";
/// The most ACLs in one command. With the longest names it fits the smallest metadata log.
const CHANGED_AT_ONCE: usize = 64;
/// The most ACLs in the response to a deletion, where each filter lists its own.
const LISTED_MAX: usize = streambus_metadata::tables::acls::ACLS_MAX;

/// The filter in a request, whose fields have the same names in both APIs.
macro_rules! filter {
    ($fields:expr) => {
        AclFilter {
            resource_type: ResourceType::from_code($fields.resource_type_filter),
            name: $fields.resource_name_filter.as_deref().map(str::to_owned),
            pattern: PatternType::from_code($fields.pattern_type_filter),
            principal: $fields.principal_filter.as_deref().map(str::to_owned),
            host: $fields.host_filter.as_deref().map(str::to_owned),
            operation: AclOperation::from_code($fields.operation),
            permission: Permission::from_code($fields.permission_type),
        }
    };
}

/// `DescribeAcls`.
pub(crate) async fn describe_acls<'a>(
    call: &Call<impl Host>,
    request: &DescribeAclsRequest<'a>,
) -> Result<DescribeAclsResponse<'a>, CloseReason> {
    if !call.config().security.authorize {
        let message = "No Authorizer is configured on the broker";
        return call
            .refuse(request, ErrorCode::SecurityDisabled, message)
            .await;
    }
    let filter = filter!(request);
    if filter.has_unknown() {
        return call
            .refuse(request, ErrorCode::InvalidRequest, UNKNOWN)
            .await;
    }
    let encoding = (call.version, DescribeAclsResponse::FLEXIBLE_FROM);
    let mut resources = ArrayBuilder::new(encoding.0, encoding.1);
    let mut steps = Steps::default();
    let mut found = call.acls(&[filter]).await.into_iter().peekable();
    while let Some(first) = found.peek().cloned() {
        let is_same = |acl: &Acl| {
            (acl.resource_type, acl.pattern, &acl.name)
                == (first.resource_type, first.pattern, &first.name)
        };
        let acls = std::iter::from_fn(|| found.next_if(is_same)).map(|acl| AclDescription {
            principal: acl.principal.into(),
            host: acl.host.into(),
            operation: acl.operation.code(),
            permission_type: acl.permission.code(),
        });
        let acls = steps.array(encoding, acls).await?;
        resources.push_with(
            acls.len(),
            DescribeAclsResource {
                resource_type: first.resource_type.code(),
                resource_name: first.name.into(),
                pattern_type: first.pattern.code(),
                acls,
            },
        )?;
    }
    Ok(DescribeAclsResponse {
        resources: resources.finish(),
        error_message: None,
        ..DescribeAclsResponse::default()
    })
}

/// Submits ACLs in several commands. Returns the result for each command's [`CHANGED_AT_ONCE`].
async fn change(
    call: &Call<impl Host>,
    acls: &[Acl],
    command: fn(Vec<Acl>) -> Command,
) -> Vec<Result<(), Refusal>> {
    let parts: Vec<&[Acl]> = acls.chunks(CHANGED_AT_ONCE).collect();
    let submit = async |part: &[Acl]| call.submit(command(part.to_vec())).await.map(drop);
    super::together::together(CHANGED_AT_ONCE, parts, &submit).await
}

/// `CreateAcls`.
pub(crate) async fn create_acls<'a>(
    call: &Call<impl Host>,
    request: &CreateAclsRequest<'a>,
) -> Result<CreateAclsResponse<'a>, CloseReason> {
    if !call.config().security.authorize {
        return call
            .refuse(request, ErrorCode::SecurityDisabled, NO_AUTHORIZER)
            .await;
    }
    let mut valid = Vec::new();
    let mut places = Vec::new();
    let mut steps = Steps::default();
    for creation in &request.creations {
        steps.next().await;
        let acl = Acl {
            resource_type: ResourceType::from_code(creation.resource_type),
            name: creation.resource_name.into_owned(),
            pattern: PatternType::from_code(creation.resource_pattern_type),
            principal: creation.principal.into_owned(),
            host: creation.host.into_owned(),
            operation: AclOperation::from_code(creation.operation),
            permission: Permission::from_code(creation.permission_type),
        };
        places.push(acl.check().map(|()| {
            valid.push(acl);
            valid.len() - 1
        }));
    }
    let outcomes = change(call, &valid, |acls| CreateAcls { acls }.into()).await;
    let results = places.into_iter().map(|place| {
        let place = place.map_err(|message| Refusal::new(ErrorCode::InvalidRequest, message));
        let outcome = place.and_then(|place| outcomes[place / CHANGED_AT_ONCE].clone());
        let (error_code, message) = code_and_message(outcome);
        AclCreationResult {
            error_code,
            error_message: message.map(Cow::Owned),
        }
    });
    Ok(CreateAclsResponse {
        results: steps
            .array((call.version, CreateAclsResponse::FLEXIBLE_FROM), results)
            .await?,
        throttle_time_ms: 0,
    })
}

/// `DeleteAcls`. It removes the ACLs that the filters select when it begins.
pub(crate) async fn delete_acls<'a>(
    call: &Call<impl Host>,
    request: &DeleteAclsRequest<'a>,
) -> Result<DeleteAclsResponse<'a>, CloseReason> {
    if !call.config().security.authorize {
        return call
            .refuse(request, ErrorCode::SecurityDisabled, NO_AUTHORIZER)
            .await;
    }
    let filters: Vec<AclFilter> = request.filters.iter().map(|one| filter!(one)).collect();
    if filters.iter().any(AclFilter::has_unknown) {
        return call
            .refuse(request, ErrorCode::InvalidRequest, UNKNOWN)
            .await;
    }
    if let Err(code) = call.catch_up().await {
        return call.refuse(request, code, NO_CONTROLLER).await;
    }
    let found = call.acls(&filters).await;
    let outcomes = change(call, &found, |acls| DeleteAcls { acls }.into()).await;
    let encoding = (call.version, DeleteAclsResponse::FLEXIBLE_FROM);
    let mut results = ArrayBuilder::new(encoding.0, encoding.1);
    let mut steps = Steps::default();
    let mut is_listed = vec![false; found.len()];
    let mut repeats = 0;
    for filter in &filters {
        let mut matching = ArrayBuilder::new(encoding.0, encoding.1);
        steps.next().await;
        for place in candidates(filter, &found).into_iter().flatten() {
            steps.next().await;
            let acl = &found[place];
            if filter.selects_in_request(acl) {
                // Filters that overlap would multiply the response.
                repeats += usize::from(std::mem::replace(&mut is_listed[place], true));
                if repeats <= LISTED_MAX {
                    matching.push(deleted(
                        acl.clone(),
                        outcomes[place / CHANGED_AT_ONCE].clone(),
                    ))?;
                }
            }
        }
        let matching_acls = matching.finish();
        let count = matching_acls.len();
        let error_code = 0;
        let error_message = None;
        results.push_with(
            count,
            DeleteAclsFilterResult {
                error_code,
                error_message,
                matching_acls,
            },
        )?;
    }
    Steps::default().free(found).await;
    Ok(DeleteAclsResponse {
        filter_results: results.finish(),
        throttle_time_ms: 0,
    })
}

/// The places among sorted ACLs where a filter may select some.
fn candidates(filter: &AclFilter, acls: &[Acl]) -> Vec<Range<usize>> {
    let Some(resources) = filter.resources() else {
        return std::iter::once(0..acls.len()).collect();
    };
    let places = resources.map(|resource| {
        let first = acls.partition_point(|acl| acl.resource() < resource);
        first..acls.partition_point(|acl| acl.resource() <= resource)
    });
    places.collect()
}

fn deleted(acl: Acl, outcome: Result<(), Refusal>) -> DeleteAclsMatchingAcl<'static> {
    let (error_code, message) = code_and_message(outcome);
    DeleteAclsMatchingAcl {
        error_code,
        error_message: message.map(Cow::Owned),
        resource_type: acl.resource_type.code(),
        resource_name: acl.name.into(),
        pattern_type: acl.pattern.code(),
        principal: acl.principal.into(),
        host: acl.host.into(),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
    }
}

#[cfg(test)]
mod tests {
    use streambus_proto::messages::create_acls_request::AclCreation;
    use streambus_proto::messages::delete_acls_request::DeleteAclsFilter;

    use super::*;
    use streambus_broker_kafka::testing::{TestHost, answered};

    #[test]
    fn without_an_authorizer_every_acl_is_refused_and_none_is_forgotten() {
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
}
