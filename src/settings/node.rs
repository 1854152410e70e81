//! Settings of a node: its number, data, listeners, and what operators see of it.

use std::path::Path;

use crate::field::{TextList, choice};
use crate::section::section;
use crate::security::{ClientAuth, MECHANISMS};
use crate::value::Bound::{Any, Between, OneOf, TextBytes};
use crate::{Effect::Tested, Scope::File, Scope::Node};

/// The longest path in Linux.
pub(crate) const PATH_BYTES_MAX: usize = 4_096;
/// The longest host name in DNS.
const HOST_BYTES_MAX: usize = 253;
/// The longest label. Labels appear in responses and in metrics, so they must be short.
const LABEL_BYTES_MAX: usize = 128;
/// The distance from the bootstrap port to the first core's port, if `core_port_first` is 0.
const CORE_PORT_STEP: u16 = 1_000;

choice! {
    /// How the cores do their I/O.
    pub enum NodeIo {
        /// `io_uring` where it is available, and epoll elsewhere.
        Auto = "auto",
        /// `io_uring`, or no start.
        Uring = "uring",
        /// The same, with glommio's executor in place of ours.
        Glommio = "glommio",
        /// epoll, and threads for files.
        Epoll = "epoll",
    }
}

section! {
    /// The node's number and its cores.
    pub struct NodeConfig in "node" {
        /// This node's number in its cluster. Its cores are the Kafka brokers id x 1000 + core.
        /// When unset, a new node gets the lowest free number and keeps it.
        id: Option<u32> = None, Between(0, 999), File,
            Tested("directory_of_another_node_is_refused_with_the_remedy");
        /// The cluster's id. When unset, one is created at the first start and kept in the data
        /// directory.
        cluster_id: Option<String> = None, TextBytes(LABEL_BYTES_MAX), File,
            Tested("a_node_shows_what_its_file_says_of_it");
        /// How many cores serve data. 0 uses all CPUs that the process may use, but no more than
        /// its CPU quota, and at most one for each 256 MiB of its memory.
        cores: usize = 0, Between(0, 256), File,
            Tested("three_and_eight_cores_serve_on_any_machine");
        /// The memory that the node divides between its lanes, its clients and a reserve. When
        /// unset, that of the machine, or the limit of the control group.
        memory_bytes: Option<u64> = None, Between(256 << 20, 1 << 46), File,
            Tested("a_small_node_slows_large_producers_and_stays_within_its_memory");
        /// The CPUs of the cores, such as "2-7,10". The node starts one pinned core on each. Other
        /// threads and the SQL process keep off them, if the process has other CPUs.
        cpus: TextList = TextList(Vec::new()), Any, File,
            Tested("cores_raft_and_services_keep_to_their_cpus");
        /// The CPU of Raft and the controller. No core runs on it. When unset, a new node reserves
        /// one if it has 8 CPUs or more, and no setting names its cores.
        control_cpu: Option<usize> = None, Between(0, 1_023), File,
            Tested("cores_raft_and_services_keep_to_their_cpus");
        /// Whether each core's thread stays on one CPU. When unset, it does if the cores use all
        /// CPUs that the process may run on, within its quota. Ignored if there are fewer CPUs than
        /// cores.
        pin: Option<bool> = None, Any, File,
            Tested("a_node_shows_what_its_file_says_of_it");
        /// How long an idle core looks for work before it sleeps, because waking it takes tens of
        /// microseconds. It looks only after work from a client, another core or the disk, and only
        /// while that has paid off recently and no other thread waits for its CPU. 0 sleeps at
        /// once. Ignored unless the cores are pinned.
        // A client that sends one record at a time waits 0.40 ms at the median with 0, 0.30 ms with
        // 50, and 0.26 ms with 200.
        spin_us: u64 = 200, Between(0, 10_000), File,
            Tested("a_core_does_not_look_for_work_after_a_timer_or_a_heartbeat");
        /// Whether the cores look for work all the time, and never sleep. No request then waits for
        /// a core to wake, but each core keeps a CPU busy, also without load. Give them CPUs of
        /// their own with `node.cpus`. `node.spin_us` then has no effect.
        poll: bool = false, Any, File,
            Tested("a_core_that_polls_never_sleeps_and_serves_all_its_queues");
        /// How the cores do their I/O: "uring" is the fastest, "epoll" also works where a container
        /// forbids that, and "auto" tries them in this order. "glommio" is "uring" with glommio's
        /// executor. Records are equally durable.
        io: NodeIo = NodeIo::Auto, OneOf(NodeIo::NAMES), File,
            Tested("a_node_falls_back_to_epoll_and_says_so");
        /// The rack of this node, shown to clients. Replicas of a partition are placed in different
        /// racks as far as possible. Consumers with the same `client.rack` read from this node.
        rack: Option<String> = None, TextBytes(LABEL_BYTES_MAX), Node(&["broker.rack"]),
            Tested("a_node_shows_what_its_file_says_of_it");
    }
}

section! {
    /// The data directory.
    pub struct DataConfig in "data" {
        /// The directory that holds all data of this node. It is created at the first start.
        /// `~` at its start is the home directory.
        dir: String = "./streambus-data".to_owned(), TextBytes(PATH_BYTES_MAX), File,
            Tested("second_broker_on_one_directory_is_refused_with_the_first_ones_process");
        /// The directories for lanes, one on each disk. The first also holds the metadata, unless
        /// data.dir is set.
        dirs: TextList = TextList(Vec::new()), Any, File,
            Tested("disks_are_added_missed_and_replaced");
        /// Whether the data directories must exist. The node then creates none, so that it does not
        /// take a missing mount for a new disk.
        must_exist: bool = false, Any, File,
            Tested("no_directory_is_created_if_they_must_exist");
        /// The number of lanes (one log with its tables each). 0 creates one per core in a new
        /// directory, and adds lanes for new disks and for the cores that node.cores or node.cpus
        /// names. Lanes can be added, never removed.
        lanes: usize = 0, Between(0, 256), File,
            Tested("cores_change_and_lanes_are_added_without_a_copy");
        /// The size of a metadata log file, which limits the size of one change of the metadata. A
        /// new size applies from the next file on. The space for that file and for a snapshot is
        /// reserved, so that topics can be deleted on a full disk.
        metadata_log_bytes: usize = 16 << 20, Between(256 << 10, 1 << 30), File,
            Tested("a_raised_size_is_that_of_the_next_file");
    }
}

impl DataConfig {
    /// All data directories. The first one has the metadata.
    pub fn directories(&self) -> Vec<&str> {
        let further = self
            .dirs
            .0
            .iter()
            .filter(|one| Path::new(one) != Path::new(&self.dir));
        [&self.dir]
            .into_iter()
            .chain(further)
            .map(String::as_str)
            .collect()
    }

    /// Whether new lanes may be created in one of these directories.
    pub fn takes_lanes(&self, directory: &Path) -> bool {
        self.dirs.0.is_empty() || self.dirs.0.iter().any(|one| Path::new(one) == directory)
    }
}

choice! {
    /// What a listener advertises as brokers.
    pub enum Advertise {
        /// Each core, with its own port. Clients connect directly to the core that leads a
        /// partition.
        Core = "core",
        /// The node as one broker, for load balancers and for clients that should open few
        /// connections.
        Node = "node",
    }
}

section! {
    /// An address that clients connect to.
    pub struct ListenerConfig in "listeners" {
        /// The address to listen on.
        host: String = "127.0.0.1".to_owned(), TextBytes(HOST_BYTES_MAX), File,
            Tested("a_broker_says_where_it_listens");
        /// The bootstrap port, shared by all cores; 0 lets the system choose one.
        port: u16 = 9092, Between(0, 65_535), File,
            Tested("busy_port_is_named_and_nothing_is_written");
        /// What is advertised as a broker: "core" (each core) or "node" (the node as one).
        advertise: Advertise = Advertise::Core, OneOf(Advertise::NAMES), File,
            Tested("core_mode_makes_no_hop_and_both_modes_agree");
        /// The advertised host. When unset, the address that the client connected to. Other nodes
        /// then name `host`, or the host in `cluster.address` if `host` is 0.0.0.0.
        advertised_host: Option<String> = None, TextBytes(HOST_BYTES_MAX), File,
            Tested("a_node_shows_what_its_file_says_of_it");
        /// The advertised bootstrap port. In core mode, core i is advertised with this + 1000 + i.
        /// When unset, the ports of this machine are advertised.
        advertised_port: Option<u16> = None, Between(1, 65_535), File,
            Tested("every_core_has_a_port_and_one_that_clients_get");
        /// In core mode, core i listens on this port + i. 0 uses port + 1000, or ports that the
        /// system chooses if port is 0.
        core_port_first: u16 = 0, Between(0, 65_535), File,
            Tested("every_core_has_a_port_and_one_that_clients_get");
        /// The listener's certificate and chain, as PEM or PKCS#12. With it, clients must use TLS.
        tls_cert_file: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("a_client_logs_in_over_tls_with_each_mechanism");
        /// The key of that certificate, as PEM, or the same PKCS#12 store.
        tls_key_file: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("a_client_logs_in_over_tls_with_each_mechanism");
        /// The file with the password of that store or key.
        tls_key_password_file: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("a_listener_reads_stores_with_their_passwords");
        /// Whether clients show a certificate: "none", "optional" or "required". Without SASL, the
        /// certificate names the user.
        tls_client_auth: ClientAuth = ClientAuth::None, OneOf(ClientAuth::NAMES), File,
            Tested("a_certificate_names_its_user");
        /// The authorities that sign the certificates of clients, as PEM or PKCS#12.
        tls_ca_file: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("a_certificate_names_its_user");
        /// The file with the password of a store in `tls_ca_file`.
        tls_ca_password_file: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("a_listener_reads_stores_with_their_passwords");
        /// The SASL mechanisms: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER, GSSAPI. With any,
        /// clients must log in.
        sasl: TextList = TextList(Vec::new()), OneOf(MECHANISMS), File,
            Tested("a_client_logs_in_over_tls_with_each_mechanism");
        /// The id of the tenant that all clients of this listener belong to. When unset, the login
        /// decides. Give the listener the same value on all nodes.
        tenant: Option<String> = None, TextBytes(streambus_proto::tenant::ID_BYTES_MAX), File,
            Tested("two_tenants_both_have_orders");
    }
}

impl ListenerConfig {
    /// Kafka's name for what clients need: `security.protocol`.
    pub fn protocol(&self) -> &'static str {
        match (self.sasl.0.is_empty(), self.tls_cert_file.is_some()) {
            (true, false) => "PLAINTEXT",
            (true, true) => "SSL",
            (false, false) => "SASL_PLAINTEXT",
            (false, true) => "SASL_SSL",
        }
    }

    /// The port that core `core` listens on in core mode. 0 lets the system choose; `None` means
    /// that there is no such port.
    pub fn core_port(&self, core: usize) -> Option<u16> {
        let first = match (self.core_port_first, self.port) {
            (0, 0) => return Some(0),
            (0, port) => port.checked_add(CORE_PORT_STEP)?,
            (first, _) => first,
        };
        first.checked_add(u16::try_from(core).ok()?)
    }

    /// The advertised port of core `core` in core mode, if it differs from its own port.
    pub fn advertised_core_port(&self, core: usize) -> Option<u16> {
        self.advertised_port?
            .checked_add(CORE_PORT_STEP)?
            .checked_add(u16::try_from(core).ok()?)
    }
}

choice! {
    /// What a caller without a login may do over HTTP.
    pub enum AnonymousAccess {
        /// Nothing if the node has logins or ACLs. Otherwise everything on a loopback address, and
        /// reading on any other.
        Auto = "auto",
        /// Nothing.
        Refuse = "refuse",
        /// Read.
        Read = "read",
        /// Read and change.
        Change = "change",
    }
}

choice! {
    /// Whether the admin server has the web console.
    pub enum ConsoleMode {
        /// It has.
        On = "on",
        /// It has, and refuses changes from browsers.
        ReadOnly = "read_only",
        /// It has not.
        Off = "off",
    }
}

section! {
    /// The admin HTTP server: metrics, health, the REST API and the console.
    pub struct AdminConfig in "admin" {
        /// Whether the server runs.
        enabled: bool = true, Any, File, Tested("without_an_address_nothing_listens");
        /// Its address, as ADDRESS:PORT; port 0 lets the system choose.
        address: String = "127.0.0.1:9644".to_owned(), TextBytes(HOST_BYTES_MAX + 6), File,
            Tested("a_busy_port_is_one_line_with_a_remedy");
        /// What a caller of the REST API may do without a login: "refuse", "read" or "change". ACLs
        /// apply too. "auto" refuses if the node has logins or ACLs; otherwise it allows changes
        /// only on a loopback address, and shows records, users, logs and settings only where a
        /// listener shows them too. Health never needs a login.
        anonymous: AnonymousAccess = AnonymousAccess::Auto, OneOf(AnonymousAccess::NAMES), File,
            Tested("who_needs_a_login_follows_from_the_settings");
        /// The web console at the server's address: `on`, `read_only` or `off`. `read_only` refuses
        /// all changes from browsers, whatever the user's rights.
        console: ConsoleMode = ConsoleMode::On, OneOf(ConsoleMode::NAMES), File,
            Tested("the_console_is_served_unless_it_is_off_and_can_be_read_only");
        /// Further names under which browsers reach the server, as HOST or HOST:PORT. Addresses,
        /// localhost and the advertised hosts need no entry. Pages of these names may call the API.
        hosts: TextList = TextList(Vec::new()), Any, File,
            Tested("pages_of_other_sites_and_rebound_names_are_refused");
        /// The server's certificate and its chain, as PEM. With it, the server speaks only HTTPS.
        tls_cert_file: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("the_admin_port_speaks_https");
        /// The key of that certificate, as PEM without a passphrase.
        tls_key_file: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("the_admin_port_speaks_https");
        /// Whether clients show a certificate: "none", "optional" or "required".
        tls_client_auth: ClientAuth = ClientAuth::None, OneOf(ClientAuth::NAMES), File,
            Tested("the_admin_port_speaks_https");
        /// The authorities that sign the certificates of clients, as PEM.
        tls_ca_file: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("the_admin_port_speaks_https");
    }
}

section! {
    /// Settings of `/metrics`.
    pub struct MetricsConfig in "metrics" {
        /// How many topics have their own series, five each. All others share the topic "(other)".
        topics_max: usize = 1_000, Between(0, 10_000), File,
            Tested("topics_have_figures_of_their_own_within_a_limit");
        /// How many consumer groups each core shows the lag of; 0 for none.
        groups_max: usize = 1_000, Between(0, 10_000), File, Tested("the_lag_of_groups_is_shown");
        /// How many tenants have series, at most 26 each: those closest to a quota. 0 for none.
        tenants_max: usize = 100, Between(0, 10_000), File, Tested("a_tenant_has_stats_and_metrics");
        /// How many partitions of groups have a series of their lag: those with the largest lag.
        lag_partitions_max: usize = 1_000, Between(0, 1_000_000), File,
            Tested("a_scrape_stays_small_with_ten_thousand_partitions");
        /// A file with a bearer token of at least 16 bytes. With ACLs on, a scrape that sends it
        /// gets the series that name topics, groups, tenants and links. It gives no other right.
        token_file: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("with_acls_only_a_login_or_the_token_gets_series_with_names");
    }
}

choice! {
    /// The format of log lines.
    pub enum LogFormat {
        /// Text on a terminal, JSON otherwise.
        Auto = "auto",
        /// One readable line per event.
        Text = "text",
        /// One JSON object per event.
        Json = "json",
    }
}

section! {
    /// The log, which goes to standard error.
    pub struct LogConfig in "log" {
        /// The lowest level that is logged: "error", "warn", "info", "debug" or "trace"; or a list
        /// such as `info,streambus_storage=debug`.
        level: String = "info".to_owned(), TextBytes(1_024), File,
            Tested("a_filter_names_levels_and_parts");
        /// The format of lines: "auto" (text on a terminal, JSON otherwise), "text" or "json".
        format: LogFormat = LogFormat::Auto, OneOf(LogFormat::NAMES), File,
            Tested("json_lines_carry_their_fields");
    }
}

section! {
    /// How the node stops.
    pub struct ShutdownConfig in "shutdown" {
        /// How long requests in progress may take to finish after the first signal.
        drain_timeout_ms: u64 = 10_000, Between(0, 600_000), File,
            Tested("a_stuck_core_does_not_keep_the_process");
    }
}
