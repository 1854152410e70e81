//! What tenants use of their quotas. One core of the cluster knows a tenant's figures, for all
//! nodes. It replaces all its figures at once, so the series of idle tenants disappear.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    fmt::Write,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use crate::{
    families::{self, Family, Kind},
    registry::Registry,
};

/// One quota of a tenant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QuotaFigure {
    /// Its name.
    pub name: &'static str,
    /// `None` if it is unlimited.
    pub limit: Option<u64>,
    /// What the tenant uses of it.
    pub used: u64,
}

/// The figures of a tenant in the whole cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TenantFigures {
    /// Its id, which needs no escaping.
    pub id: String,
    /// Its quotas.
    pub quotas: Vec<QuotaFigure>,
    /// Bytes that it has produced.
    pub bytes_in: u64,
    /// Bytes that it has fetched.
    pub bytes_out: u64,
    /// The pauses of its connections.
    pub throttled_ms: u64,
    /// How often a count was at its limit.
    pub refusals: u64,
}

impl TenantFigures {
    /// Tenants that are close to a quota come first, in steps of a tenth so that series stay.
    fn rank(&self) -> (Reverse<u64>, &str) {
        let tenths = |quota: &QuotaFigure| {
            let tenths = quota.used.saturating_mul(10).checked_div(quota.limit?)?;
            Some(tenths.min(9))
        };
        let fullest = self.quotas.iter().filter_map(tenths).max();
        (Reverse(fullest.unwrap_or(0)), &self.id)
    }
}

/// Shows the tenants that one core knows.
pub struct CoreTenants {
    registry: Registry,
    core: usize,
}

impl CoreTenants {
    pub(crate) fn new(registry: &Registry, core: usize) -> Self {
        Self {
            registry: registry.clone(),
            core,
        }
    }

    /// Replaces the tenants of this core. A scrape shows at most `tenants_max` of all cores. Takes
    /// the registry's lock.
    pub fn show(&self, tenants: Vec<TenantFigures>, tenants_max: usize) {
        let shown = (tenants_max, Arc::new(tenants));
        let before = self.registry.tenants().lock().insert(self.core, shown);
        // The old figures are freed outside the lock.
        drop(before);
    }
}

type ShownTenants = (usize, Arc<Vec<TenantFigures>>);

/// The tenants of all cores.
#[derive(Default)]
pub(crate) struct TenantRegistry {
    cores: Mutex<BTreeMap<usize, ShownTenants>>,
}

impl TenantRegistry {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<usize, ShownTenants>> {
        // Each change is a single insert, so a panic can't leave it half done.
        self.cores.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Appends all series in Prometheus's text format.
    pub(crate) fn render(&self, out: &mut String) {
        // Cores wait for this lock, so formatting happens outside it.
        let cores: Vec<ShownTenants> = self.lock().values().cloned().collect();
        let mut tenants: Vec<_> = cores.iter().flat_map(|(_, of_core)| &**of_core).collect();
        tenants.sort_by_cached_key(|tenant| TenantFigures::rank(tenant));
        tenants.truncate(cores.first().map_or(0, |(tenants_max, _)| *tenants_max));
        if tenants.is_empty() {
            return;
        }
        let used: fn(&QuotaFigure) -> Option<u64> = |quota| Some(quota.used);
        for (family, value) in [
            (families::TENANT_QUOTA_USED, used),
            (families::TENANT_QUOTA_LIMIT, |quota| quota.limit),
        ] {
            head(out, family);
            for TenantFigures { id, quotas, .. } in &tenants {
                for (quota, value) in quotas.iter().filter_map(|it| Some((it.name, value(it)?))) {
                    let name = family.name;
                    let _ = writeln!(out, "{name}{{tenant=\"{id}\",quota=\"{quota}\"}} {value}");
                }
            }
            out.push('\n');
        }
        let bytes_in: fn(&TenantFigures) -> String = |it| it.bytes_in.to_string();
        for (family, value) in [
            (families::TENANT_BYTES_IN, bytes_in),
            (families::TENANT_BYTES_OUT, |it| it.bytes_out.to_string()),
            (families::TENANT_THROTTLED, |it| {
                format!("{}.{:03}", it.throttled_ms / 1_000, it.throttled_ms % 1_000)
            }),
            (families::TENANT_REFUSALS, |it| it.refusals.to_string()),
        ] {
            head(out, family);
            for tenant in &tenants {
                let name = family.name;
                let id = &tenant.id;
                let _ = writeln!(out, "{name}{{tenant=\"{id}\"}} {}", value(tenant));
            }
            out.push('\n');
        }
    }
}

fn head(out: &mut String, family: Family) {
    let kind = match family.kind {
        Kind::Counter => "counter",
        _ => "gauge",
    };
    // Writing to a string does not fail.
    let _ = writeln!(out, "# HELP {} {}", family.name, family.help);
    let _ = writeln!(out, "# TYPE {} {kind}", family.name);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scrape_shows_the_tenants_that_are_closest_to_a_quota() {
        let registry = Registry::new();
        let tenant = |id: &str, limit, used| TenantFigures {
            id: id.to_owned(),
            quotas: vec![QuotaFigure {
                name: "topics",
                limit,
                used,
            }],
            throttled_ms: 1_050,
            ..TenantFigures::default()
        };
        let first = vec![tenant("a", None, 50), tenant("b", Some(10), 1)];
        CoreTenants::new(&registry, 0).show(first, 2);
        CoreTenants::new(&registry, 1).show(vec![tenant("c", Some(2), 2)], 2);
        let text = registry.render();
        for line in [
            "streambus_tenant_quota_used{tenant=\"c\",quota=\"topics\"} 2\n",
            "streambus_tenant_quota_limit{tenant=\"b\",quota=\"topics\"} 10\n",
            "streambus_tenant_throttled_seconds_total{tenant=\"b\"} 1.050\n",
        ] {
            assert!(text.contains(line), "{line} in {text}");
        }
        assert!(!text.contains("tenant=\"a\""), "{text}");
    }
}
