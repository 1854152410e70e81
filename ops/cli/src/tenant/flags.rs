//! The verbs that set a tenant's fields, with a flag for each quota.

use std::collections::BTreeMap;

use argh::{ArgsInfo, FromArgs};
use streambus_client::blocking::TenantChange;
use streambus_operations::time::parse_duration;
use streambus_proto::tenant::{Quota, UNLIMITED};
use streambus_settings::units;
use streambus_terminal::bootstrap::local_broker;

use crate::CliError;
use crate::connect::pair;

fn limit(text: &str, parse: impl FnOnce(&str) -> Option<i64>, like: &str) -> Result<i64, String> {
    let value = match text {
        "unlimited" => Some(UNLIMITED),
        _ => text.parse().ok().or_else(|| parse(text)),
    };
    let value = value.filter(|value| *value >= UNLIMITED);
    value.ok_or_else(|| format!("expected {like}, or -1 or \"unlimited\""))
}

fn count(text: &str) -> Result<i64, String> {
    limit(text, |_| None, "a number")
}

fn size(text: &str) -> Result<i64, String> {
    limit(
        text,
        |text| units::parse_size(text)?.try_into().ok(),
        "bytes, such as 1000000 or 10MiB",
    )
}

fn time(text: &str) -> Result<i64, String> {
    limit(
        text,
        |text| parse_duration(text)?.try_into().ok(),
        "milliseconds, or a time such as 7d",
    )
}

/// Declares a verb with the flags that `create` and `update` share.
macro_rules! verb {
    ($(#[$($attribute:tt)*])* $name:ident) => {
        #[derive(FromArgs, ArgsInfo, Debug)]
        $(#[$($attribute)*])*
        pub(super) struct $name {
            /// the tenant's id: letters, digits, '-' and '_'
            #[argh(positional)]
            pub(super) id: String,
            /// what people call it (default: its id)
            #[argh(option)]
            name: Option<String>,
            /// a note as KEY=VALUE; may be repeated; an empty value removes the key
            #[argh(option)]
            metadata: Vec<String>,
            /// a user of the tenant who needs no ACLs; may be repeated; replaces the admins, and ""
            /// leaves none
            #[argh(option)]
            admin: Vec<String>,
            /// bytes a second, for produce and for fetch each; -1 is unlimited, as for all quotas
            #[argh(option, from_str_fn(size))]
            bytes_per_second: Option<i64>,
            /// produced records a second
            #[argh(option, from_str_fn(count))]
            records_per_second: Option<i64>,
            /// requests a second
            #[argh(option, from_str_fn(count))]
            requests_per_second: Option<i64>,
            /// bytes of one replica of all its partitions
            #[argh(option, from_str_fn(size))]
            stored_bytes: Option<i64>,
            /// open connections
            #[argh(option, from_str_fn(count))]
            connections: Option<i64>,
            /// topics
            #[argh(option, from_str_fn(count))]
            topics: Option<i64>,
            /// partitions of all its topics
            #[argh(option, from_str_fn(count))]
            partitions: Option<i64>,
            /// producers
            #[argh(option, from_str_fn(count))]
            producers: Option<i64>,
            /// consumers
            #[argh(option, from_str_fn(count))]
            consumers: Option<i64>,
            /// groups
            #[argh(option, from_str_fn(count))]
            groups: Option<i64>,
            /// the longest retention of a topic, in milliseconds or like 7d
            #[argh(option, from_str_fn(time))]
            retention_ms: Option<i64>,
            /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
            #[argh(option, short = 'b', default = "local_broker()")]
            pub(super) bootstrap: String,
        }

        impl $name {
            /// What the flags say about a tenant with this metadata.
            pub(super) fn change(
                &self,
                metadata: BTreeMap<String, String>,
            ) -> Result<TenantChange, CliError> {
                let given = [
                    (Quota::BytesPerSecond, self.bytes_per_second),
                    (Quota::RecordsPerSecond, self.records_per_second),
                    (Quota::RequestsPerSecond, self.requests_per_second),
                    (Quota::StoredBytes, self.stored_bytes),
                    (Quota::Connections, self.connections),
                    (Quota::Topics, self.topics),
                    (Quota::Partitions, self.partitions),
                    (Quota::Producers, self.producers),
                    (Quota::Consumers, self.consumers),
                    (Quota::Groups, self.groups),
                    (Quota::RetentionMs, self.retention_ms),
                ];
                let given = given.into_iter();
                let admins = self.admin.iter().filter(|one| !one.is_empty()).cloned();
                Ok(TenantChange {
                    name: self.name.clone(),
                    status: None,
                    metadata: edited(metadata, &self.metadata)?,
                    admins: (!self.admin.is_empty()).then(|| admins.collect()),
                    quotas: given.filter_map(|(quota, to)| Some((quota, to?))).collect(),
                })
            }
        }
    };
}

verb! {
    /// Create a tenant. Quotas that are not given are unlimited.
    #[argh(subcommand, name = "create")]
    CreateTenant
}

verb! {
    /// Change a tenant. What is not given stays.
    #[argh(subcommand, name = "update")]
    UpdateTenant
}

/// The metadata after the flags. `None` without flags.
fn edited(
    mut metadata: BTreeMap<String, String>,
    flags: &[String],
) -> Result<Option<BTreeMap<String, String>>, CliError> {
    for flag in flags {
        match pair("--metadata", flag)? {
            (key, value) if value.is_empty() => metadata.remove(&key),
            (key, value) => metadata.insert(key, value),
        };
    }
    Ok((!flags.is_empty()).then_some(metadata))
}
