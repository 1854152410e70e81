//! The hard test bed.

mod audited;
mod callers;
mod every_call;
mod guards;
mod metering;
mod operations;
pub(crate) mod player;
mod queries;
mod rare;
pub(crate) mod row;
mod securing;

use streambus_harness::bed::Bed;

use crate::PROGRAM;

#[test]
fn the_bed_refuses_strangers_limits_its_tenant_and_outlives_a_node() {
    let bed = Bed::start(PROGRAM, "");
    bed.stranger(1).bare(401, "GET /topics");
    let quotas = &bed.admin().json("tenant get shop")["quotas"];
    assert_eq!(quotas["retention_ms"], 7 * 86_400_000);
    let shop = bed.tenant();
    shop.good("topic create orders -p 3 -r 3");
    shop.feed("topic produce orders", "lamp");
    let till = bed.add_user("shop/till");
    till.http().bare(403, "GET /topics/orders");
    bed.stop(0);
    assert_eq!(shop.good("topic consume orders").out, "lamp\n");
    bed.start_node(0);
    bed.await_health();
    assert_eq!(shop.client().list_topics().unwrap().len(), 1);
    assert!(bed.metrics(0).contains("streambus_"));
}
