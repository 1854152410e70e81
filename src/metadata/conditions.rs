//! The controller's part of `append.conditions`. A conditional append is safe only if no offset is
//! assigned twice. So the topic may have no setting that can lose acknowledged records.

use streambus_planted as planted;
use streambus_proto::conditions::APPEND_CONDITIONS;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::recovery::{InternalTopic, is_query_state};
use streambus_settings::caching::{self, WRITE_CACHING};
use streambus_settings::conditions::mode;
use streambus_settings::layers::ConfigMap;
use streambus_settings::topics::UNCLEAN_ELECTION;

use crate::Refusal;

/// Checks that a topic with conditional appends may have them. An inherited unclean election needs
/// no check: [`crate::tables::SafeDefaults::resolve`] turns it off for such a topic.
pub(super) fn check(name: &str, configs: &ConfigMap) -> Result<(), Refusal> {
    if planted::on("conditions-with-reused-offsets") {
        return Ok(());
    }
    if !mode(configs).is_on() {
        return Ok(());
    }
    let cached = caching::mode(configs).map(|mode| (WRITE_CACHING, mode.value()));
    let unclean = configs
        .get(UNCLEAN_ELECTION)
        .filter(|it| caching::is_on(it));
    let unclean = unclean.map(|_| (UNCLEAN_ELECTION, "true"));
    let why = if InternalTopic::named(name).is_some() || is_query_state(name) {
        "is refused for an internal topic, whose writers name no offsets".to_owned()
    } else if let Some((other, value)) = cached.or(unclean) {
        format!(
            "can't be combined with {other}={value}, which may give an offset to a second record; choose one of them"
        )
    } else {
        return Ok(());
    };
    let message = format!("{APPEND_CONDITIONS} {why}");
    Err(Refusal::new(ErrorCode::InvalidConfig, message))
}
