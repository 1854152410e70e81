//! The state of the services of release 0.2.0. Every later build must open it, and go on with it.
//!
//! `kept/pack` has made the archive: the three nodes of a bed, the source of its link, and backups.

use std::fs::File;
use std::process::{Command, Stdio};

use streambus_harness::bed::Bed;
use streambus_harness::ports::take_turn;

use crate::PROGRAM;
use crate::bed::player::play;
use crate::bed::row::source;
use crate::cli::good;

/// The link sends its stored password only to this address.
const SOURCE: &str = "listeners.node.host=127.31.1.1 listeners.node.port=19540 \
    listeners.node.sasl=SCRAM-SHA-256 node.cores=1";
/// Two runs of this test on one machine take turns by this address.
const TURN: &str = "127.31.1.2:19540";

#[test]
fn users_tenants_schemas_links_queries_and_backups_of_the_second_release_go_on() {
    let _turn = take_turn(TURN);
    let (bed, kept) = (Bed::stopped(PROGRAM, ""), source("tests/cluster/kept"));
    let mut tar = Command::new("tar");
    tar.arg("-xf-").current_dir(bed.site().path(""));
    let mut tar = tar.stdin(Stdio::piped()).spawn().unwrap();
    let packed = File::open(kept.join("services-0.2.0.tar.zst")).unwrap();
    zstd::stream::copy_decode(packed, tar.stdin.take().unwrap()).unwrap();
    assert!(tar.wait().unwrap().success());

    let far = bed.site().start(3, SOURCE);
    good(far.core, &["topic", "produce", "far"], b"copied after");
    bed.start_all();
    for login in ["ann", "shop/ann"] {
        let http = bed.user(login).http();
        assert_eq!(http.get("/topics/sales")["records"], 2, "{login}");
        http.bare(403, "GET /topics/prices");
    }
    play(&bed, &[kept.join("services-0.2.0.txt")]);
}
