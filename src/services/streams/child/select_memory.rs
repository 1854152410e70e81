//! The memory that all `SELECT`s of the SQL process share.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use streambus_runtime::lock;
use streambus_settings::units::bytes;

use crate::error::{RefusalKind, Result};

/// Above its limit, `SELECT`s of the tenant with the most fail, before the process does.
pub(super) struct SelectMemory {
    bytes_max: u64,
    /// Only those that hold any.
    of_tenants: Mutex<BTreeMap<Option<String>, u64>>,
}

/// What one `SELECT` holds, until this is dropped.
pub(super) struct MemoryClaim {
    all: Arc<SelectMemory>,
    tenant: Option<String>,
    bytes: u64,
}

impl SelectMemory {
    pub(super) fn new(bytes_max: u64) -> Arc<SelectMemory> {
        Arc::new(SelectMemory {
            bytes_max,
            of_tenants: Mutex::default(),
        })
    }

    pub(super) fn claim(self: &Arc<Self>, tenant: Option<String>) -> MemoryClaim {
        MemoryClaim {
            all: Arc::clone(self),
            tenant,
            bytes: 0,
        }
    }
}

impl MemoryClaim {
    /// Fails if this `SELECT` must end.
    pub(super) fn set(&mut self, held: u64) -> Result<()> {
        let mut sums = lock(&self.all.of_tenants);
        let bytes_max = self.all.bytes_max;
        let own = sums.remove(&self.tenant).unwrap_or(0) + held - self.bytes;
        self.bytes = held;
        sums.extend((own > 0).then(|| (self.tenant.clone(), own)));
        if held > 0 && sums.values().sum::<u64>() > bytes_max && sums.values().max() == Some(&own) {
            return Err(RefusalKind::Unavailable.because(format!(
                "the SELECTs on this node hold more than {}, and those of this tenant the most; run fewer at a time, or use `streambus sql`",
                bytes(bytes_max)
            )));
        }
        Ok(())
    }
}

impl Drop for MemoryClaim {
    fn drop(&mut self) {
        let _ = self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_tenant_with_the_most_fails_and_only_until_there_is_room() {
        let all = SelectMemory::new(100);
        let [mut one, mut two, mut other] = ["a", "a", "b"].map(|id| all.claim(Some(id.into())));
        let fits = [one.set(30), two.set(30), other.set(50), one.set(30)].map(|it| it.is_ok());
        assert_eq!(fits, [true, true, true, false]);
        drop(one);
        assert!(two.set(30).is_ok() && other.set(50).is_ok());
        drop((two, other));
        assert!(lock(&all.of_tenants).is_empty());
    }
}
