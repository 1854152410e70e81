//! The default of `--bootstrap`.

use crate::profile;

/// The default address of a broker.
pub const BOOTSTRAP: &str = "127.0.0.1:9092";

/// The variable that replaces it.
pub const BOOTSTRAP_VARIABLE: &str = "STREAMBUS_BOOTSTRAP";

/// The default of `--bootstrap`.
pub fn local_broker() -> String {
    let mut sources = [from_variable(), profile::current_bootstrap()];
    if profile::is_flagged() {
        sources.reverse();
    }
    let named = sources.into_iter().flatten().next();
    named.unwrap_or_else(|| BOOTSTRAP.to_owned())
}

/// An empty variable counts as unset. One that is not text is refused as an address.
pub fn from_variable() -> Option<String> {
    let value = std::env::var_os(BOOTSTRAP_VARIABLE).filter(|value| !value.is_empty())?;
    Some(value.to_string_lossy().into_owned())
}

/// The cluster that a command line names: by `--bootstrap`, or else by `--profile`.
pub fn named_cluster(bootstrap: Option<&str>) -> Option<String> {
    let by_profile = || profile::is_flagged().then(local_broker);
    bootstrap.map(str::to_owned).or_else(by_profile)
}
