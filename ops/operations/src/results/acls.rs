//! ACLs, and which of them decides.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use streambus_proto::acl;
use streambus_proto::acl::Acl;
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{ObjectBuilder, Schema, Type};
use utoipa::{PartialSchema, ToSchema};

use crate::acls::{Directory, Ruling, ScopedAcl, UserRights, find_flaw};

/// Wraps the enums of the protocol, so that the API has each of their values.
macro_rules! named {
    ($($name:ident)*) => {$(
        /// The protocol's enum of the same name, with `_` between the words of its values.
        #[derive(Clone, Copy)]
        pub struct $name(pub acl::$name);

        impl $name {
            fn names() -> Vec<String> {
                acl::$name::ALL.iter().map(|one| one.as_str().replace('-', "_")).collect()
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(&self.0.as_str().replace('-', "_"))
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let name = String::deserialize(deserializer)?;
                let wrong = || de::Error::custom(format!("{name:?} is not in: {}", Self::names().join(", ")));
                acl::$name::from_name(&name).map($name).ok_or_else(wrong)
            }
        }

        impl PartialSchema for $name {
            fn schema() -> RefOr<Schema> {
                ObjectBuilder::new().schema_type(Type::String).enum_values(Some(Self::names())).into()
            }
        }

        impl ToSchema for $name {}
    )*};
}

named!(ResourceType PatternType AclOperation Permission);

/// One rule. Answers have all its fields.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AclRule {
    /// Such as `User:alice` or `User:*`. An operator names a tenant's user as `User:shop/till`.
    #[schema(example = "User:alice")]
    pub principal: String,
    /// An address or a range. The default is `*`.
    pub host: Option<String>,
    /// The kind of resource.
    pub resource_type: ResourceType,
    /// A name, a prefix, or `*`. That of the cluster is `kafka-cluster`, and may be left out.
    pub resource_name: Option<String>,
    /// The default is `literal`. `match` is only for filters.
    pub pattern_type: Option<PatternType>,
    /// What the rule allows or denies.
    pub operation: AclOperation,
    /// The default is `allow`.
    pub permission: Option<Permission>,
    /// Why the rule matches no request. Only such rules have this field; Kafka's API accepts them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub never_matches: Option<String>,
}

impl AclRule {
    /// The rule of an ACL, without a check of whether it can match.
    pub fn of(acl: &Acl) -> AclRule {
        AclRule {
            principal: acl.principal.clone(),
            host: Some(acl.host.clone()),
            resource_type: ResourceType(acl.resource_type),
            resource_name: Some(acl.name.clone()),
            pattern_type: Some(PatternType(acl.pattern)),
            operation: AclOperation(acl.operation),
            permission: Some(Permission(acl.permission)),
            never_matches: None,
        }
    }

    /// The rules of these ACLs. Each rule that matches no request says why.
    pub fn with_flaws(
        directory: &mut Directory<'_>,
        acls: &[ScopedAcl],
    ) -> crate::Result<Vec<AclRule>> {
        let rules = acls.iter().map(|scoped| {
            Ok(AclRule {
                never_matches: find_flaw(directory, scoped)?,
                ..AclRule::of(&scoped.to_acl())
            })
        });
        rules.collect()
    }
}

/// Whether a user may do something, and which rule decides.
#[derive(Serialize, ToSchema)]
pub struct Explanation {
    allowed: bool,
    /// `acl`, `super_user`, `tenant_admin`, `no_acl`, `open` without any ACL, `protected` for a
    /// service's topic, or `not_for_tenants`.
    reason: &'static str,
    /// The ACL that decides.
    acl: Option<AclRule>,
    /// False if the caller may not read the super users. Then only ACLs are explained.
    knows_super_users: bool,
}

impl Explanation {
    /// Explains a ruling that `rights` has given.
    pub fn of(rights: &UserRights, ruling: Ruling<'_>) -> Explanation {
        Explanation {
            allowed: ruling.allows(),
            reason: ruling.as_str(),
            acl: rights.deciding_acl(ruling).as_ref().map(AclRule::of),
            knows_super_users: rights.knows_super_users(),
        }
    }
}
