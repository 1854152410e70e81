//! ACLs that name a tenant's user, and ACLs that match no request.

use serde_json::{Value, json};
use streambus_harness::bed::Bed;

use super::*;
use crate::api::{Http, column};

const TOKENS: &str =
    "security.oauth_jwks_file=@keys.json security.oauth_issuer=i security.oauth_audience=a";

fn rule(principal: &str, topic: &str) -> Value {
    json!({"principal": principal, "operation": "read", "resource_type": "topic", "resource_name": topic})
}

fn run_acl(site: &Site, broker: &Broker, line: &str) -> CommandOutput {
    site.run(&format!(
        "acl {line} --profile=./admin.profile -b {}",
        broker.core
    ))
}

fn reads(http: &Http, topic: &str) -> bool {
    http.call(&format!("GET /topics/{topic}/records"), &Value::Null)
        .0
        == 200
}

#[test]
fn a_tenants_user_stays_in_its_tenant_from_the_denial_to_the_acl() {
    let bed = Bed::start(PROGRAM, "");
    let admin = bed.admin();
    let boss = bed.tenant();
    admin.good("topic create orders");
    boss.good("topic create orders");
    let of_shop = bed.add_user("shop/till").http();
    let namesake = bed.add_user("till").http();
    let http = admin.http();

    assert!(!reads(&of_shop, "orders"));
    let denials = "/audit-events?event=denial&search=shop/till";
    http.until(denials, "/items/0/user", &json!("shop/till"));
    let explain = |user: &str| {
        let question = "operation=read&resource_type=topic&resource_name=orders";
        format!("/acls/explain?principal={user}&{question}")
    };
    assert_eq!(http.get(&explain("shop/till"))["reason"], "no_acl");
    assert_eq!(http.get(&explain("shop/boss"))["reason"], "tenant_admin");
    assert_eq!(http.get(&explain("shop/admin"))["reason"], "no_acl");

    // Kafka's API stores this one in the default tenant, where it has no effect.
    admin
        .client()
        .create_acls(&[acl("allow shop/till read topic orders")])
        .unwrap();
    let listed = "/acls?principal=User:shop/till";
    http.until(listed, "/total", &json!(1));
    assert!(http.get(listed)["items"][0]["never_matches"].is_string());
    assert_eq!(http.get(&explain("shop/till"))["allowed"], false);

    http.expect(
        200,
        "POST /acls",
        &json!({"acls": [rule("User:shop/till", "orders")]}),
    );
    eventually("the tenant's user reads", || reads(&of_shop, "orders"));
    assert!(!reads(&namesake, "orders"));
    http.until(
        &explain("shop/till"),
        "/acl/principal",
        &json!("User:shop/till"),
    );
    assert_eq!(http.get(&explain("till"))["allowed"], false);
    assert_eq!(
        column(&boss.http().get("/acls"), "principal"),
        json!(["User:till"])
    );
    assert_eq!(http.get(listed)["total"], 2);
    // The event names the tenant, and the operator as a user outside of it.
    let changes = "/audit-events?search=create_acls&limit=1";
    http.until(changes, "/items/0/tenant", &json!("shop"));
    assert_eq!(http.get(changes)["items"][0]["user"], "admin");

    admin.good("acl create --user shop/* --operation describe --topic news");
    admin.good("acl create --user * --user tiller --user ann --operation describe --cluster");
    eventually("each user has the ACLs of its own tenant", || {
        let of = |user| column(&http.get(&format!("/acls?user={user}")), "principal");
        of("shop/till") == json!(["User:shop/*", "User:shop/till"])
            && of("till") == json!(["User:*"])
    });
    let explained = admin.good("acl explain --user shop/till --operation read --topic orders");
    assert!(
        explained.out.contains("allow User:shop/till"),
        "{}",
        explained.out
    );
    bed.add_user("ann")
        .http()
        .bare(403, &format!("GET {}", explain("shop/till")));
    let repeated = boss.run("acl create --user shop/till --operation read --topic news");
    assert!(
        repeated.errors.contains("name the user \"till\""),
        "{}",
        repeated.errors
    );
    boss.http()
        .bare(400, &format!("GET {}", explain("shop/till")));

    assert!(
        admin
            .good("acl delete --user shop/till --yes")
            .errors
            .contains("deleted 2 ACLs")
    );
    eventually("the right is gone", || !reads(&of_shop, "orders"));
}

#[test]
fn a_rule_that_never_matches_is_refused() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, SECURED);
    let http = Http::to("http", &broker).login("admin", PASSWORD);
    http.expect(201, "POST /tenants", &json!({"id": "shop"}));
    let command = |line: &str| run_acl(&site, &broker, line);
    for (field, value, flags) in [
        ("principal", "User:till ", "--user `till ` --topic t"),
        (
            "principal",
            "User:shop/ till",
            "--user `shop/ till` --topic t",
        ),
        ("principal", "User:app-*", "--user app-* --topic t"),
        ("principal", "Group:till", "--user user:till --topic t"),
        (
            "host",
            "localhost",
            "--user till --topic t --host localhost",
        ),
        ("resource_name", "t,u", "--user till --topic t,u"),
        ("resource_name", "t-*", "--user till --topic t-*"),
        ("resource_name", "shop/t", "--user till --topic shop/t"),
        (
            "resource_type",
            "transactional_id",
            "--user till --transactional-id t",
        ),
    ] {
        let mut wrong = rule("User:till", "t");
        wrong[field] = value.into();
        let body = json!({"acls": [rule("User:till", "t"), wrong]});
        for dry_run in ["", "?dry_run=true"] {
            http.expect(400, &format!("POST /acls{dry_run}"), &body);
        }
        let refused = command(&format!("create --deny --operation read {flags}")).errors;
        assert!(
            refused.contains("would match") || refused.contains("no request needs"),
            "{flags}: {refused}"
        );
    }
    assert_eq!(http.get("/acls")["total"], 0);
}

#[test]
fn lists_mark_only_the_rules_that_never_match() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, SECURED);
    let http = Http::to("http", &broker).login("admin", PASSWORD);
    let mut client = site.admin(&broker, &["odd "]);
    let command = |line: &str| run_acl(&site, &broker, line);
    // These are unusual, and have an effect.
    let mut of_operator = acl("allow ops alter cluster kafka-cluster");
    client
        .create_acls(std::slice::from_ref(&of_operator))
        .unwrap();
    let fine = [
        rule("User:odd ", "t"),
        rule("User:kafka/host@REALM", "t"),
        rule("User:ops", "shop/t"),
    ];
    http.expect(200, "POST /acls", &json!({ "acls": fine }));
    assert!(!command("list").out.contains("NEVER"));

    of_operator.principal = "User:till ".to_owned();
    client
        .create_acls(&[of_operator, acl("deny till read topic t localhost")])
        .unwrap();
    let listed = http.get("/acls");
    let items = listed["items"].as_array().unwrap().iter();
    let marked: Vec<_> = items
        .filter(|it| it["never_matches"].is_string())
        .map(|it| &it["principal"])
        .collect();
    assert_eq!(marked, ["User:till ", "User:till"], "{listed}");
    assert_eq!(command("list").out.matches("would match").count(), 2);
    assert_eq!(
        command("list --format json")
            .out
            .matches("never_matches")
            .count(),
        2
    );
    let by_host = command("delete --host localhost --yes").errors;
    assert!(by_host.contains("deleted 1 ACL"), "{by_host}");
    assert!(
        command("delete --user `till ` --yes")
            .errors
            .contains("deleted 1 ACL")
    );
}

#[test]
fn an_operator_lists_and_deletes_within_one_tenant() {
    let bed = Bed::start(PROGRAM, "");
    let admin = bed.admin();
    let boss = bed.tenant();
    boss.good("acl create --user till --user * --operation read --topic orders");
    admin.good("acl create --user till --operation read --topic orders");
    let http = admin.http();
    let of_shop = || column(&http.get("/acls?tenant=shop"), "principal");
    eventually("the operator sees all ACLs of the tenant", || {
        of_shop() == json!(["User:shop/*", "User:shop/till"])
    });
    for user in ["till", "shop/till"] {
        let listed = admin.good(&format!("acl list --tenant shop --user {user}"));
        assert_eq!(listed.out.matches("User:").count(), 1, "{}", listed.out);
        assert!(listed.out.contains("User:shop/till"), "{}", listed.out);
    }
    assert!(
        boss.good("acl list --tenant shop")
            .out
            .contains("User:till")
    );
    http.bare(404, "GET /acls?tenant=shpo");
    http.bare(400, "DELETE /acls?tenant=shop");
    boss.http().bare(403, "GET /acls?tenant=default");
    admin.good("acl create --user ann --operation describe --cluster");
    bed.add_user("ann")
        .http()
        .bare(403, "GET /acls?tenant=shop");

    admin.good("acl delete --tenant shop --topic orders --yes");
    eventually("the tenant has none", || of_shop() == json!([]));
    assert_eq!(http.get("/acls?resource_name=orders")["total"], 1);
}

#[test]
fn no_rule_is_for_a_missing_tenant_or_denies_a_super_user() {
    let site = Site::with_certificates(PROGRAM);
    let _ = logins::issuer_for(&site, "ann");
    for (node, more) in [(0, ""), (1, TOKENS)] {
        let broker = site.start(
            node,
            &format!("{SECURED} security.super_users=User:root {more}"),
        );
        let mut client = site.admin(&broker, &["team/app"]);
        let http = Http::to("http", &broker).login("admin", PASSWORD);
        http.expect(
            201,
            "POST /tenants",
            &json!({"id": "shop", "admins": ["boss"]}),
        );
        http.expect(201, "POST /tenants", &json!({"id": "gone"}));
        http.bare(200, "DELETE /tenants/gone");
        // A token may name a user of the default tenant like this.
        let of_unknown = if more.is_empty() {
            "there is no tenant shpo"
        } else {
            ""
        };
        for (flags, reason) in [
            ("--user shpo/till", of_unknown),
            ("--user gone/till", "the tenant gone was deleted"),
            ("--user admin --deny", "a super user"),
            ("--user root --deny", "a super user"),
            ("--user shop/boss --deny", "an admin of the tenant"),
            ("--user team/app", ""),
            ("--user root", ""),
            ("--user boss --deny", ""),
            ("--user shop/root --deny", ""),
            ("--user * --deny", ""),
        ] {
            let line = format!("create --operation read --topic t {flags}");
            let ran = run_acl(&site, &broker, &line);
            assert_eq!(ran.code == Some(0), reason.is_empty(), "{flags}: {ran:?}");
            assert!(ran.errors.contains(reason), "{flags}: {ran:?}");
        }
        assert!(!run_acl(&site, &broker, "list").out.contains("NEVER"));
        let stored = ["deny root read topic t", "allow gone/till read topic t"];
        client.create_acls(&stored.map(acl)).unwrap();
        let listed = run_acl(&site, &broker, "list").out;
        assert_eq!(listed.matches("would match").count(), 2, "{listed}");
    }
}

#[test]
fn a_tenants_admin_with_a_token_does_not_repeat_the_tenants_id() {
    let site = Site::with_certificates(PROGRAM);
    fs::write(
        site.path("token"),
        logins::issuer_for(&site, "shop/boss")(600),
    )
    .unwrap();
    let broker = site.start(
        0,
        &format!("{SECURED} {TOKENS} listeners.core.sasl=OAUTHBEARER"),
    );
    let http = Http::to("http", &broker).login("admin", PASSWORD);
    http.expect(
        201,
        "POST /tenants",
        &json!({"id": "shop", "admins": ["boss"]}),
    );
    site.good(&format!(
        "profile create boss --bootstrap {} --token-file token --ca-file ca.pem",
        broker.core
    ));
    for (flags, reason) in [
        (
            "--user shop/till --operation read --topic t",
            "name the user \"till\"",
        ),
        (
            "--user till --operation cluster-action --cluster",
            "no user of a tenant",
        ),
        ("--user team/till --operation read --topic t", ""),
    ] {
        let ran = site.run(&format!("acl create {flags} --profile boss"));
        assert_eq!(ran.code == Some(0), reason.is_empty(), "{flags}: {ran:?}");
        assert!(ran.errors.contains(reason), "{flags}: {ran:?}");
    }
}
