//! Tables of requests and their answers, on a log in memory.

use std::collections::{BTreeMap, HashMap};

use serde_json::{Value, json};

use super::*;
use crate::request::Action;
use crate::route;

#[derive(Default)]
struct Bench {
    state: State,
    log: Vec<StoredRecord>,
}

/// An Avro record with fields such as `a:int`, `b:int=0` or `p:Part`, after its name.
fn avro(words: &str) -> String {
    let (name, fields) = words.split_once(' ').unwrap_or((words, ""));
    let field = |word: &str| {
        let (name, kind) = word.split_once(':').unwrap();
        match kind.split_once('=') {
            Some((kind, default)) => {
                json!({"name": name, "type": kind, "default": default.parse::<Value>().unwrap()})
            }
            None => json!({"name": name, "type": kind}),
        }
    };
    let fields: Vec<Value> = fields.split_whitespace().map(field).collect();
    json!({"type": "record", "name": name, "fields": fields}).to_string()
}

/// Whether a value has what `wanted` has. Objects may have further members.
fn has(value: &Value, wanted: &Value) -> bool {
    match (value, wanted) {
        (Value::Object(_), Value::Object(members)) => {
            members.iter().all(|(name, one)| has(&value[name], one))
        }
        (Value::Array(all), Value::Array(wanted)) => {
            all.len() == wanted.len()
                && all.iter().zip(wanted).all(|(one, wanted)| has(one, wanted))
        }
        _ => value == wanted,
    }
}

impl Bench {
    fn replayed(log: impl IntoIterator<Item = StoredRecord>) -> Bench {
        let mut bench = Bench::default();
        log.into_iter().for_each(|record| bench.append(record));
        bench
    }

    fn append(&mut self, record: StoredRecord) {
        self.state.apply(&record).unwrap();
        self.log.push(record);
    }

    /// A registry that starts on what compaction leaves, after the tombstones have expired.
    fn compacted(&self) -> Bench {
        let last: HashMap<&[u8], usize> = self
            .log
            .iter()
            .enumerate()
            .map(|(at, it)| (&*it.key, at))
            .collect();
        let kept = self
            .log
            .iter()
            .enumerate()
            .filter(|(at, it)| last[&*it.key] == *at && it.value.is_some());
        Bench::replayed(kept.map(|(_, record)| record.clone()))
    }

    /// Sends `METHOD PATH BODY`. A body of `<R a:int>` is that Avro record, and JSON may follow.
    fn ask(&mut self, line: &str) -> Result<Value> {
        let mut words = line.splitn(3, ' ');
        let method = words.next().unwrap();
        let target = words.next().unwrap();
        let body = words.next().unwrap_or("");
        let body = match body.strip_prefix('<').and_then(|rest| rest.split_once('>')) {
            Some((schema, more)) => {
                let mut body: Value = if more.is_empty() {
                    json!({})
                } else {
                    more.parse().unwrap()
                };
                body["schema"] = avro(schema).into();
                body.to_string()
            }
            None => body.to_owned(),
        };
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let mut request = route::read(method, path, query, body.as_bytes())?;
        let is_change = matches!(request.action, Action::Change(_));
        assert_eq!(route::is_change(method, path), is_change, "{line}");
        follow_alias(&self.state, &mut request);
        let text = if let Action::Change(change) = &request.action {
            let plan = decide(&self.state, change, &request.subject, &request.options)?;
            plan.records
                .into_iter()
                .for_each(|record| self.append(record));
            plan.answer
        } else {
            answer(&self.state, &request, &Visible(None))?
        };
        Ok(text.parse().unwrap_or(Value::String(text)))
    }

    /// Each line is a request, and after `=>` what its answer has, or `!` and an error code.
    fn run(&mut self, table: &str) {
        for line in table.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let (request, wanted) = line.split_once(" => ").unwrap_or((line, ""));
            let written = self.log.len();
            match (self.ask(request), wanted.strip_prefix('!')) {
                (Ok(_), None) if wanted.is_empty() => {}
                (Ok(value), None) => {
                    assert!(has(&value, &wanted.parse().unwrap()), "{line}: {value}");
                }
                (Err(error), Some(code)) => {
                    assert_eq!(
                        (&*error.code.number().to_string(), self.log.len()),
                        (code, written),
                        "{line}: {error:?}"
                    );
                }
                (other, _) => panic!("{line}: {other:?}"),
            }
        }
    }
}

#[test]
fn a_schema_gets_one_id_and_a_version_in_each_subject() {
    let mut bench = Bench::default();
    bench.run(
        r#"
        POST /subjects/a/versions <R x:int> => {"id":1,"version":1}
        POST /subjects/a/versions <R x:long> => {"id":2,"version":2}
        POST /subjects/b%2Fc/versions <R x:long> => {"id":2,"version":1,"subject":"b/c"}
        POST /subjects/a/versions <R x:int> => {"id":1,"version":1}
        POST /subjects/a/versions <R x:string> => !40901
        POST /subjects/a/versions <R x:Absent> => !42201
        POST /subjects/a/versions <R x:double> {"version":7} => !42201
        POST /subjects/a/versions {} => !42201
        POST /subjects/a/versions {"schema": => !400
        POST /subjects/%0A/versions <R> => !42208
        POST /subjects/a <R x:long> => {"id":2,"version":2}
        POST /subjects/a <R> => !40403
        POST /subjects/z <R> => !40401
        GET /subjects => ["a","b/c"]
        GET /subjects?offset=1&limit=1 => ["b/c"]
        GET /subjects?limit=many => !400
        GET /subjects/a/versions/-1 => {"id":2}
        GET /subjects/a/versions/3 => !40402
        GET /subjects/a/versions/0 => !42202
        GET /subjects//versions => !404
        PUT /subjects => !405
        GET /schemas?latestOnly=true => [{"subject":"a","version":2},{"subject":"b/c"}]
        GET /schemas/ids/1?fetchMaxId=true => {"schemaType":"AVRO","maxId":2}
        GET /schemas/ids/2/schema => {"name":"R"}
        GET /schemas/ids/2/versions => [{"subject":"a","version":2},{"subject":"b/c","version":1}]
        GET /schemas/ids/3 => !40403
        "#,
    );
    assert_eq!(bench.log.len(), 3, "a known schema is not written again");
    let guid = bench.ask("GET /schemas/ids/2").unwrap()["guid"].take();
    let guid = guid.as_str().unwrap();
    bench.run(&format!(
        r#"GET /schemas/guids/{guid}/ids => [{{"context":".","id":2}}]"#
    ));
}

#[test]
fn levels_are_inherited_and_decide_which_versions_count() {
    Bench::default().run(
        r#"
        POST /subjects/a/versions <R x:int=0>
        POST /subjects/a/versions <R>
        POST /compatibility/subjects/a/versions <R x:boolean=true> => {"is_compatible":true}
        POST /compatibility/subjects/a/versions/1 <R x:boolean=true> => {"is_compatible":false}
        POST /compatibility/subjects/z/versions/latest <R> => {"is_compatible":true}
        POST /compatibility/subjects/z/versions/1 <R> => !40402
        PUT /config {"compatibility":"full_transitive"} => {"compatibility":"FULL_TRANSITIVE"}
        POST /subjects/a/versions <R x:boolean=true> => !40901
        GET /config/a => !40408
        GET /config/a?defaultToGlobal=true => {"compatibilityLevel":"FULL_TRANSITIVE"}
        PUT /config/a {"compatibility":"UP"} => !42203
        PUT /config/a {"compatibility":"NONE"}
        PUT /config/a {"normalize":true,"compatibility":null}
        GET /config/a => {"compatibilityLevel":"NONE","normalize":true}
        POST /subjects/a/versions {"schemaType":"JSON","schema":"{}"} => {"version":3}
        DELETE /config/a => {"compatibilityLevel":"NONE"}
        DELETE /config
        GET /config/a?defaultToGlobal=true => {"compatibilityLevel":"BACKWARD"}
        PUT /config/nick {"alias":"a"}
        GET /subjects/nick/versions => [1,2,3]
        PUT /config/g {"compatibilityGroup":"major"}
        POST /subjects/g/versions <R x:string> {"metadata":{"properties":{"major":"1"}}}
        POST /subjects/g/versions <R x:int> => !40901
        POST /subjects/g/versions <R x:int> {"metadata":{"properties":{"major":"2"}}} => {"version":2}
        GET /subjects/g/metadata?key=major&value=1 => {"version":1}
        "#,
    );
}

#[test]
fn metadata_and_rules_are_kept_inherited_and_merged() {
    Bench::default().run(
        r#"
        POST /subjects/a/versions <R> {"ruleSet":{"domainRules":[{"name":"r","expr":"1"}]}} => {"id":1}
        POST /subjects/a/versions <R x:int=0> => {"ruleSet":{"domainRules":[{"name":"r"}]}}
        PUT /config/a {"defaultMetadata":{"properties":{"a":"0","b":"0"}},"overrideRuleSet":{"domainRules":[{"name":"r","expr":"2"}]}}
        POST /subjects/a/versions {"metadata":{"properties":{"a":"1"}}} => {"version":3}
        GET /schemas/ids/3 => {"metadata":{"properties":{"a":"1","b":"0"}},"ruleSet":{"domainRules":[{"expr":"2"}]}}
        POST /subjects/a/versions <R> => {"id":1}
        POST /subjects/a <R x:int=0> => {"version":3}
        POST /subjects/a/versions <R> {"metadata":{"properties":{"a":1}}} => !42201
        POST /subjects/a/versions <R> {"ruleSet":{"domainRules":[1]}} => !42210
        "#,
    );
}

#[test]
fn a_delete_hides_first_and_removes_second() {
    Bench::default().run(
        r#"
        POST /subjects/part/versions <Part>
        POST /subjects/a/versions <R p:Part> {"references":[{"name":"Part","subject":"part","version":-1}]} => {"id":2,"references":[{"version":1}]}
        POST /subjects/b/versions <R p:Part> {"references":[{"name":"Part","subject":"part","version":2}]} => !42201
        GET /subjects/part/versions/1/referencedby => [2]
        PUT /config/a {"compatibility":"NONE"}
        DELETE /subjects/part => !42206
        DELETE /subjects/a?permanent=true => !40405
        DELETE /subjects/a/versions/1?permanent=true => !40407
        DELETE /subjects/a/versions/latest => 1
        DELETE /subjects/a/versions/1 => !40406
        DELETE /subjects/a => !40404
        GET /subjects => ["part"]
        GET /subjects?deletedOnly=true => ["a"]
        GET /subjects/a/versions => !40401
        GET /subjects/a/versions/1?deleted=true => {"id":2,"deleted":true}
        GET /schemas/ids/2 => {"schemaType":"AVRO"}
        DELETE /subjects/part => [1]
        DELETE /subjects/part?permanent=true => !42206
        POST /schemas/ids/2/validate {"message":{"p":{}}} => {"is_valid":true}
        POST /subjects/part/versions <Part> => {"id":1,"version":2}
        GET /config/a => {"compatibilityLevel":"NONE"}
        DELETE /subjects/a?permanent=true => [1]
        GET /config/a => !40408
        GET /schemas/ids/2 => !40403
        POST /subjects/a/versions <R> => {"id":3,"version":1}
        "#,
    );
}

#[test]
fn modes_forbid_changes_or_let_the_client_choose_ids() {
    Bench::default().run(
        r#"
        POST /subjects/a/versions <R>
        GET /mode/a => !40409
        PUT /mode/a {"mode":"LOUD"} => !42204
        PUT /mode {"mode":"READONLY"}
        POST /subjects/a/versions <R> => {"id":1}
        POST /subjects/a/versions <R x:int=0> => !42205
        DELETE /subjects/a => !42205
        PUT /config/a {"compatibility":"NONE"} => !42205
        PUT /mode/a {"mode":"READWRITE"}
        POST /subjects/a/versions <S> {"id":9} => !42205
        PUT /mode {"mode":"READONLY_OVERRIDE"}
        DELETE /subjects/a => !42205
        DELETE /mode
        PUT /mode {"mode":"IMPORT"} => !42205
        PUT /mode/a?force=true {"mode":"IMPORT"}
        POST /subjects/a/versions <S> => !42205
        POST /subjects/a/versions <S> {"id":1,"version":5} => !42205
        POST /subjects/a/versions <S> {"id":9,"version":1} => !42205
        POST /subjects/a/versions <S> {"id":9,"version":5} => {"id":9,"version":5}
        POST /subjects/a/versions <S> {"id":9,"version":5} => {"id":9,"version":5}
        POST /subjects/b/versions <T> => {"id":10}
        POST /subjects/a/versions <U> {"id":2147483647} => {"version":6}
        POST /subjects/c/versions <V> => !42205
        "#,
    );
}

#[test]
fn each_context_has_its_own_ids() {
    Bench::default().run(
        r#"
        POST /subjects/a/versions <A> => {"id":1}
        POST /contexts/.x/subjects/part/versions <Part> => {"id":1,"subject":":.x:part"}
        POST /subjects/:.x:b/versions <B p:Part> {"references":[{"name":"Part","subject":"part","version":1}]} => {"id":2}
        GET /contexts => [".",".x"]
        GET /subjects => [":.x:b",":.x:part","a"]
        GET /subjects?subjectPrefix= => ["a"]
        GET /contexts/x/subjects => [":.x:b",":.x:part"]
        GET /schemas/ids/1/schema => {"name":"A"}
        GET /schemas/ids/1/schema?subject=part => {"name":"Part"}
        GET /schemas/ids/1/schema?subject=other => {"name":"A"}
        GET /contexts/.x/schemas/ids/1/schema => {"name":"Part"}
        GET /schemas/ids/2 => !40403
        PUT /contexts/.x/config {"compatibility":"NONE"}
        POST /subjects/:.x:b/versions <C> => {"id":3}
        POST /subjects/a/versions <C> => !40901
        POST /subjects/:.y:a/versions <A> => {"id":1}
        DELETE /contexts/.y => !42211
        DELETE /subjects/:.y:a
        DELETE /subjects/:.y:a?permanent=true
        DELETE /contexts/.y
        GET /contexts => [".",".x"]
        POST /subjects/:.y:a/versions <B> => {"id":2}
        "#,
    );
}

#[test]
fn a_message_is_validated_as_json_or_as_bytes() {
    Bench::default().run(
        r#"
        POST /subjects/a/versions <R x:int>
        POST /subjects/a/versions/latest/validate {"message":{"x":1}} => {"is_valid":true,"messages":[]}
        POST /subjects/a/versions/1/validate {"json":"{\"x\":\"1\"}"} => {"is_valid":false}
        POST /schemas/ids/1/validate {"base64":"AAAAAAEC"} => {"is_valid":true}
        POST /schemas/ids/1/validate {"base64":"AAAAAAIC"} => {"is_valid":false}
        POST /schemas/ids/1/validate {"base64":"AAAAAAE="} => {"is_valid":false}
        POST /schemas/ids/1/validate {"base64":"Ag==","framed":false} => {"is_valid":true}
        POST /schemas/ids/1/validate {"base64":"?"} => !400
        POST /schemas/ids/1/validate {} => !400
        "#,
    );
}

#[test]
fn a_chosen_id_needs_a_right_on_its_whole_context() {
    use streambus_proto::acl::AclOperation::{AlterConfigs, Write};
    for (subject, id, scope) in [
        ("a", 7, Some("")),
        (":.x:a", 7, Some(":.x:")),
        ("a", -1, None),
    ] {
        let path = format!("/subjects/{subject}/versions");
        let body = json!({"schema": "1", "id": id});
        let mut request = route::read("POST", &path, "", body.to_string().as_bytes()).unwrap();
        let needs = crate::rights::Needs::of(&State::default(), &mut request).unwrap();
        let mut wanted = vec![(Write, vec![subject.to_owned()])];
        wanted.extend(scope.map(|scope| (AlterConfigs, vec![scope.to_owned()])));
        assert_eq!(needs.required, wanted);
    }
}

#[test]
fn records_are_validated_against_live_subjects_and_their_aliases() {
    let mut bench = Bench::default();
    bench.run(
        r#"
        POST /subjects/a/versions <R>
        POST /subjects/gone/versions <R>
        DELETE /subjects/gone
        PUT /config/nick {"alias":"a"}
        PUT /config/:.x:far {"alias":":.:a"}
        "#,
    );
    let subjects = |state: &State| {
        let id = streambus_schemas::SchemaId::Number(1);
        crate::catalog::registered(state, ".", id).unwrap().subjects
    };
    assert_eq!(subjects(&bench.state), ["a", "nick"]);
    let deletions = bench.state.deletions();
    bench.run("DELETE /config/nick");
    assert_eq!(subjects(&bench.state), ["a"]);
    assert!(bench.state.deletions() > deletions);
}

#[test]
fn a_descriptor_is_answered_as_it_was_sent_and_stored_as_text() {
    // The file has one empty message, M.
    Bench::default().run(
        r#"
        POST /subjects/a/versions {"schemaType":"PROTOBUF","schema":"IgMKAU1iBnByb3RvMw=="} => {"id":1,"schema":"IgMKAU1iBnByb3RvMw=="}
        POST /subjects/a/versions {"schemaType":"PROTOBUF","schema":"syntax='proto3';message M{}"} => {"id":1}
        "#,
    );
}

fn record(key: &str, value: &str) -> StoredRecord {
    StoredRecord {
        key: key.into(),
        value: Some(value.into()),
    }
}

#[test]
fn records_keep_their_bytes() {
    // Proves the stored format. These bytes never change.
    let mut bench = Bench::default();
    bench.run(
        r#"
        POST /subjects/:.x:a/versions {"schema":"\"int\""}
        PUT /config {"compatibility":"FULL"}
        PUT /mode/b {"mode":"READONLY"}
        DELETE /subjects/:.x:a
        DELETE /subjects/:.x:a?permanent=true
        "#,
    );
    let shown = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let line = |it: &StoredRecord| {
        format!(
            "{} {}\n",
            shown(&it.key),
            shown(it.value.as_deref().unwrap_or(b"-"))
        )
    };
    let wanted = r#"{"keytype":"CONTEXT","tenant":"default","context":".x","magic":0} {"context":".x","tenant":"default"}
{"keytype":"SCHEMA","subject":":.x:a","version":1,"magic":1} {"subject":":.x:a","version":1,"id":1,"guid":"ef524ea1-b91e-7317-3d93-8ade36c1db32","schemaType":"AVRO","schema":"\"int\"","deleted":false}
{"keytype":"CONFIG","subject":null,"magic":0} {"compatibilityLevel":"FULL"}
{"keytype":"MODE","subject":"b","magic":0} {"subject":"b","mode":"READONLY"}
{"keytype":"DELETE_SUBJECT","subject":":.x:a","magic":0} {"subject":":.x:a","version":1}
{"magic":0,"keytype":"NOOP"} {"highestIds":{".x":1}}
{"keytype":"SCHEMA","subject":":.x:a","version":1,"magic":1} -
{"keytype":"DELETE_SUBJECT","subject":":.x:a","magic":0} -
"#;
    assert_eq!(bench.log.iter().map(line).collect::<String>(), wanted);
}

#[test]
fn the_topic_of_another_registry_is_served() {
    // Proves it for keys in another order, a schema in another spelling, one that is invalid today,
    // an empty tombstone, unknown types of records, and a version that cannot be read.
    let spaced = json!({"id": 7, "schema": r#"{ "type": "string" }"#}).to_string();
    let lax =
        json!({"id": 8, "schema": avro("R x:int=\"a\""), "deleted": false, "ts": 1}).to_string();
    let mut bench = Bench::replayed([
        record(
            r#"{"subject":"a","version":3,"magic":1,"keytype":"SCHEMA","seq":0}"#,
            &spaced,
        ),
        record(
            r#"{"keytype":"SCHEMA","subject":"b","version":1,"magic":1}"#,
            &lax,
        ),
        record(
            r#"{"keytype":"SCHEMA","subject":"c","version":1,"magic":1}"#,
            &spaced,
        ),
        record(
            r#"{"keytype":"SCHEMA","subject":"c","version":1,"magic":1}"#,
            "",
        ),
        record(
            r#"{"keytype":"DELETE_SUBJECT","subject":"gone","magic":0}"#,
            r#"{"subject":"gone","version":2}"#,
        ),
        record(
            r#"{"keytype":"CONFIG","magic":0}"#,
            r#"{"compatibilityLevel":"FULL","alias":null}"#,
        ),
        record(r#"{"keytype":"NOOP","magic":0}"#, ""),
        record(r#"{"keytype":"ASSOC","magic":0}"#, "{}"),
    ]);
    let foreign = r#"{"id":20,"schemaType":"XML","schema":"<a/>"}"#;
    let foreign = record(
        r#"{"keytype":"SCHEMA","subject":"x","version":4,"magic":1}"#,
        foreign,
    );
    for unreadable in [foreign, record("", "{}"), record("{}", "")] {
        assert!(bench.state.apply(&unreadable).is_err());
    }
    bench.run(
        r#"
        GET /subjects => ["a","b"]
        GET /config => {"compatibilityLevel":"FULL"}
        POST /subjects/a/versions {"schema":"\"string\""} => {"id":7,"version":3}
        POST /subjects/a {"schema":"\"string\""} => {"id":7}
        POST /subjects/b/versions <R x:int="a"> => {"id":8}
        POST /subjects/new/versions <R x:int="a"> => !42201
        POST /subjects/x/versions <R> => {"id":21,"version":5}
        DELETE /subjects/a
        DELETE /subjects/a?permanent=true
        DELETE /config
        "#,
    );
    bench.compacted().run(
        r#"
        GET /schemas/ids/7 => !40403
        GET /config => {"compatibilityLevel":"BACKWARD"}
        "#,
    );
}

#[test]
fn compaction_changes_no_answer_and_frees_no_id() {
    let reads = [
        "GET /schemas?subjectPrefix=:*:&deleted=true",
        "GET /contexts",
        "GET /config/a",
        "GET /mode/b",
    ];
    for seed in 0..60 {
        let mut bench = Bench::default();
        let mut given = BTreeMap::new();
        let mut dice = fastrand::Rng::with_seed(seed);
        for _ in 0..150 {
            let subject = ["a", "b", ":.x:a"][dice.usize(..3)];
            let number = 1 + dice.u64(..4);
            let is_hard = dice.bool();
            let schema = format!("<R f{}:int=0>", dice.u64(..12));
            let line = match dice.u64(..12) {
                0..5 => format!("POST /subjects/{subject}/versions {schema}"),
                5 | 6 => format!("DELETE /subjects/{subject}?permanent={is_hard}"),
                7 | 8 => {
                    format!("DELETE /subjects/{subject}/versions/{number}?permanent={is_hard}")
                }
                9 => format!(r#"PUT /config/{subject} {{"normalize":{is_hard}}}"#),
                _ => {
                    let mut after = bench.compacted();
                    for read in reads {
                        assert_eq!(after.ask(read), bench.ask(read), "seed {seed}: {read}");
                    }
                    bench = after;
                    continue;
                }
            };
            if let Some(id) = bench
                .ask(&line)
                .ok()
                .and_then(|answer| answer["id"].as_i64())
            {
                let first = given
                    .entry((subject::context_of(subject), id))
                    .or_insert(schema.clone());
                assert_eq!(*first, schema, "seed {seed}: id {id} was given twice");
            }
        }
        assert!(given.len() > 12, "seed {seed}");
    }
}

#[test]
fn any_bytes_of_a_record_or_a_request_leave_a_state_that_answers() {
    let requests = [
        "POST /contexts/.x/subjects/%C3%A9/versions?normalize=true {\"schema\":\"\\\"int\\\"\"}",
        "POST /subjects/a/versions {\"schema\":\"\\\"int\\\"\",\"references\":[{\"name\":\"n\",\"subject\":\":.x:é\",\"version\":1}]}",
        "PUT /config/:.x: {\"alias\":\"a\",\"defaultMetadata\":{\"properties\":{\"a\":\"b\"}}}",
        "DELETE /subjects/a/versions/1 ",
        "DELETE /subjects/a?permanent=true ",
    ];
    let mut source = Bench::default();
    source.run(&requests.join("\n"));
    let mut dice = fastrand::Rng::with_seed(1);
    let mut damaged = |bytes: &[u8]| {
        let mut bytes = bytes.to_vec();
        let [at, from] = [(); 2].map(|()| dice.usize(..bytes.len()));
        bytes[at] = bytes[from];
        bytes
    };
    for _ in 0..1_000 {
        let mut bench = Bench::default();
        for record in &source.log {
            let key = damaged(&record.key);
            let value = record.value.as_deref().map(&mut damaged);
            let _ = bench.state.apply(&StoredRecord {
                key,
                ..record.clone()
            });
            let _ = bench.state.apply(&StoredRecord {
                value,
                ..record.clone()
            });
        }
        for request in requests {
            let (head, rest) = request.split_at(request.find('/').unwrap());
            let _ = bench.ask(&format!(
                "{head}{}",
                String::from_utf8_lossy(&damaged(rest.as_bytes()))
            ));
        }
        let all = bench
            .ask("GET /schemas?subjectPrefix=:*:&deleted=true")
            .unwrap();
        assert_eq!(all.as_array().unwrap().len(), bench.state.version_count());
    }
}

#[test]
fn skipped_ids_stay_skipped_in_every_context() {
    let mut bench = Bench::default();
    bench.run(
        r#"
        POST /subjects/a/versions <A> => {"id":1}
        POST /subjects/:.small:a/versions <A> => {"id":1}
        PUT /mode/:.full:a {"mode":"IMPORT"}
        POST /subjects/:.full:a/versions <A> {"id":2147483637}
        "#,
    );
    let copies = |is_mirror| streambus_runtime::ForeignCopies {
        fork: None,
        sources: [("east".to_owned(), is_mirror)].into(),
    };
    let record = skip_ids(&bench.state, copies(true), 800_007).unwrap();
    assert_eq!(record.key, br#"{"magic":0,"keytype":"NOOP"}"#);
    assert_eq!(
        record.value.as_deref().unwrap(),
        br#"{"highestIds":{"*":200007,".":200008,".full":2147483642},"sources":[["east",true]]}"#
    );
    bench.append(record);
    bench.run(
        r#"
        POST /subjects/b/versions <A> => {"id":1}
        DELETE /subjects/b
        DELETE /subjects/b?permanent=true
        "#,
    );
    for mut bench in [bench.compacted(), bench] {
        bench.run(
            r#"
            GET /contexts => [".",".full",".small"]
            POST /subjects/b/versions <B> => {"id":200009}
            POST /subjects/:.small:b/versions <B> => {"id":200008}
            POST /subjects/:.new:b/versions <B> => {"id":200008}
            POST /subjects/:.full:b/versions <B> => {"id":2147483643}
            "#,
        );
        assert!(skip_ids(&bench.state, copies(true), 0).is_none());
        bench.append(skip_ids(&bench.state, copies(false), 0).unwrap());
        bench.run(r#"POST /subjects/:.new:c/versions <C> => {"id":400008}"#);
    }
}
