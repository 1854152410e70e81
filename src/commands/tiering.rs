//! Opens the store of tiered storage for a node.

use std::sync::Arc;

use streambus::check::{Finding, Verdict};
use streambus::config::CorePlan;
use streambus_objects::{FileStore, KeyRing, StorePatience, StoreRefusal, StoreThreads};
use streambus_settings::Config;
use streambus_telemetry::Registry;

/// The store of `tiering.url`, if that is set. Nothing is sent to it, so it may be away.
fn open(config: &Config) -> Result<Option<FileStore>, String> {
    let Some(url) = &config.tiering.url else {
        return Ok(None);
    };
    let keys = config
        .tiering
        .key_file
        .as_deref()
        .map(KeyRing::read)
        .transpose();
    let keys = keys.map_err(|refusal| format!("tiering.key_file: {refusal}"))?;
    let opened = FileStore::open(
        url,
        config.tiering.instance_credentials,
        keys,
        StorePatience::Seconds,
    );
    opened.map(Some).map_err(|refusal| match refusal {
        StoreRefusal::Invalid(why) => format!("tiering.url: {why}"),
        StoreRefusal::NoCredentials => "tiering.url: S3 needs credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE, or tiering.instance_credentials=true for the role of this machine".to_owned(),
    })
}

/// The same with its threads.
pub(super) fn start(
    config: &Config,
    metrics: &Registry,
) -> Result<Option<Arc<StoreThreads>>, String> {
    let start = |store| {
        StoreThreads::start(
            store,
            config.tiering.key_file.clone(),
            CorePlan::here(config).cores,
            metrics,
        )
    };
    let threads = open(config)?
        .map(start)
        .transpose()
        .map_err(|refused| refused.to_string())?;
    Ok(threads.map(Arc::new))
}

/// What would end a start.
pub(super) fn check(config: &Config) -> Option<Finding> {
    Some(Finding {
        name: "tiering",
        verdict: Verdict::Fail,
        found: open(config).err()?,
        remedy: Some("see ops/manual/tiered-storage.md"),
        is_vital: true,
    })
}
