//! Access control lists, with Kafka's numbers: what an ACL says, and which ACLs a filter selects.

use std::fmt;
use std::net::IpAddr;

/// The name of the cluster as a resource.
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// The literal name of all resources, and the host of all addresses.
pub const WILDCARD: &str = "*";
/// What a user's name has in front of it in an ACL.
pub const USER_PREFIX: &str = "User:";
/// The longest name, principal or host.
pub const TEXT_BYTES_MAX: usize = 1_024;

macro_rules! numbered {
    ($(#[$meta:meta])* $name:ident { $($arm:ident = $code:literal $text:literal,)+ }) => {
        $(#[$meta])*
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name {
            /// A number that this release does not know.
            Unknown = 0,
            /// Any value. Only for filters.
            #[default]
            Any = 1,
            $(#[doc = concat!("`", $text, "`.")] $arm = $code,)+
        }

        impl $name {
            /// All values with a meaning of their own.
            pub const ALL: &[$name] = &[$($name::$arm,)+];

            /// The value with Kafka's number.
            pub fn from_code(code: i8) -> $name {
                match code {
                    1 => $name::Any,
                    $($code => $name::$arm,)+
                    _ => $name::Unknown,
                }
            }

            /// Kafka's number.
            pub fn code(self) -> i8 {
                self as i8
            }

            /// Its name in lower case.
            pub fn as_str(self) -> &'static str {
                match self {
                    $name::Unknown => "unknown",
                    $name::Any => "any",
                    $($name::$arm => $text,)+
                }
            }

            /// The value with this name, in any case, with `-`, `_` or nothing between its words.
            pub fn from_name(name: &str) -> Option<$name> {
                let bare = |text: &str| text.replace(['-', '_'], "").to_ascii_lowercase();
                $name::ALL.iter().copied().find(|one| bare(one.as_str()) == bare(name))
            }
        }
    };
}

numbered! {
    /// What kind of thing an ACL is about.
    ResourceType {
        Topic = 2 "topic",
        Group = 3 "group",
        Cluster = 4 "cluster",
        TransactionalId = 5 "transactional-id",
        DelegationToken = 6 "delegation-token",
        User = 7 "user",
        // Of the schema registry. Kafka has no such type, so the number is far from Kafka's.
        Subject = 100 "subject",
    }
}

numbered! {
    /// How an ACL's name is compared. `Match` is for filters: all ACLs that apply to a name.
    PatternType {
        Match = 2 "match",
        Literal = 3 "literal",
        Prefixed = 4 "prefixed",
    }
}

numbered! {
    /// What an ACL allows or denies.
    AclOperation {
        All = 2 "all",
        Read = 3 "read",
        Write = 4 "write",
        Create = 5 "create",
        Delete = 6 "delete",
        Alter = 7 "alter",
        Describe = 8 "describe",
        ClusterAction = 9 "cluster-action",
        DescribeConfigs = 10 "describe-configs",
        AlterConfigs = 11 "alter-configs",
        IdempotentWrite = 12 "idempotent-write",
        CreateTokens = 13 "create-tokens",
        DescribeTokens = 14 "describe-tokens",
        TwoPhaseCommit = 15 "two-phase-commit",
    }
}

numbered! {
    /// Whether an ACL allows or denies.
    Permission {
        Deny = 2 "deny",
        Allow = 3 "allow",
    }
}

impl ResourceType {
    /// The operations that Kafka lists for this type, without `All`.
    pub fn operations(self) -> &'static [AclOperation] {
        use AclOperation::{
            Alter, AlterConfigs, ClusterAction, Create, CreateTokens, Delete, Describe,
            DescribeConfigs, DescribeTokens, IdempotentWrite, Read, Write,
        };
        match self {
            Self::Topic => &[
                Read,
                Write,
                Create,
                Delete,
                Alter,
                Describe,
                DescribeConfigs,
                AlterConfigs,
            ],
            Self::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            Self::Cluster => &[
                Create,
                Alter,
                Describe,
                ClusterAction,
                DescribeConfigs,
                AlterConfigs,
                IdempotentWrite,
            ],
            Self::TransactionalId => &[Write, Describe],
            Self::DelegationToken => &[Describe],
            Self::User => &[CreateTokens, DescribeTokens],
            Self::Subject => &[Read, Write, Delete, Describe, DescribeConfigs, AlterConfigs],
            Self::Unknown | Self::Any => &[],
        }
    }
}

/// One rule.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Acl {
    /// The kind of resource.
    pub resource_type: ResourceType,
    /// The resource's name, its prefix, or [`WILDCARD`].
    pub name: String,
    /// How the name is compared.
    pub pattern: PatternType,
    /// Such as `User:alice` or `User:*`.
    pub principal: String,
    /// See [`Hosts`].
    pub host: String,
    /// What it is about.
    pub operation: AclOperation,
    /// What it says.
    pub permission: Permission,
}

impl Acl {
    /// Checks that it can be stored.
    ///
    /// # Errors
    /// What is wrong, and what is right.
    pub fn check(&self) -> Result<(), String> {
        let codes = [
            ("resourceType", self.resource_type.code(), 2),
            ("patternType", self.pattern.code(), 3),
            ("operation", self.operation.code(), 2),
            ("permissionType", self.permission.code(), 2),
        ];
        if let Some((field, ..)) = codes.iter().find(|(_, code, least)| code < least) {
            return Err(format!(
                "Invalid {field}: UNKNOWN, ANY and MATCH are only for filters"
            ));
        }
        let texts = [
            ("resource name", &self.name),
            ("principal", &self.principal),
            ("host", &self.host),
        ];
        for (field, text) in texts {
            if !(1..=TEXT_BYTES_MAX).contains(&text.len()) {
                let bytes = text.len();
                return Err(format!(
                    "Invalid {field} of {bytes} bytes: it must have 1 to {TEXT_BYTES_MAX}"
                ));
            }
        }
        if self.resource_type == ResourceType::Cluster && self.name != CLUSTER_NAME {
            return Err(format!(
                "The only valid name for the CLUSTER resource is {CLUSTER_NAME}"
            ));
        }
        if !self.principal.contains(':') {
            return Err(format!(
                "Could not parse principal from `{}`: write it as User:NAME",
                self.principal.escape_debug()
            ));
        }
        if self.host.contains('/') && Hosts::parse(&self.host).is_none() {
            return Err(format!(
                "Invalid host `{}`: write a range as 10.1.0.0/16 or fd00::/8",
                self.host.escape_debug()
            ));
        }
        Ok(())
    }

    /// Its type and its name. ACLs are ordered by these first.
    pub fn resource(&self) -> (ResourceType, &str) {
        (self.resource_type, &self.name)
    }

    /// Whether its name and pattern cover a resource of its type.
    pub fn covers(&self, name: &str) -> bool {
        match self.pattern {
            PatternType::Prefixed => name.starts_with(&self.name),
            _ => self.name == name || self.name == WILDCARD,
        }
    }
}

/// A sentence, such as `allow User:a from * to read topic "b"`.
impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefixed = self.pattern == PatternType::Prefixed;
        write!(
            f,
            "{} {} from {} to {} {} {}{:?}",
            self.permission.as_str(),
            self.principal.escape_debug(),
            self.host.escape_debug(),
            self.operation.as_str(),
            self.resource_type.as_str(),
            if prefixed { "with prefix " } else { "" },
            self.name
        )
    }
}

/// Selects ACLs. The default selects all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AclFilter {
    /// The kind of resource.
    pub resource_type: ResourceType,
    /// The name in the ACL, or with [`PatternType::Match`] a name that the ACL covers.
    pub name: Option<String>,
    /// The ACL's pattern.
    pub pattern: PatternType,
    /// The principal, as the ACL spells it.
    pub principal: Option<String>,
    /// The host, as the ACL spells it.
    pub host: Option<String>,
    /// The operation.
    pub operation: AclOperation,
    /// The permission.
    pub permission: Permission,
}

impl AclFilter {
    /// Whether a field has a number that this release does not know.
    pub fn has_unknown(&self) -> bool {
        self.resource_type == ResourceType::Unknown
            || self.pattern == PatternType::Unknown
            || self.operation == AclOperation::Unknown
            || self.permission == Permission::Unknown
    }

    /// Whether it selects the ACL.
    pub fn selects(&self, acl: &Acl) -> bool {
        let is =
            |wanted: &Option<String>, text: &str| wanted.as_deref().is_none_or(|it| it == text);
        let has_name = match self.pattern {
            PatternType::Match => self.name.as_ref().is_none_or(|name| acl.covers(name)),
            PatternType::Any => is(&self.name, &acl.name),
            pattern => pattern == acl.pattern && is(&self.name, &acl.name),
        };
        has_name
            && [ResourceType::Any, acl.resource_type].contains(&self.resource_type)
            && [AclOperation::Any, acl.operation].contains(&self.operation)
            && [Permission::Any, acl.permission].contains(&self.permission)
            && is(&self.principal, &acl.principal)
            && is(&self.host, &acl.host)
    }

    /// The types and names of all ACLs that it can select, in the order of ACLs. `None` if it has
    /// no name.
    pub fn resources(&self) -> Option<impl Iterator<Item = (ResourceType, &str)>> {
        let name = self.name.as_deref()?;
        let mut names = vec![name];
        if self.pattern == PatternType::Match {
            let lengths = 1..name.len().min(TEXT_BYTES_MAX + 1);
            names.extend(lengths.filter_map(|length| name.get(..length)));
            names.push(WILDCARD);
            names.sort_unstable();
            names.dedup();
        }
        let kinds = ResourceType::ALL.iter().copied();
        let kinds = kinds.filter(|kind| [ResourceType::Any, *kind].contains(&self.resource_type));
        Some(kinds.flat_map(move |kind| names.clone().into_iter().map(move |name| (kind, name))))
    }

    /// Whether a broker selects the ACL for a request with this filter. Only a filter that names
    /// the type selects ACLs of subjects, because Kafka's tools do not know that type.
    pub fn selects_in_request(&self, acl: &Acl) -> bool {
        let is_hidden =
            acl.resource_type == ResourceType::Subject && self.resource_type == ResourceType::Any;
        !is_hidden && self.selects(acl)
    }
}

impl From<Acl> for AclFilter {
    /// The filter that selects only this ACL.
    fn from(acl: Acl) -> AclFilter {
        AclFilter {
            resource_type: acl.resource_type,
            name: Some(acl.name),
            pattern: acl.pattern,
            principal: Some(acl.principal),
            host: Some(acl.host),
            operation: acl.operation,
            permission: acl.permission,
        }
    }
}

/// A client's address. One of IPv4 is the same whether it came over IPv4 or IPv6.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClientAddress(u128);

impl From<IpAddr> for ClientAddress {
    fn from(address: IpAddr) -> ClientAddress {
        ClientAddress(match address {
            IpAddr::V4(address) => address.to_ipv6_mapped().to_bits(),
            IpAddr::V6(address) => address.to_bits(),
        })
    }
}

/// The addresses of an ACL: `*`, one address, or a range such as `10.1.0.0/16`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Hosts {
    network: u128,
    mask: u128,
}

impl Hosts {
    /// `None` for any other text. As in Kafka, such a host matches no client.
    pub fn parse(host: &str) -> Option<Hosts> {
        if host == WILDCARD {
            let network = 0;
            let mask = 0;
            return Some(Hosts { network, mask });
        }
        let (address, bits) = match host.split_once('/') {
            Some((address, bits)) => (address, Some(bits.parse::<u32>().ok()?)),
            None => (host, None),
        };
        let address: IpAddr = address.parse().ok()?;
        let all = if address.is_ipv4() { 32 } else { 128 };
        let free = u32::checked_sub(all, bits.unwrap_or(all))?;
        let mask = u128::MAX.checked_shl(free).unwrap_or(0);
        let network = ClientAddress::from(address).0 & mask;
        Some(Hosts { network, mask })
    }

    /// Whether the address is one of them.
    pub fn contain(self, address: ClientAddress) -> bool {
        address.0 & self.mask == self.network
    }
}

#[cfg(test)]
mod tests;
