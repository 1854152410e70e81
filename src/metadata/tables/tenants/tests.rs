use streambus_proto::acl::{AclOperation, PatternType, Permission, ResourceType};
use streambus_proto::ids::TopicId;

use super::deletion::DeleteTenant;
use super::*;
use crate::commands::{AlterUser, CreateAcls};
use crate::derived::Golden;
use crate::tables::client_quotas::{AlterClientQuota, ClientEntity, ClientQuota, EntityName};
use crate::test_cluster::{TestCluster, auto, map};
use crate::{Command, Edit};

impl Golden for AlterTenant {
    const BYTES: &'static [u8] = b"2\x00V\x00\x00\x00k\xff\xff\xff\xff\xff\xff\xffv\xff\xff\xff\xff\xff\xff\xffu\xff\xff\xff\xff\xff\xff\xfftopics\xff\xff\x02\x00\x00\x00\x00\x00\x00\x00a\xff\xff\xff\xff\xff\xff\xff\x01\x01A\xff\xff\xff\xff\xff\xff\xff\x01\x01\x01\xc3\xff\xff\xff\x01\x00\x00\x00\x01\xca\xff\xff\xff\x01\x00\x00\x00\xca\xff\xff\xff\x01\x00\x00\x00";

    fn sample() -> AlterTenant {
        AlterTenant {
            id: "a".to_owned(),
            is_new: true,
            name: Some("A".to_owned()),
            status: Some(TenantStatus::Suspended),
            metadata: Some(map(&[("k", "v")])),
            admins: Some(vec!["u".to_owned()]),
            quotas: vec![("topics".to_owned(), 2)],
        }
    }
}

impl Golden for DeleteTenant {
    const BYTES: &'static [u8] =
        b"3\x00\x11\x00\x00\x00a\xff\xff\xff\xff\xff\xff\xff\x03\x00\x00\x00\x00\x00\x00\x00\x01";

    fn sample() -> DeleteTenant {
        let id = "a".to_owned();
        let created = 3;
        let force = true;
        DeleteTenant { id, created, force }
    }
}

impl Golden for Edit<Tenant> {
    const BYTES: &'static [u8] = b"\x96\x00\x9a\x00\x00\x00k\xff\xff\xff\xff\xff\xff\xffv\xff\xff\xff\xff\xff\xff\xffu\xff\xff\xff\xff\xff\xff\xffa\xff\xff\xff\xff\xff\xff\xff\x01A\xff\xff\xff\xff\xff\xff\xff\x01\xd6\xff\xff\xff\x01\x00\x00\x00\xde\xff\xff\xff\x01\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x00\x04\x00\x00\x00\x00\x00\x00\x00\x05\x00\x00\x00\x00\x00\x00\x00\x06\x00\x00\x00\x00\x00\x00\x00\x07\x00\x00\x00\x00\x00\x00\x00\x08\x00\x00\x00\x00\x00\x00\x00\t\x00\x00\x00\x00\x00\x00\x00\n\x00\x00\x00\x00\x00\x00\x00\xff\xff\xff\xff\xff\xff\xff\xff\x03\x00\x00\x00\x00\x00\x00\x00";

    fn sample() -> Self {
        let mut tenant = AlterTenant::sample().applied_to(Tenant::default()).unwrap();
        (tenant.created, tenant.quotas) = (3, Quotas([1, 2, 3, 4, 5, 6, 7, 8, 9, 10, -1]));
        let key = "a".to_owned();
        let record = Some(tenant);
        Edit { key, record }
    }
}

impl Golden for Edit<FormerTenant> {
    const BYTES: &'static [u8] = b"\x97\x00\x11\x00\x00\x00a\xff\xff\xff\xff\xff\xff\xff\x01\x04\x00\x00\x00\x00\x00\x00\x00";

    fn sample() -> Self {
        let key = "a".to_owned();
        let record = Some(FormerTenant { deleted: 4 });
        Edit { key, record }
    }
}

fn new(id: &str) -> AlterTenant {
    AlterTenant {
        id: id.to_owned(),
        is_new: true,
        ..AlterTenant::default()
    }
}

fn with_tenants(ids: &[&str]) -> TestCluster {
    let mut cluster = TestCluster::new(5, 1, &[]);
    for id in ids {
        cluster.decide(&new(id).into()).unwrap();
    }
    cluster
}

fn create(cluster: &mut TestCluster, name: &str) -> Result<(), ErrorCode> {
    let command = Command::CreateTopic {
        name: name.to_owned(),
        id: TopicId(u128::from(cluster.0.index().0).to_be_bytes()),
        layout: auto(1),
        configs: Vec::new(),
    };
    cluster.decide(&command).map_err(|refusal| refusal.code)
}

fn user(name: &str) -> Command {
    let mut command = AlterUser::sample();
    (command.name, command.deleted) = (name.to_owned(), Vec::new());
    command.into()
}

fn acls(tenant: &str, count: usize) -> Command {
    let acl = |number: usize| Acl {
        resource_type: ResourceType::Topic,
        name: number.to_string(),
        pattern: PatternType::Literal,
        principal: tenant::marked_prefix(tenant, 1) + "User:*",
        host: "*".to_owned(),
        operation: AclOperation::Read,
        permission: Permission::Allow,
    };
    let acls = (0..count).map(acl).collect();
    CreateAcls { acls }.into()
}

#[test]
fn the_rules_for_names_apply_within_each_tenant() {
    let mut cluster = with_tenants(&["a", "a_b"]);
    let invalid = Err(ErrorCode::InvalidTopicException);
    for (name, expected) in [
        ("x.y".to_owned(), Ok(())),
        ("a/x_y".to_owned(), Ok(())),
        ("a_b/x.y".to_owned(), Ok(())),
        ("a/x.y".to_owned(), invalid),
        ("a/x_y".to_owned(), Err(ErrorCode::TopicAlreadyExists)),
        (format!("a_b/{}", "n".repeat(249)), Ok(())),
        (format!("a/{}", "n".repeat(250)), invalid),
        ("a/".to_owned(), invalid),
        ("a/a_b/x".to_owned(), invalid),
        ("nobody/x".to_owned(), invalid),
        (
            "a/__consumer_offsets".into(),
            Err(ErrorCode::InvalidRequest),
        ),
    ] {
        assert_eq!(create(&mut cluster, &name), expected, "{name}");
    }
    let own: Vec<_> = cluster.0.topics_of("a").map(|it| it.own_name()).collect();
    assert_eq!(own, ["x_y"]);
}

#[test]
fn a_bad_tenant_is_refused_with_the_reason() {
    let mut cluster = with_tenants(&["a"]);
    cluster.decide(&user("host/app")).unwrap();
    let b = |edit: fn(&mut AlterTenant)| {
        let mut command = new("b");
        edit(&mut command);
        command
    };
    for (command, part) in [
        (new("a"), "exists already"),
        (new("default"), "cannot be a tenant's id"),
        (new("host"), "would become a user"),
        (b(|it| it.is_new = false), "there is no tenant"),
        (b(|it| it.name = Some(String::new())), "name must have"),
        (
            b(|it| it.quotas = vec![("topics".into(), -2)]),
            "cannot be -2",
        ),
        (b(|it| it.quotas = vec![("tops".into(), 1)]), "no quota"),
        (b(|it| it.status = Some(TenantStatus::Deleting)), "status"),
        (b(|it| it.admins = Some(vec!["\n".into()])), "admins"),
    ] {
        let refusal = cluster.decide(&command.into()).unwrap_err();
        assert!(refusal.message.contains(part), "{refusal}");
    }
    let full = cluster.decide(&acls("a", TENANT_ACLS_MAX + 1));
    assert!(full.unwrap_err().message.contains("tenant a has 0 ACLs"));
}

#[test]
fn a_deletion_removes_all_of_one_tenant_in_steps() {
    let mut cluster = with_tenants(&["a", "ab"]);
    for id in ["a", "ab"] {
        create(&mut cluster, &format!("{id}/t")).unwrap();
        cluster.decide(&user(&format!("{id}/u"))).unwrap();
        cluster.decide(&acls(id, 100)).unwrap();
    }
    let created = cluster.0.tenant("a").unwrap().created;
    let id = || "a".to_owned();
    let step = |force| {
        Command::from(DeleteTenant {
            id: id(),
            created,
            force,
        })
    };
    let refusal = cluster.decide(&step(false)).unwrap_err();
    assert!(refusal.message.contains("has 1 topic"), "{refusal}");
    cluster.decide(&step(true)).unwrap();
    assert_eq!(
        create(&mut cluster, "a/new"),
        Err(ErrorCode::PolicyViolation)
    );
    cluster.decide(&step(true)).unwrap();
    let has = |image: &Image, id| {
        let topics = image.topics_of(id).count();
        let users = image.users_of(id).count();
        (
            image.tenant(id).is_some(),
            topics,
            users,
            image.acls_of(id).count(),
        )
    };
    assert_eq!(has(&cluster.0, "a"), (false, 0, 0, 0));
    assert_eq!(has(&cluster.0, "ab"), (true, 1, 1, 100));
    assert_eq!(cluster.0.split_user("a/u"), Some(("a", "u")));
    // A late step spares the next tenant with this id.
    cluster.decide(&new("a").into()).unwrap();
    assert!(cluster.decide(&step(true)).is_err());
}

#[test]
fn a_deletion_removes_the_quotas_of_the_tenants_users() {
    let mut cluster = with_tenants(&["a", "ab"]);
    let entity = |user: &str| ClientEntity {
        user: EntityName::Exact(user.to_owned()),
        client_id: EntityName::Default,
    };
    for user in ["a", "a/u", "ab/u"] {
        let entity = entity(user);
        let values = [Some(1_f64.to_bits()); 4];
        let removed = [false; 4];
        let set = ClientQuota { values };
        let command = AlterClientQuota {
            entity,
            set,
            removed,
        };
        cluster.decide(&command.into()).unwrap();
    }
    let deletion = DeleteTenant {
        id: "a".to_owned(),
        created: cluster.0.tenant("a").unwrap().created,
        force: false,
    };
    cluster.decide(&deletion.into()).unwrap();
    let left: Vec<_> = cluster.0.table::<ClientQuota>().keys().cloned().collect();
    assert_eq!(left, [entity("a"), entity("ab/u")]);
}
