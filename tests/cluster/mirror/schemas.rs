//! Copied records name the schemas of another registry.

use super::*;

const ABOVE_ACLS: &str = "security.authorize=true security.super_users=User:ANONYMOUS";
const UNDER_ACLS: &str = "security.authorize=true security.super_users=User:admin";

impl Side {
    fn restart(&mut self, settings: &'static str) {
        self.kill();
        self.settings = settings;
        self.start();
    }

    /// Registers a record with one field, and returns its id.
    fn register(&self, subject: &str, field: &str) -> i64 {
        let fields = json!([{"name": field, "type": "int", "default": 0}]);
        let schema = json!({"type": "record", "name": "R", "fields": fields});
        let request = format!("POST /registry/subjects/{subject}/versions");
        let body = json!({"schema": schema.to_string()});
        let (_, answer) = exchange(self.broker().admin, &request, "", &body).unwrap();
        answer["id"].as_i64().unwrap_or_else(|| panic!("{answer}"))
    }

    fn registry(&self) -> String {
        format!("--registry=http://{}/registry", self.broker().admin)
    }

    fn encode(&self, row: &str) {
        self.write(&format!("t --encode {}", self.registry()), row);
    }

    fn decoded(&self) -> String {
        let line = format!("topic consume t --decode {}", self.registry());
        self.run(&line, "").out
    }

    fn create_query(&self, sql: &str) -> CommandOutput {
        good(
            self.broker().core,
            &["query", "create", "q", "--sql", sql],
            b"",
        )
    }
}

/// A cluster whose topic `t` has a record of schema 1.
fn typed_source(settings: &'static str) -> Side {
    let source = Side::with(settings);
    source.good("topic create t -p 1");
    assert_eq!(source.register("t-value", "a"), 1);
    source.encode(r#"{"a":1}"#);
    source
}

/// The mirror has a record of schema 2, and may not copy that schema.
fn with_schemas_behind() -> (Side, Side) {
    let mut source = typed_source(ABOVE_ACLS);
    let mut mirror = Side::new();
    source.good("acl create --user=ANONYMOUS --operation=all --topic=* --group=* --cluster");
    // The command refuses a denial for a super user, which this one is until the restart.
    let denial = crate::security::acl("deny ANONYMOUS read topic _schemas");
    source.client().create_acls(&[denial]).unwrap();
    mirror.link("dr", &source, "");
    mirror.await_records("_schemas", &source);
    mirror.kill();
    assert_eq!(source.register("t-value", "b"), 2);
    assert_eq!(source.register(":.late:s", "a"), 1);
    source.encode(r#"{"b":2}"#);
    source.restart(UNDER_ACLS);
    mirror.start();
    mirror.await_records("t", &source);
    (source, mirror)
}

#[test]
fn after_a_failover_no_id_of_the_source_is_given_again() {
    let (mut source, mut mirror) = with_schemas_behind();
    mirror.await_source_end("_schemas", source.end("_schemas").unwrap());
    let notes = mirror.json("mirror failover dr")["notes"].to_string();
    let first = mirror.register("other", "wrong");
    assert!(first > 100_000, "{first}");
    assert!(!mirror.decoded().contains("wrong"));
    assert!(notes.contains("_schemas lacks"), "{notes}");

    mirror.restart("");
    assert_eq!(mirror.register("other", "next"), first + 1);
    assert!(mirror.register(":.late:s", "wrong") > 100_000);

    source.restart(ABOVE_ACLS);
    let export = source.good(&format!("schema export --prefix=t {}", source.registry()));
    let imported = mirror.run(&format!("schema import {}", mirror.registry()), &export.out);
    assert_eq!(mirror.decoded(), source.decoded(), "{imported:?}");
}

#[test]
fn the_ids_that_a_failback_removes_are_not_given_again() {
    let (mut old, new) = with_schemas_behind();
    new.good("mirror failover dr");
    old.restart(ABOVE_ACLS);
    old.good(&old.failback(&new));
    old.good("mirror promote back");
    assert!(old.register("other", "wrong") > 100_000);
}

#[test]
fn a_dry_run_names_the_error_of_the_link() {
    let (_source, mirror) = with_schemas_behind();
    for verb in ["promote", "failover"] {
        eventually("a note has the error", || {
            let notes = mirror.json(&format!("mirror {verb} dr --dry-run"))["notes"].to_string();
            notes.contains("TOPIC_AUTHORIZATION_FAILED")
        });
    }
}

/// A query that lacks a schema pauses between its tries.
fn after_retries(what: &str, mut holds: impl FnMut() -> bool) {
    crate::process::within(streambus_harness::bed::RECOVERY_TIME_MAX, || {
        holds().then_some(()).ok_or_else(|| what.to_owned())
    });
}

#[test]
fn a_query_waits_for_a_schema_that_may_come_and_for_no_other() {
    let (mut source, mirror) = with_schemas_behind();
    mirror.create_query("INSERT INTO out SELECT * FROM t");
    let has_rows = |rows: &str| mirror.good("topic consume out").out.replace('\n', "") == rows;
    after_retries("the query says what it waits for", || {
        let query = mirror.json("query describe q");
        assert_eq!(query["rejected"], 0);
        query.to_string().contains("needs schema 2")
    });
    eventually("the earlier row is out", || has_rows(r#"{"a":1}"#));
    let once = run(mirror.broker().core, &["sql", "SELECT * FROM t"], b"");
    assert!(
        once.code == Some(1) && once.errors.contains("needs schema 2"),
        "{once:?}"
    );

    source.restart(ABOVE_ACLS);
    source.write("t", "\0\0\0\0\x63\x02");
    source.encode(r#"{"b":3}"#);
    after_retries("only the record of no schema is rejected", || {
        has_rows(r#"{"a":1}{"b":2}{"b":3}"#) && mirror.json("query describe q")["rejected"] == 1
    });
}

#[test]
fn a_failover_ends_the_wait_of_a_query() {
    let (_source, mirror) = with_schemas_behind();
    mirror.create_query("INSERT INTO out SELECT * FROM t");
    let query = || mirror.json("query describe q");
    after_retries("it waits", || query()["state"] == "failing");
    mirror.good("mirror failover dr");
    mirror.encode(r#"{"a":3}"#);
    after_retries("it goes on", || query()["written"] == 2);
    assert_eq!(query()["rejected"], 1);
}

#[test]
fn a_new_query_names_its_topics_that_are_read_only() {
    let source = typed_source("");
    let mirror = Side::new();
    let sql = "INSERT INTO out SELECT * FROM t";
    assert!(!source.create_query(sql).errors.contains("read-only"));
    mirror.link("dr", &source, "");
    let create = ["query", "create", "q", "--append", "--sql", sql];
    let said = good(mirror.broker().core, &create, b"").errors;
    for topic in ["out", "_query.q.rejected"] {
        assert!(said.contains(&format!("{topic} is read-only")), "{said}");
    }
}

impl Side {
    /// Imports an export into the context `.east`.
    fn import_east(&self, export: &CommandOutput) {
        let import = format!("schema import {}/contexts/.east", self.registry());
        let imported = self.run(&import, &export.out);
        assert_eq!(imported.code, Some(0), "{imported:?}");
    }

    fn export(&self) -> CommandOutput {
        self.good(&format!("schema export {}", self.registry()))
    }
}

#[test]
fn a_link_is_refused_until_a_context_has_the_schemas_of_the_source() {
    let source = typed_source("");
    let mirror = Side::new();
    mirror.register("own", "wrong");
    let create = format!("mirror create dr --source 127.0.0.1:{}", source.port);
    for flags in [" --dry-run", " --no-schemas", ""] {
        mirror.refuses(&format!("{create}{flags}"), "streambus schema import");
    }
    assert_eq!(mirror.json("mirror list"), json!([]));
    mirror.good(&format!("{create} --schema-context . --dry-run"));

    mirror.import_east(&source.export());
    mirror.link("dr", &source, "--schema-context .east");
    mirror.await_note("schemas   do not follow");
    for line in ["mirror describe dr", "mirror failover dr --dry-run"] {
        let left = mirror.json(line)["not_carried"].to_string();
        assert!(left.contains("schemas"), "{left}");
    }
    // A promotion compares the settings once more.
    mirror.good("mirror promote dr");
    assert_eq!(mirror.decoded(), source.decoded());
}

#[test]
fn a_mirror_stops_before_the_first_record_whose_id_means_something_else() {
    let source = typed_source("");
    let mirror = Side::new();
    assert_eq!(mirror.register("same", "a"), 1);
    assert_eq!(mirror.register("own", "wrong"), 2);
    source.good("topic create plain -p 1");
    mirror.link("dr", &source, "");
    mirror.await_records("t", &source);

    assert_eq!(source.register("t-value", "b"), 2);
    source.encode(r#"{"b":2}"#);
    source.write("plain", "goes on");
    mirror.await_note("schema 2 is another one here");
    mirror.await_records("plain", &source);
    assert_eq!(mirror.end("t"), Some(1));

    mirror.import_east(&source.export());
    mirror.good("topic alter t --set schema.context=.east");
    mirror.good("mirror resume dr");
    mirror.await_records("t", &source);
    assert_eq!(mirror.decoded(), source.decoded());
}

#[test]
fn a_link_that_may_not_read_the_schemas_copies_no_id_that_this_cluster_has() {
    let mut source = typed_source(ABOVE_ACLS);
    let mirror = Side::new();
    source.good("acl create --user=ANONYMOUS --operation=all --topic=t");
    source.restart(UNDER_ACLS);
    mirror.register("own", "wrong");
    mirror.link("dr", &source, "");
    mirror.await_note("may not read _schemas");
    assert_eq!(mirror.end("t"), Some(0));
}

#[test]
fn a_second_source_gets_no_id_that_the_first_may_still_give() {
    let first = typed_source("");
    let second = Side::new();
    let mirror = Side::new();
    mirror.link("first", &first, "");
    mirror.await_records("_schemas", &first);
    second.good("topic create u -p 1");
    second.register("same", "a");
    assert_eq!(second.register("u-value", "b"), 2);
    let create = format!("mirror create second --source 127.0.0.1:{}", second.port);
    mirror.refuses(&create, "schema 2 may become another one");
}

/// A whole backup, and one of the topics `t` and `plain`.
fn backups(old: &Side) -> [String; 2] {
    old.good("topic create plain -p 1");
    old.write("plain", "text");
    let [whole, part] = ["whole", "part"].map(|name| old.path(name).display().to_string());
    old.good(&format!("backup create --to {whole}"));
    old.good(&format!("backup create --to {part} --topics t|plain"));
    [whole, part]
}

#[test]
fn a_restored_topic_brings_its_schemas() {
    let old = typed_source("");
    let [whole, part] = backups(&old);
    for flags in [format!("{whole} --topic t"), part.clone()] {
        let new = Side::new();
        new.good(&format!(
            "backup restore --from {whole} --topic plain --as first"
        ));
        assert_eq!(new.end("_schemas"), None);
        new.good(&format!(
            "backup restore --from {flags} --set retention.ms=1234567"
        ));
        assert_eq!(new.decoded(), old.decoded(), "{flags}");
        assert!(!new.good("topic describe _schemas").out.contains("1234567"));
    }
    old.good("topic delete t plain --yes");
    let restored = old.json(&format!("backup restore --from {part}"));
    assert_eq!(restored["topics"].as_array().unwrap().len(), 2);
}

#[test]
fn a_restore_is_refused_until_a_context_has_the_schemas_of_the_backup() {
    let old = typed_source("");
    let new = Side::new();
    let [whole, part] = backups(&old);
    new.register("own", "wrong");
    for flags in [
        format!("{whole} --topic t"),
        format!("{whole} --skip-existing"),
        part.clone(),
    ] {
        new.refuses(&format!("backup restore --from {flags}"), "wrong values");
    }
    assert_eq!((new.end("t"), new.end("plain")), (None, None));
    new.good(&format!("backup restore --from {part} --topic plain"));
    new.good(&format!(
        "backup restore --from {part} --topic t --as raw --no-schemas"
    ));

    let restore = format!("backup restore --from {part} --topic t --set schema.context=.east");
    let said = new.run(&restore, "").errors;
    assert!(said.contains("which this cluster lacks"), "{said}");
    let export = &said[said.find("backup schemas").unwrap()..said.find(" |").unwrap()];
    new.import_east(&new.site.good(export));
    new.good(&restore);
    assert_eq!(new.decoded(), old.decoded());
}

#[test]
fn a_backup_without_schemas_says_so_and_meets_no_other_registry() {
    let mut old = typed_source(ABOVE_ACLS);
    let new = Side::new();
    old.good("acl create --user=ANONYMOUS --operation=all --topic=t");
    old.good("acl create --user=ANONYMOUS --operation=describe --topic=_schemas");
    old.restart(UNDER_ACLS);
    let part = old.path("part").display().to_string();
    let create = format!("backup create --to {part} --topics t");
    old.refuses(&create, "--allow-partial");
    let created = old.good(&format!("{create} --allow-partial"));
    assert!(created.errors.contains("_schemas are not in the backup"));
    new.register("own", "wrong");
    new.refuses(&format!("backup restore --from {part}"), "has no schemas");
}

#[test]
fn after_a_restore_no_id_that_is_newer_than_the_backup_is_given_again() {
    let old = typed_source("");
    let new = Side::new();
    let place = old.path("backups").display().to_string();
    old.good(&format!("backup create --to {place}"));
    new.good(&format!("backup restore --from {place}"));
    assert_eq!(new.register("t-value", "a"), 1);
    assert!(new.register("t-value", "b") > 100_000);
}

#[test]
fn a_link_names_schemas_that_it_may_not_see_and_their_ids_stay_free() {
    let mut source = typed_source(ABOVE_ACLS);
    let mirror = Side::new();
    source.good("acl create --user=ANONYMOUS --operation=all --topic=t");
    source.restart(UNDER_ACLS);
    let plan = format!(
        "mirror create dr --source 127.0.0.1:{} --dry-run",
        source.port
    );
    assert!(mirror.good(&plan).errors.contains("may not see _schemas"));
    mirror.link("dr", &source, "");
    mirror.await_note("may not see _schemas");
    let first = mirror.register("own", "wrong");
    assert!(first > 100_000, "{first}");
    assert_eq!(mirror.register("own", "next"), first + 1);
}

#[test]
fn a_failover_skips_ids_also_in_a_context_of_imported_schemas() {
    let source = typed_source("");
    let mirror = Side::new();
    mirror.link("dr", &source, "--no-schemas");
    let line = json!({"subject": ":.east:s", "version": 1, "id": 5_000_000, "schema": "\"int\""});
    mirror.run(
        &format!("schema import {}", mirror.registry()),
        &line.to_string(),
    );
    mirror.good("mirror failover dr");
    assert!(mirror.register(":.east:t-value", "wrong") > 5_100_000);
}

#[test]
fn a_second_link_has_no_note_on_the_schemas_of_the_first() {
    let source = typed_source("");
    let mirror = Side::new();
    source.good("topic create u -p 1");
    mirror.link("first", &source, "--topics t");
    mirror.link("dr", &source, "--topics u");
    assert_eq!(mirror.json("mirror describe dr")["notes"], json!([]));
}

#[test]
fn a_running_query_follows_a_new_context() {
    let side = typed_source("");
    side.register(":.east:t-value", "b");
    side.create_query("INSERT INTO out SELECT * FROM t");
    let has = |row: &str| side.good("topic consume out").out.contains(row);
    eventually("the query knows schema 1", || has(r#"{"a":1}"#));
    side.good("topic alter t --set schema.context=.east");
    eventually("it takes that of the context", || {
        side.encode(r#"{"b":2}"#);
        has(r#"{"b":2}"#)
    });
}

#[test]
fn each_side_of_a_join_has_its_own_context_whatever_the_rights() {
    let mut side = typed_source(ABOVE_ACLS);
    side.register(":.east:s", "b");
    side.good("topic create u -p 1 -c schema.context=.east");
    side.write(&format!("u --subject s {}", side.registry()), r#"{"b":1}"#);
    side.good("acl create --user=ANONYMOUS --operation=read --topic=* --subject=*");
    for settings in [ABOVE_ACLS, UNDER_ACLS] {
        side.restart(settings);
        let sql =
            "SELECT t.a, u.b FROM u ASOF JOIN t ON t.a = u.b AND u._timestamp >= t._timestamp";
        let ran = good(side.broker().core, &["sql", "--format=json", sql], b"");
        assert_eq!(ran.out, "{\"a\":1,\"b\":1}\n", "{ran:?}");
    }
}
