//! Settings of TLS, logins, ACLs and the audit log. Each listener, `cluster` and `admin` name their
//! own certificates.

use crate::field::{TextList, choice};
use crate::node::PATH_BYTES_MAX;
use crate::section::section;
use crate::value::Bound::{Any, Between, OneOf, TextBytes};
use crate::{Effect::Tested, Scope::File, Scope::Node};

/// The SASL mechanisms.
pub const MECHANISMS: &[&str] = &[
    "PLAIN",
    "SCRAM-SHA-256",
    "SCRAM-SHA-512",
    "OAUTHBEARER",
    "GSSAPI",
];
/// The name under which `DescribeConfigs` shows `security.super_users`.
pub const SUPER_USERS: &str = "super.users";
/// The name under which it shows `security.admin_user`.
pub const ADMIN_USER: &str = "security.admin.user";
/// The name under which it shows `security.allow_everyone_if_no_acl_found`.
pub const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";
/// The longest name of a user.
pub const USER_BYTES_MAX: usize = 1_000;

const TLS_VERSIONS: &[&str] = &["TLSv1.2", "TLSv1.3"];
const DAY_MS: i64 = 86_400_000;
const TEXT_BYTES_MAX: usize = 16 << 10;

choice! {
    /// Whether clients show a certificate.
    pub enum ClientAuth {
        /// They are not asked for one.
        None = "none",
        /// One that is shown must be valid.
        Optional = "optional",
        /// They must show a valid one.
        Required = "required",
    }
}

section! {
    /// Who may connect, and what they may do.
    pub struct SecurityConfig in "security" {
        /// Whether requests need an ACL that allows them. Set it alike on all nodes.
        authorize: bool = false, Any, File, Tested("acls_decide_on_every_node_and_survive");
        /// Whether every user may do everything with a resource that no ACL covers, as in Kafka.
        /// Tenants and protected topics stay closed. Set it alike on all nodes.
        allow_everyone_if_no_acl_found: bool = false, Any, Node(&[ALLOW_EVERYONE]),
            Tested("a_resource_without_acls_is_open_only_if_that_is_set");
        /// Whether this node may run although it lacks ACLs or logins that the other nodes have.
        /// Its clients then reach all data of the cluster.
        allow_weaker_node: bool = false, Any, File, Tested("a_weaker_node_does_not_get_in");
        /// Whether a listener beyond loopback may take PLAIN or OAUTHBEARER without TLS.
        allow_clear_text_sasl: bool = false, Any, File,
            Tested("unsafe_settings_are_refused_unless_allowed");
        /// Whether the admin port and the registry may take logins beyond loopback without TLS.
        allow_clear_text_http: bool = false, Any, File,
            Tested("unsafe_settings_are_refused_unless_allowed");
        /// Whether every user of the machine may be able to read the node's keys and passwords.
        allow_readable_secrets: bool = false, Any, File,
            Tested("unsafe_settings_are_refused_unless_allowed");
        /// Users that need no ACL, as in `User:alice;User:CN=ops,O=Acme`.
        super_users: Option<String> = None, TextBytes(TEXT_BYTES_MAX), Node(&[SUPER_USERS]),
            Tested("a_running_cluster_is_secured_node_by_node");
        /// The first admin: a super user who logs in with the password in `admin_password_file`.
        admin_user: Option<String> = None, TextBytes(USER_BYTES_MAX), Node(&[ADMIN_USER]),
            Tested("files_are_read_again_and_a_bad_one_keeps_the_old");
        /// The file with that admin's password. A new password applies without a restart.
        admin_password_file: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("files_are_read_again_and_a_bad_one_keeps_the_old");
        /// How often certificates, keys and the admin's password are read again.
        reload_interval_ms: u64 = 5_000, Between(100, DAY_MS), File,
            Tested("files_are_read_again_and_a_bad_one_keeps_the_old");
        /// The time that a new connection has for its TLS handshake and its login.
        login_timeout_ms: u64 = 10_000, Between(100, 600_000), File,
            Tested("a_stranger_gets_little_time_and_memory");
        /// How long a failed login waits for its answer.
        failed_login_delay_ms: u32 = 100, Between(0, 10_000),
            Node(&["connection.failed.authentication.delay.ms"]),
            Tested("unknown_users_and_wrong_passwords_look_alike");
        /// After this time a client must log in again on its connection (KIP-368). 0 for never.
        reauthenticate_ms: u64 = 0, Between(0, 365 * DAY_MS), Node(&["connections.max.reauth.ms"]),
            Tested("a_session_ends_unless_it_is_renewed");
        /// The versions of TLS: `TLSv1.2`, `TLSv1.3`.
        tls_versions: TextList = TextList::of("TLSv1.2,TLSv1.3"), OneOf(TLS_VERSIONS), File,
            Tested("versions_and_suites_are_those_of_the_settings");
        /// The cipher suites, by their standard names, the preferred one first. Empty for all
        /// nine, which have forward secrecy and authenticated encryption.
        tls_cipher_suites: TextList = TextList(Vec::new()), Any, File,
            Tested("versions_and_suites_are_those_of_the_settings");
        /// How the subject of a client's certificate becomes a user's name, as in
        /// `RULE:^CN=([^,]+).*$/$1/L,DEFAULT`, or as an array. The first that matches counts.
        tls_principal_rules: String = "DEFAULT".to_owned(), TextBytes(TEXT_BYTES_MAX),
            Node(&["ssl.principal.mapping.rules"]), Tested("a_certificate_names_its_user");
        /// A certificate that expires within this time causes a warning each day.
        tls_expiry_warning_ms: u64 = 30 * 86_400_000, Between(0, 3_650 * DAY_MS), File,
            Tested("files_are_read_again_and_a_bad_one_keeps_the_old");
        /// The keytab with this node's keys for GSSAPI. New keys apply without a restart.
        kerberos_keytab_file: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("wrong_settings_of_kerberos_are_named");
        /// The service in the node's principals, as in `kafka/HOST@REALM`. Other keys in the
        /// keytab are ignored.
        kerberos_service_name: String = "kafka".to_owned(), TextBytes(256), File,
            Tested("wrong_settings_of_kerberos_are_named");
        /// How a principal of Kerberos becomes a user's name, as in
        /// `RULE:[1:$1@$0](.*@ACME.COM)s/@.*//,DEFAULT`. The first rule that matches counts.
        kerberos_principal_rules: String = "DEFAULT".to_owned(), TextBytes(TEXT_BYTES_MAX), File,
            Tested("the_first_rule_that_matches_names_the_user");
        /// The file with the key of delegation tokens, the same on all nodes. It turns them on.
        delegation_token_key_file: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("a_delegation_token_logs_in_as_its_owner_until_it_ends");
        /// How long a delegation token lasts unless it is renewed.
        delegation_token_expiry_ms: u64 = 86_400_000, Between(1_000, 365 * DAY_MS), File,
            Tested("a_delegation_token_logs_in_as_its_owner_until_it_ends");
        /// How long it lasts at most.
        delegation_token_lifetime_ms: u64 = 7 * 86_400_000, Between(1_000, 365 * DAY_MS), File,
            Tested("a_delegation_token_logs_in_as_its_owner_until_it_ends");
        /// The `https://` address of the keys that sign tokens for OAUTHBEARER.
        oauth_jwks_url: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("keys_are_fetched_and_fetched_again_for_an_unknown_one");
        /// A file with these keys, instead of the address.
        oauth_jwks_file: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("a_client_logs_in_over_tls_with_each_mechanism");
        /// The authorities for `oauth_jwks_url`, as PEM. When unset, those of the system.
        oauth_ca_file: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("keys_are_fetched_and_fetched_again_for_an_unknown_one");
        /// How often the keys are fetched again. A token with an unknown key fetches them sooner.
        oauth_refresh_ms: u64 = 3_600_000, Between(1_000, DAY_MS), File,
            Tested("keys_are_fetched_and_fetched_again_for_an_unknown_one");
        /// The `iss` that tokens must have.
        oauth_issuer: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("only_a_signed_token_for_this_cluster_is_accepted");
        /// The `aud` of a token must have one of these.
        oauth_audience: TextList = TextList(Vec::new()), Any, File,
            Tested("only_a_signed_token_for_this_cluster_is_accepted");
        /// The claim that names the user.
        oauth_user_claim: String = "sub".to_owned(), TextBytes(256), File,
            Tested("only_a_signed_token_for_this_cluster_is_accepted");
        /// How far the clock of the issuer may differ from this node's.
        oauth_clock_skew_ms: u64 = 30_000, Between(0, 3_600_000), File,
            Tested("only_a_signed_token_for_this_cluster_is_accepted");
    }
}

impl SecurityConfig {
    /// The names of all super users, with the first admin.
    pub fn super_user_names(&self) -> impl Iterator<Item = &str> {
        let listed = super_user_names(self.super_users.as_deref().unwrap_or_default());
        listed.chain(self.admin_user.as_deref())
    }
}

/// The names in a value of `super.users`. `User:` may be left out.
pub fn super_user_names(list: &str) -> impl Iterator<Item = &str> {
    let entries = list.split(';').map(str::trim);
    let names = entries.map(|entry| entry.strip_prefix("User:").unwrap_or(entry));
    names.filter(|name| !name.is_empty())
}

choice! {
    /// Where the audit log goes.
    pub enum AuditOutput {
        /// Nowhere.
        Off = "off",
        /// To `audit.file`.
        File = "file",
        /// To standard error.
        Stderr = "stderr",
        /// To `audit.topic`.
        Topic = "topic",
    }
}

choice! {
    /// What happens while the queue of the audit log is full.
    pub enum WhenFull {
        /// Events are dropped and counted.
        Drop = "drop",
        /// Requests that would cause an event are refused.
        Refuse = "refuse",
    }
}

section! {
    /// The audit log: logins, denials and changes, one JSON object a line.
    pub struct AuditConfig in "audit" {
        /// Where it goes: "off", "file", "stderr" or "topic".
        output: AuditOutput = AuditOutput::Off, OneOf(AuditOutput::NAMES), File,
            Tested("the_audit_log_has_logins_denials_and_changes");
        /// The file. When unset, `audit/audit.log` in the data directory.
        file: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("the_audit_log_has_logins_denials_and_changes");
        /// At this size the file gets a number, and a new one begins.
        file_bytes_max: u64 = 64 << 20, Between(4 << 10, 1 << 40), File,
            Tested("files_rotate_and_old_ones_go");
        /// How many numbered files are kept.
        files_max: usize = 16, Between(1, 10_000), File, Tested("files_rotate_and_old_ones_go");
        /// How long numbered files are kept, and the `retention.ms` of a new audit topic.
        retention_ms: u64 = 90 * 86_400_000, Between(1_000, 36_500 * DAY_MS), File,
            Tested("files_rotate_and_old_ones_go");
        /// The topic. It is created if it does not exist. No client may write to it.
        topic: String = "_audit".to_owned(), TextBytes(249), File,
            Tested("all_nodes_write_the_audit_topic_and_no_client_does");
        /// Whether requests that an ACL allows are logged too: once a minute for each connection,
        /// operation and resource.
        grants: bool = false, Any, File, Tested("the_audit_log_has_logins_denials_and_changes");
        /// The most bytes of events that wait to be written.
        queue_bytes_max: usize = 16 << 20, Between(4 << 10, 1 << 30), File,
            Tested("a_full_queue_drops_or_refuses");
        /// What a full queue does: "drop" events and count them, or "refuse" logins, changes and
        /// logged grants.
        when_full: WhenFull = WhenFull::Drop, OneOf(WhenFull::NAMES), File,
            Tested("a_full_queue_drops_or_refuses");
    }
}
