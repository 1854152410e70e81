//! Explains why a restored topic keeps records that are older than its retention.

use streambus_client::blocking::ConfigEntry;
use streambus_settings::restore_hold::{HOLD_MS_MIN, RESTORE_HOLD, RestoreHold};
use streambus_settings::topics::RETENTION_MS;
use streambus_telemetry::audit::rfc_3339;
use streambus_telemetry::now_ms;

/// `None` if the topic has no hold, or its hold has run out.
pub(super) fn note(topic: &str, configs: &[ConfigEntry]) -> Option<String> {
    let value = |name: &str| configs.iter().find(|it| it.name == name)?.value.as_deref();
    let hold = RestoreHold::parse(value(RESTORE_HOLD)?)?;
    let limits = [RETENTION_MS, "min.compaction.lag.ms"].map(|name| value(name)?.parse().ok());
    let end_ms = hold.end_ms(limits.into_iter().flatten().max()?);
    (now_ms() < end_ms).then(|| {
        format!(
            "restored records did not age from {} to {}, and {RETENTION_MS} deletes nothing before {}; `streambus topic alter {topic} --unset {RESTORE_HOLD}` ends that",
            rfc_3339(hold.saved_ms),
            rfc_3339(hold.restored_ms),
            rfc_3339(hold.restored_ms.saturating_add(HOLD_MS_MIN)),
        )
    })
}
