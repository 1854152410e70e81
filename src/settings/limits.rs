//! Limits for what clients can make the broker store or keep in memory.

use crate::section::section;
use crate::value::Bound::Between;
use crate::{Effect::Tested, Scope::File, Scope::Node};

const GIB: i64 = 1 << 30;

section! {
    /// Limits for clients. At a limit, the broker refuses or waits. [`crate::memory`] lowers some.
    pub struct LimitsConfig in "limits" {
        /// Connections in total, over all listeners. The default is lowered if memory is short.
        connections_max: usize = 10_000, Between(1, 1_000_000), Node(&["max.connections"]),
            Tested("both_limits_hold_and_places_come_back");
        /// Connections from one address.
        connections_per_ip_max: usize = 5_000, Between(1, 1_000_000), Node(&["max.connections.per.ip"]),
            Tested("both_limits_hold_and_places_come_back");
        /// The largest request. The broker closes the connection of a larger one. The default is
        /// lowered if memory is short.
        request_bytes_max: usize = 100 << 20, Between(1 << 20, GIB), Node(&["socket.request.max.bytes"]),
            Tested("slow_and_silent_clients_are_closed_and_limits_hold");
        /// Memory that one request and its response may use besides the request's own bytes. Each
        /// entry of its arrays (a topic, a partition, a resource) counts 192 to 4,608 bytes,
        /// depending on the API, and its text three times: 65,000 topics, or 250,000 partitions of
        /// `ListOffsets`. The entries may have one short string for each 768 bytes of this limit.
        /// The broker closes the connection of a larger request. The default is lowered if memory
        /// is short.
        request_memory_bytes_max: usize = 48 << 20, Between(1 << 20, 4 * GIB), File,
            Tested("entries_cost_no_more_than_is_charged_for_them");
        /// The most bytes that a produced batch may decompress to, if the broker must read its
        /// records. The default is lowered if memory is short.
        decompressed_bytes_max: usize = 128 << 20, Between(1 << 20, 128 << 20), File,
            Tested("what_can_never_fit_is_refused_with_the_remedy");
        /// Bytes of unanswered requests and of responses of one connection. Above it, no further
        /// request is read. The default is lowered if memory is short.
        in_flight_bytes_per_connection_max: usize = 128 << 20, Between(1 << 20, 4 * GIB), File,
            Tested("batches_for_another_core_that_nobody_waits_for_find_their_place_there");
        /// Unanswered requests of one connection. Above it, no further request is read.
        in_flight_requests_per_connection_max: usize = 1_000, Between(1, 100_000), File,
            Tested("a_connection_has_as_many_requests_under_way_as_is_set");
        /// Bytes of requests of all connections of one core. Above it, connections with unanswered
        /// requests are not read, and only one request at a time may grow beyond 64 KiB. The
        /// default is lowered if memory is short.
        in_flight_bytes_per_core_max: usize = 512 << 20, Between(16 << 20, 64 * GIB), File,
            Tested("a_full_core_does_not_count_against_who_sends");
        /// A connection is closed after this time without a request.
        idle_timeout_ms: u64 = 600_000, Between(1_000, 86_400_000), Node(&["connections.max.idle.ms"]),
            Tested("slow_and_silent_clients_are_closed_and_limits_hold");
        /// Within this time, a client must send the rest of a request, or 4 MiB more of it.
        request_read_timeout_ms: u64 = 30_000, Between(100, 3_600_000), File,
            Tested("unfinished_requests_cost_little_and_end_by_their_deadline");
        /// Within this time, a client must read the rest of a response, or 1 MiB more of it.
        write_timeout_ms: u64 = 30_000, Between(100, 3_600_000), File,
            Tested("a_steady_slow_reader_gets_all_and_one_that_takes_nothing_is_cut");
        /// The most record bytes in one fetch response, whatever the client asks for.
        fetch_response_bytes_max: usize = 55 << 20, Between(1 << 10, GIB), Node(&["fetch.max.bytes"]),
            Tested("greedy_fetches_get_what_the_limits_allow");
        /// Record bytes that all fetch responses of one core may hold at a time. Above it, a
        /// response has one batch. At twice as much, a fetch of a large batch waits. The default is
        /// lowered if memory is short.
        fetch_bytes_per_core_max: usize = 256 << 20, Between(8 << 20, 64 * GIB), File,
            Tested("clients_that_never_read_are_bounded_and_closed");
        /// Fetches of one core that may wait for records at a time, with ten partitions each.
        /// Further ones are answered at once.
        parked_fetches_max: usize = 50_000, Between(1, 1_000_000), File,
            Tested("as_many_fetches_wait_as_is_set");
        /// The longest time that a fetch waits for records, whatever the client asks for.
        fetch_wait_max_ms: u64 = 300_000, Between(100, 3_600_000), File,
            Tested("greedy_fetches_get_what_the_limits_allow");
        /// Incremental fetch sessions of one core. A new session replaces one that was idle for
        /// two minutes. Otherwise its client fetches without a session.
        fetch_sessions_max: usize = 1_000, Between(1, 100_000),
            Node(&["max.incremental.fetch.session.cache.slots"]),
            Tested("full_cache_serves_without_a_session_until_one_is_old");
        /// Partitions in all fetch sessions of one core. Further clients fetch without a session.
        fetch_session_partitions_max: usize = 20_000, Between(1, 1_000_000), File,
            Tested("a_partition_that_is_forgotten_twice_makes_room_once");
        /// Topics of the cluster.
        topics_max: usize = 50_000, Between(1, 1_000_000), File, Tested("totals_are_bounded");
        /// Partitions of the cluster.
        partitions_max: usize = 200_000, Between(1, 4_000_000), File, Tested("totals_are_bounded");
        /// Partitions of one topic.
        partitions_per_topic_max: usize = 10_000, Between(1, 1_000_000), File, Tested("totals_are_bounded");
    }
}
