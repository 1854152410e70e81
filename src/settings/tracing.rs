//! Settings of traces and profiles.

use crate::field::{Millionths, choice};
use crate::node::PATH_BYTES_MAX;
use crate::section::section;
use crate::value::Bound::{Any, Between, OneOf, Real, TextBytes};
use crate::{Effect::Tested, Scope::File};

choice! {
    /// Where spans go.
    pub enum SpanExporter {
        /// Nowhere.
        Off = "off",
        /// To a collector, as OTLP over gRPC.
        OtlpGrpc = "otlp-grpc",
        /// To a collector, as OTLP's Protobuf over HTTP.
        OtlpHttp = "otlp-http",
        /// To Zipkin.
        Zipkin = "zipkin",
        /// To standard output, one JSON object a line.
        Stdout = "stdout",
    }
}

choice! {
    /// Which spans are exported.
    pub enum SpanSampler {
        /// All.
        Always = "always",
        /// Only slow requests.
        Never = "never",
        /// A share.
        Ratio = "ratio",
        /// Those that the caller has sampled, and a share of those without a caller's context.
        Parent = "parent",
    }
}

section! {
    /// Traces of requests and of the node's own work.
    pub struct TracingConfig in "tracing" {
        /// Where spans go: "off", "otlp-grpc", "otlp-http", "zipkin" or "stdout".
        exporter: SpanExporter = SpanExporter::Off, OneOf(SpanExporter::NAMES), File,
            Tested("a_sampled_produce_shows_its_stages_in_the_trace_of_its_record");
        /// The collector's URL. When unset, the exporter's usual port on localhost.
        endpoint: Option<String> = None, TextBytes(2_048), File,
            Tested("an_endpoint_gets_the_defaults_of_its_exporter");
        /// The authorities that sign the collector's certificate, as PEM. When unset, those of this
        /// machine.
        ca_file: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("settings_name_the_service_and_the_files_for_its_collector");
        /// A file with headers for the collector, such as a token: one `NAME: VALUE` a line.
        headers_file: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("settings_name_the_service_and_the_files_for_its_collector");
        /// Which spans are exported: "always", "never", "ratio", or "parent" to follow the caller
        /// and else the ratio.
        sampler: SpanSampler = SpanSampler::Parent, OneOf(SpanSampler::NAMES), File,
            Tested("each_sampler_keeps_its_share");
        /// The share of the traces that "ratio" and "parent" export.
        ratio: Millionths = Millionths(10_000), Real(0.0, 1.0), File,
            Tested("each_sampler_keeps_its_share");
        /// The most spans that each core samples in a second.
        spans_per_second_max: u32 = 2_000, Between(1, 1_000_000), File,
            Tested("a_thread_samples_a_limited_number_in_a_second");
        /// The name of the service in traces.
        service_name: String = "streambus".to_owned(), TextBytes(255), File,
            Tested("settings_name_the_service_and_the_files_for_its_collector");
        /// The name of the environment in traces, such as "production".
        environment: Option<String> = None, TextBytes(255), File,
            Tested("settings_name_the_service_and_the_files_for_its_collector");
        /// Requests that take this long are listed at /debug/slow, and exported whatever the
        /// sampler says. 0 keeps none.
        slow_request_ms: u64 = 250, Between(0, 3_600_000), File,
            Tested("slow_requests_are_kept_though_the_collector_is_dead");
    }
}

section! {
    /// Profiles of CPU time and of the heap.
    pub struct ProfilingConfig in "profiling" {
        /// Whether admins can take profiles at /debug/pprof. Allocations are then sampled from the
        /// start.
        enabled: bool = false, Any, File, Tested("profiles_name_the_functions_of_the_broker");
    }
}
