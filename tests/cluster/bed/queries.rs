//! The queries of tenants: their turns, their memory, and what operators do with them.

use serde_json::{Value, json};
use streambus_harness::bed::Bed;
use streambus_harness::http::{Http, escaped};
use streambus_harness::metrics::counter;
use streambus_harness::process::within;
use streambus_harness::site::together;

use crate::sql_process::{LONG, add_topics, await_answer, await_row, await_why, store, write};

const COUNTED: &str = "SELECT k, count(*) AS n FROM t GROUP BY k";

#[test]
#[ignore = "slow"]
fn tenants_share_one_worker_and_operators_stop_their_queries() {
    let bed = Bed::stopped(crate::PROGRAM, "queries.state_bytes_max=8MiB");
    // All tasks meet on one thread.
    together(|node| {
        let threads = format!("queries.threads={}", u8::from(node == 0));
        bed.launch(node, bed.node_command(None, node, &threads));
    });
    bed.await_health();
    let [shop, busy] = ["shop", "busy"].map(|id| bed.add_tenant(id, "").on(1).http());
    add_topics(&shop, &["t"]);
    add_topics(&busy, &["t", "u"]);
    store(&shop, "counts", COUNTED);
    count_to(&shop, 1);
    a_join_on_a_hot_key_holds_up_nobody(&shop, &busy);
    a_suspension_stops_it(&bed);
    only_an_operator_reaches_it(&bed, &shop, &busy);
    the_tenant_with_most_state_pauses(&shop, &busy);

    // A node whose catalogue has become empty hears of the next query.
    for (http, name) in [
        (&busy, "hot"),
        (&busy, "a"),
        (&busy, "b"),
        (&shop, "counts"),
    ] {
        http.bare(200, &format!("DELETE /queries/{name}"));
    }
    store(&shop, "lamps", "SELECT k FROM t WHERE k = 'lamp'");
    await_row(&shop, "SELECT count(*) AS n FROM lamps", &json!({"n": 4}));
}

fn count_to(shop: &Http, count: u32) {
    write(shop, "t", [json!({"k": "lamp"})]);
    await_row(
        shop,
        "SELECT max(n) AS n FROM counts",
        &json!({ "n": count }),
    );
}

fn a_join_on_a_hot_key_holds_up_nobody(shop: &Http, busy: &Http) {
    // 25 million pairs with a hash of 100 kB each take an hour.
    let join = "SELECT x.v FROM u x JOIN u y ON x.k = y.k AND y._timestamp \
        BETWEEN x._timestamp - INTERVAL 1 HOUR AND x._timestamp + INTERVAL 1 HOUR \
        WHERE md5(repeat('x', 100000 + x.v + y.v)) = ''";
    write(busy, "u", (0..5_000).map(|v| json!({"k": 1, "v": v})));
    let stopped = busy.get(&format!("/sql?timeout_ms=500&sql={}", escaped(join)));
    assert_eq!(stopped["complete"], false);
    store(busy, "hot", join);
    await_answer(busy, "GET /queries/hot", |it| it["read"] == 10_000);
    count_to(shop, 2);
    count_to(shop, 3);
    await_answer(busy, "GET /queries/hot", |it| it["lag"].as_u64() > Some(0));
}

fn await_tasks(bed: &Bed, running: u64) {
    within(LONG, || {
        let metrics = bed.metrics(0);
        let count = |state| {
            counter(
                &metrics,
                &format!("streambus_query_tasks{{state=\"{state}\"}}"),
            )
        };
        let found = ["running", "restoring", "failing"].map(count);
        (found == [running, 0, 0])
            .then_some(())
            .ok_or_else(|| format!("the tasks are {found:?}, and {running} should run"))
    });
}

fn a_suspension_stops_it(bed: &Bed) {
    await_tasks(bed, 5);
    bed.admin().good("tenant suspend busy");
    await_tasks(bed, 2);
    await_why(&bed.admin().http(), "busy/hot", "its tenant is suspended");
    bed.admin().good("tenant activate busy");
    await_tasks(bed, 5);
}

fn only_an_operator_reaches_it(bed: &Bed, shop: &Http, busy: &Http) {
    for other in [shop, &bed.add_user("guest").http()] {
        other.bare(403, "GET /queries?all_tenants=true");
        other.bare(403, "GET /queries/busy%2Fhot");
        other.bare(403, "POST /queries/busy%2Fhot/pause");
    }
    let operator = bed.admin().on(2);
    assert_eq!(operator.json("query list"), json!([]));
    assert_eq!(
        operator.json("query list --all-tenants")[1]["name"],
        "shop/counts"
    );
    operator.http().bare(403, "DELETE /queries/busy%2Fhot");
    operator.good("query pause busy/hot");
    await_why(busy, "hot", "an operator of the cluster paused it");
    await_tasks(bed, 2);
    await_answer(&operator.http(), "GET /queries?all_tenants=true", |it| {
        it["items"][0]["state"] == "paused"
    });
}

/// The largest query is the shop's, with 4 MB. The other tenant has two of 3 MB.
fn the_tenant_with_most_state_pauses(shop: &Http, busy: &Http) {
    for (http, count) in [(shop, 40), (busy, 30)] {
        for key in 0..count {
            write(
                http,
                "t",
                [json!({"k": format!("{key:02}").repeat(50_000)})],
            );
        }
    }
    await_answer(shop, "GET /queries/counts", |it| it["written"] == 43);
    store(busy, "a", COUNTED);
    store(busy, "b", COUNTED);
    within(LONG, || {
        let why = ["GET /queries/a", "GET /queries/b"]
            .map(|line| busy.call(line, &Value::Null).1["why"].to_string())
            .concat();
        why.contains("queries.state_bytes_max")
            .then_some(())
            .ok_or(why)
    });
    count_to(shop, 4);
}
