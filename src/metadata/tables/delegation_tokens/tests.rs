use super::*;
use crate::Edit;
use crate::commands::{AlterTenant, AlterUser, DeleteTenant};
use crate::derived::Golden;
use crate::test_cluster::TestCluster;

impl Golden for CreateToken {
    const BYTES: &'static [u8] = b"\x82\x00i\x00\x00\x00renewer\xfft\xff\xff\xff\xff\xff\xff\xff\x01a\xff\xff\xff\xff\xff\xff\xffowner\xff\xff\xffasker\xff\xff\xff\xd7\xff\xff\xff\x01\x00\x00\x00ffffffffffffffffffffffffffffffff\n\x00\x00\x00\x00\x00\x00\x00\x14\x00\x00\x00\x00\x00\x00\x002\x00\x00\x00\x00\x00\x00\x00";

    fn sample() -> Self {
        new("t", Some("a"), "owner")
    }
}

impl Golden for SetTokenExpiry {
    const BYTES: &'static [u8] = b"\x83\x00 \x00\x00\x00t\xff\xff\xff\xff\xff\xff\xffowner\xff\xff\xff\x01\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00";

    fn sample() -> Self {
        set_expiry("owner", 1, 2)
    }
}

impl Golden for Edit<DelegationToken> {
    const BYTES: &'static [u8] = b"\xe6\x00j\x00\x00\x00renewer\xfft\xff\xff\xff\xff\xff\xff\xff\x01\x01a\xff\xff\xff\xff\xff\xff\xffowner\xff\xff\xffasker\xff\xff\xff\xd6\xff\xff\xff\x01\x00\x00\x00ffffffffffffffffffffffffffffffff\n\x00\x00\x00\x00\x00\x00\x00\x14\x00\x00\x00\x00\x00\x00\x002\x00\x00\x00\x00\x00\x00\x00";

    fn sample() -> Self {
        let CreateToken { id, token } = CreateToken::sample();
        Edit {
            key: id,
            record: Some(token),
        }
    }
}

fn new(id: &str, tenant: Option<&str>, owner: &str) -> CreateToken {
    let token = DelegationToken {
        tenant: tenant.map(str::to_owned),
        owner: owner.to_owned(),
        requester: "asker".to_owned(),
        renewers: vec!["renewer".to_owned()],
        fingerprint: [b'f'; 32],
        issued_ms: 10,
        expiry_ms: 20,
        expiry_ms_max: 50,
    };
    CreateToken {
        id: id.to_owned(),
        token,
    }
}

fn set_expiry(user: &str, now_ms: i64, period_ms: i64) -> SetTokenExpiry {
    SetTokenExpiry {
        id: "t".to_owned(),
        user: user.to_owned(),
        now_ms,
        period_ms,
    }
}

/// A cluster with the tenant `a`, and these tokens.
fn cluster(tokens: impl IntoIterator<Item = CreateToken>) -> TestCluster {
    let mut cluster = TestCluster::new(5, 1, &[]);
    cluster.decide(&AlterTenant::sample().into()).unwrap();
    for it in tokens {
        cluster.absorb(Change::put(it.id, it.token));
    }
    cluster
}

#[test]
fn only_its_holders_change_a_token_and_only_within_its_life() {
    let mut cluster = cluster([CreateToken::sample()]);
    for (user, now_ms, period_ms, expected) in [
        ("other", 11, 5, Err(ErrorCode::DelegationTokenOwnerMismatch)),
        (
            "other",
            11,
            -1,
            Err(ErrorCode::DelegationTokenOwnerMismatch),
        ),
        ("renewer", 19, 10, Ok(Some(29))),
        ("asker", 20, i64::MAX, Ok(Some(50))),
        ("owner", 21, 0, Ok(Some(21))),
        ("owner", 21, 10, Err(ErrorCode::DelegationTokenExpired)),
        ("owner", 22, -1, Ok(None)),
        ("owner", 22, -1, Err(ErrorCode::DelegationTokenNotFound)),
    ] {
        let decided = cluster.decide(&set_expiry(user, now_ms, period_ms).into());
        let expiry = cluster
            .0
            .table::<DelegationToken>()
            .get("t")
            .map(|it| it.expiry_ms);
        assert_eq!(
            decided.map(|()| expiry).map_err(|it| it.code),
            expected,
            "{user} {now_ms}"
        );
    }
}

#[test]
fn one_token_more_than_a_limit_is_refused_until_some_expire() {
    for (scope, max, tenant, owner) in [
        ("owner", OWNER_TOKENS_MAX, Some("a"), "owner"),
        ("tenant", TENANT_TOKENS_MAX, Some("a"), "other"),
        ("cluster", TOKENS_MAX, None, "owner"),
    ] {
        let mut cluster = cluster((1..max).map(|id| new(&id.to_string(), tenant, owner)));
        cluster.decide(&CreateToken::sample().into()).unwrap();
        let mut more = new("more", Some("a"), "owner");
        let refusal = cluster.decide(&more.clone().into()).unwrap_err();
        assert!(refusal.message.contains(scope), "{refusal:?}");
        more.token.issued_ms = 20;
        cluster.decide(&more.into()).unwrap();
        let left = cluster.0.table::<DelegationToken>();
        assert_eq!(left.len(), max + 1 - PURGED_AT_ONCE);
    }
    let mut large = CreateToken::sample();
    large.token.renewers = vec![String::new(); RENEWERS_MAX + 1];
    assert_eq!(
        cluster([]).decide(&large.into()).unwrap_err().code,
        ErrorCode::InvalidRequest
    );
}

#[test]
fn tokens_go_with_their_user_and_their_tenant() {
    let mut cluster = cluster([
        new("1", Some("a"), "u"),
        new("2", Some("a"), "v"),
        new("3", None, "u"),
    ]);
    let ids = |it: &TestCluster| {
        it.0.table::<DelegationToken>()
            .keys()
            .cloned()
            .collect::<String>()
    };
    let mut user = AlterUser {
        name: "a/u".to_owned(),
        deleted: Vec::new(),
        ..AlterUser::sample()
    };
    cluster.decide(&user.clone().into()).unwrap();
    (user.deleted, user.set) = (vec![2], Vec::new());
    cluster.decide(&user.into()).unwrap();
    assert_eq!(ids(&cluster), "23");
    let created = cluster.0.tenant("a").unwrap().created;
    cluster
        .decide(
            &DeleteTenant {
                created,
                ..DeleteTenant::sample()
            }
            .into(),
        )
        .unwrap();
    assert_eq!(ids(&cluster), "3");
    assert!(cluster.decide(&CreateToken::sample().into()).is_err());
}

#[test]
fn tokens_go_with_their_requester_and_each_renewer() {
    for (name, left) in [("asker", 0), ("renewer", 0), ("other", TOKENS_MAX)] {
        let mut cluster = cluster((0..TOKENS_MAX).map(|id| new(&format!("{id:22}"), None, "u")));
        let mut user = AlterUser {
            name: name.to_owned(),
            deleted: Vec::new(),
            ..AlterUser::sample()
        };
        cluster.decide(&user.clone().into()).unwrap();
        (user.deleted, user.set) = (vec![2], Vec::new());
        cluster.decide(&user.into()).unwrap();
        assert_eq!(cluster.0.table::<DelegationToken>().len(), left, "{name}");
    }
}
