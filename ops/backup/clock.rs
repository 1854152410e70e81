//! Times in the ids of backups.

use streambus_telemetry::audit::rfc_3339;

/// How the id of a backup from this time begins. Such ids sort by time.
pub(crate) fn id_prefix(ms: i64) -> String {
    rfc_3339(ms).replace(['-', ':', '.'], "")
}

#[cfg(test)]
mod tests {
    use streambus_settings::units::parse_datetime;

    use super::*;

    #[test]
    fn a_printed_time_is_read_as_the_same() {
        assert_eq!(id_prefix(951_827_696_789), "20000229T123456789Z");
        for ms in (0..50_000).map(|day| day * 86_401_001) {
            assert_eq!(parse_datetime(&rfc_3339(ms)), Some(ms));
        }
    }
}
