//! ACLs.

use streambus_proto::acl::{Acl, AclFilter, AclOperation, PatternType, Permission, ResourceType};
use streambus_proto::messages::create_acls_request::AclCreation;
use streambus_proto::messages::delete_acls_request::DeleteAclsFilter;
use streambus_proto::messages::{
    AuthorizeSubjectsRequest, CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest,
};

use super::AsyncClient;
use crate::error::ClientError;

/// The most ACLs in one request. Kafka takes 10,000.
const CREATED_AT_ONCE: usize = 2_000;

/// A filter on the wire, whose fields have the same names in both APIs.
macro_rules! on_the_wire {
    ($message:ident, $filter:expr) => {
        $message {
            resource_type_filter: $filter.resource_type.code(),
            resource_name_filter: $filter.name.as_deref().map(Into::into),
            pattern_type_filter: $filter.pattern.code(),
            principal_filter: $filter.principal.as_deref().map(Into::into),
            host_filter: $filter.host.as_deref().map(Into::into),
            operation: $filter.operation.code(),
            permission_type: $filter.permission.code(),
        }
    };
}

/// The ACL with the fields of a resource and of a rule.
macro_rules! from_the_wire {
    ($resource:expr, $rule:expr) => {
        Acl {
            resource_type: ResourceType::from_code($resource.resource_type),
            name: $resource.resource_name.to_string(),
            pattern: PatternType::from_code($resource.pattern_type),
            principal: $rule.principal.to_string(),
            host: $rule.host.to_string(),
            operation: AclOperation::from_code($rule.operation),
            permission: Permission::from_code($rule.permission_type),
        }
    };
}

fn creation(acl: &Acl) -> AclCreation<'_> {
    AclCreation {
        resource_type: acl.resource_type.code(),
        resource_name: acl.name.as_str().into(),
        resource_pattern_type: acl.pattern.code(),
        principal: acl.principal.as_str().into(),
        host: acl.host.as_str().into(),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
    }
}

impl AsyncClient {
    /// Creates ACLs. One that exists is no error.
    ///
    /// # Errors
    /// [`ClientError::Refused`] for the first that is refused. Others may have been created.
    pub async fn create_acls(&mut self, acls: &[Acl]) -> Result<(), ClientError> {
        for some in acls.chunks(CREATED_AT_ONCE) {
            let creations = some.iter().map(creation).collect();
            let request = CreateAclsRequest { creations };
            let reply = self.call_repeatable(None, &request).await?;
            for (acl, result) in some.iter().zip(&reply.read()?.results) {
                if result.error_code != 0 {
                    ClientError::check(
                        acl.to_string(),
                        result.error_code,
                        result.error_message.as_deref(),
                    )?;
                }
            }
        }
        Ok(())
    }

    /// The ACLs that a filter selects, sorted.
    ///
    /// # Errors
    /// [`ClientError::Refused`].
    pub async fn describe_acls(&mut self, filter: &AclFilter) -> Result<Vec<Acl>, ClientError> {
        let mut found = Vec::new();
        for filter in self.with_subjects(std::slice::from_ref(filter)).await? {
            found.extend(self.describe_acls_once(&filter).await?);
        }
        found.sort();
        Ok(found)
    }

    /// These filters, and for each of any type one for subjects if the broker has those. It shows
    /// their ACLs only on request.
    async fn with_subjects(
        &mut self,
        filters: &[AclFilter],
    ) -> Result<Vec<AclFilter>, ClientError> {
        let known = patiently!(self, |client| client
            .version_of::<AuthorizeSubjectsRequest<'_>>(None)
            .await);
        if let Err(ClientError::Unsupported(_)) = known {
            return Ok(filters.to_vec());
        }
        known?;
        let of_any = filters
            .iter()
            .filter(|one| one.resource_type == ResourceType::Any);
        let of_subjects = of_any.map(|one| AclFilter {
            resource_type: ResourceType::Subject,
            ..one.clone()
        });
        Ok(filters.iter().cloned().chain(of_subjects).collect())
    }

    async fn describe_acls_once(&mut self, filter: &AclFilter) -> Result<Vec<Acl>, ClientError> {
        let request = on_the_wire!(DescribeAclsRequest, filter);
        let reply = self.call_repeatable(None, &request).await?;
        let answer = reply.read()?;
        let mut found = Vec::new();
        ClientError::check(
            "list ACLs",
            answer.error_code,
            answer.error_message.as_deref(),
        )?;
        for resource in &answer.resources {
            found.extend(
                resource
                    .acls
                    .iter()
                    .map(|rule| from_the_wire!(resource, rule)),
            );
        }
        Ok(found)
    }

    /// Deletes the ACLs that any of the filters selects. Returns them, sorted.
    ///
    /// # Errors
    /// [`ClientError::Refused`]. Some may have been deleted.
    pub async fn delete_acls(&mut self, filters: &[AclFilter]) -> Result<Vec<Acl>, ClientError> {
        let filters = self.with_subjects(filters).await?;
        let filters = filters
            .iter()
            .map(|one| on_the_wire!(DeleteAclsFilter, one))
            .collect();
        let reply = self.call(None, &DeleteAclsRequest { filters }).await?;
        let mut deleted = Vec::new();
        for result in &reply.read()?.filter_results {
            ClientError::check(
                "delete ACLs",
                result.error_code,
                result.error_message.as_deref(),
            )?;
            for one in &result.matching_acls {
                ClientError::check("delete ACLs", one.error_code, one.error_message.as_deref())?;
                deleted.push(from_the_wire!(one, one));
            }
        }
        deleted.sort();
        deleted.dedup();
        Ok(deleted)
    }
}
