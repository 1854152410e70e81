//! Changes the level of the running log.

use std::sync::OnceLock;

use tracing_subscriber::{EnvFilter, Registry, reload};

use crate::LogError;

static FILTER: OnceLock<reload::Handle<EnvFilter, Registry>> = OnceLock::new();

/// Wraps the filter of the process's log, so that [`set_level`] can replace it. Events that are
/// turned off still cost nothing, because each place in the code remembers that.
pub(super) fn changeable(filter: EnvFilter) -> reload::Layer<EnvFilter, Registry> {
    let (layer, handle) = reload::Layer::new(filter);
    // A second log is refused later.
    let _ = FILTER.set(handle);
    layer
}

/// Replaces the level of the log, if it has started.
///
/// # Errors
/// If the level is invalid.
pub fn set_level(level: &str) -> Result<(), LogError> {
    let filter = super::filter(level)?;
    if let Some(handle) = FILTER.get() {
        // It fails only if the log has ended.
        let _ = handle.reload(filter);
    }
    Ok(())
}
