//! The ACLs of the cluster.

use std::collections::BTreeSet;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::acl::{Acl, AclOperation, PatternType, Permission, ResourceType};
use streambus_proto::error_code::ErrorCode;

use crate::derived::{AsPlain, Plain};
use crate::{Change, Decide, Image, NodeFile, Record, Refusal};

/// The maximum number of ACLs. Each core holds all of them, at about 500 bytes each.
pub const ACLS_MAX: usize = 250_000;

/// Says that an ACL exists. The ACL itself is the record's key.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AclExists;

impl Record for AclExists {
    type Key = Acl;
}

impl Plain for Acl {
    type Form = ([i8; 4], [String; 3]);

    fn to_form(&self) -> Self::Form {
        let codes = [
            self.resource_type.code(),
            self.pattern.code(),
            self.operation.code(),
            self.permission.code(),
        ];
        (
            codes,
            [&self.name, &self.principal, &self.host].map(String::clone),
        )
    }

    fn from_form(form: Self::Form) -> Acl {
        let (codes, [name, principal, host]) = form;
        Acl {
            resource_type: ResourceType::from_code(codes[0]),
            pattern: PatternType::from_code(codes[1]),
            operation: AclOperation::from_code(codes[2]),
            permission: Permission::from_code(codes[3]),
            name,
            principal,
            host,
        }
    }
}

/// Adds all of these ACLs, or none. ACLs that exist already stay as they are.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct CreateAcls {
    /// The ACLs.
    #[rkyv(with = AsPlain)]
    pub acls: Vec<Acl>,
}

impl Decide for CreateAcls {
    // A late repeat could bring back an ACL that was deleted since.
    const MAY_REPEAT: bool = false;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let invalid = |message| Refusal::new(ErrorCode::InvalidRequest, message);
        self.acls.iter().try_for_each(Acl::check).map_err(invalid)?;
        let known = image.table::<AclExists>();
        let new = self.acls.iter().filter(|acl| !known.contains_key(acl));
        let new: BTreeSet<&Acl> = new.collect();
        if known.len() + new.len() > ACLS_MAX {
            let message = format!(
                "the cluster has {} ACLs, and may have {ACLS_MAX}; delete some, or use prefixes",
                known.len()
            );
            return Err(Refusal::new(ErrorCode::PolicyViolation, message));
        }
        super::tenants::check_new_acls(image, new.iter().copied())?;
        let put = |acl: &Acl| Change::put(acl.clone(), AclExists);
        Ok(new.into_iter().map(put).collect())
    }
}

/// Removes those of these ACLs that exist.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct DeleteAcls {
    /// The ACLs.
    #[rkyv(with = AsPlain)]
    pub acls: Vec<Acl>,
}

impl Decide for DeleteAcls {
    const MAY_REPEAT: bool = false;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let known = image.table::<AclExists>();
        let found = self.acls.iter().filter(|acl| known.contains_key(acl));
        let found: BTreeSet<&Acl> = found.collect();
        let remove = |acl: &Acl| Change::remove::<AclExists>(acl.clone());
        Ok(found.into_iter().map(remove).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Edit;
    use crate::derived::Golden;

    fn acl() -> Acl {
        Acl {
            resource_type: ResourceType::Topic,
            name: "t".to_owned(),
            pattern: PatternType::Prefixed,
            principal: "User:a".to_owned(),
            host: "*".to_owned(),
            operation: AclOperation::Create,
            permission: Permission::Allow,
        }
    }

    impl Golden for Edit<AclExists> {
        const BYTES: &'static [u8] = b"\x8c\x00\x1d\x00\x00\x00\x02\x04\x05\x03t\xff\xff\xff\xff\xff\xff\xffUser:a\xff\xff*\xff\xff\xff\xff\xff\xff\xff\x01";

        fn sample() -> Self {
            let key = acl();
            let record = Some(AclExists);
            Edit { key, record }
        }
    }

    impl Golden for CreateAcls {
        const BYTES: &'static [u8] = b"(\x00$\x00\x00\x00\x02\x04\x05\x03t\xff\xff\xff\xff\xff\xff\xffUser:a\xff\xff*\xff\xff\xff\xff\xff\xff\xff\xe4\xff\xff\xff\x01\x00\x00\x00";

        fn sample() -> Self {
            CreateAcls { acls: vec![acl()] }
        }
    }

    impl Golden for DeleteAcls {
        const BYTES: &'static [u8] = b")\x00$\x00\x00\x00\x02\x04\x05\x03t\xff\xff\xff\xff\xff\xff\xffUser:a\xff\xff*\xff\xff\xff\xff\xff\xff\xff\xe4\xff\xff\xff\x01\x00\x00\x00";

        fn sample() -> Self {
            DeleteAcls { acls: vec![acl()] }
        }
    }
}
