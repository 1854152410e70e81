//! A core's compiled subscriptions to the metrics of clients.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use streambus_broker_shard::Shard;
use streambus_metadata::MetadataIndex;
use streambus_metadata::tables::MetricSubscription;
use streambus_rules::client_metrics::{ClientSelector, CompiledSubscription};
use streambus_settings::clients::{INTERVAL, MATCH, METRICS};
use streambus_settings::layers::ConfigMap;
use streambus_settings::value::list_items;
use streambus_shards::yield_if_needed;

/// Each subscription with the settings that it was compiled from.
pub(crate) type CompiledSubscriptions = Rc<Vec<Rc<(ConfigMap, CompiledSubscription)>>>;

/// Compiles a subscription when a client first needs it.
#[derive(Default)]
pub(crate) struct SubscriptionCache {
    compiled: RefCell<CompiledSubscriptions>,
    /// The metadata that `compiled` is from.
    index: Cell<Option<MetadataIndex>>,
}

impl SubscriptionCache {
    /// The subscriptions in the core's metadata, in the order of their names.
    pub(crate) async fn current(&self, shard: &Shard) -> CompiledSubscriptions {
        let known = Rc::clone(&self.compiled.borrow());
        let index = shard.image(|it| it.index());
        if self.index.get() == Some(index) {
            return known;
        }
        let stored: Vec<ConfigMap> = shard.image(|image| {
            let records = image.table::<MetricSubscription>().values();
            records.map(|it| it.configs.clone()).collect()
        });
        let mut all = Vec::with_capacity(stored.len());
        for configs in stored {
            // Another request may have compiled it meanwhile.
            let found = self
                .compiled
                .borrow()
                .iter()
                .find(|it| it.0 == configs)
                .cloned();
            if let Some(same) = found {
                all.push(same);
            } else if let Some(compiled) = compile(&configs).await {
                all.push(Rc::new((configs, compiled)));
            }
        }
        let all = Rc::new(all);
        self.compiled.replace(Rc::clone(&all));
        self.index.set(Some(index));
        all
    }
}

/// `None` for a pattern that only a later release knows. That subscription selects no client here.
async fn compile(configs: &ConfigMap) -> Option<CompiledSubscription> {
    let items = |name| configs.get(name).map_or_else(Vec::new, |it| list_items(it));
    let mut selectors = Vec::new();
    for item in items(MATCH) {
        selectors.push(ClientSelector::parse(item).ok()?);
        yield_if_needed().await;
    }
    let interval_ms = configs.get(INTERVAL).and_then(|it| it.trim().parse().ok());
    let interval = interval_ms.map_or(Duration::MAX, Duration::from_millis);
    Some(CompiledSubscription::new(
        &items(METRICS),
        interval,
        selectors,
    ))
}
