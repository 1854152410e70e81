//! A record in a tenant's topic may have the header `tenant-id` only with the id of that tenant.
//! The header never decides where a record goes. Its readers can rely on it.

use std::pin::Pin;
use std::rc::Rc;

use streambus_proto::records::{BatchView, Codec, Record};
use streambus_proto::tenant::TENANT_HEADER;
use streambus_proto::validation::{
    BatchValidator, RecordVerdict, RegistryUnavailable, TopicValidation,
};

/// The most records and headers that are checked at once, at about 20 ns each.
const CHECKED_AT_ONCE_MAX: usize = 5_000;

fn names_other(record: &Record<'_>, tenant: &str) -> bool {
    let mut headers = record.headers.iter();
    headers.any(|it| it.key == TENANT_HEADER.as_bytes() && it.value != Some(tenant.as_bytes()))
}

/// Whether a batch needs no pass over its records, and so need not wait in its partition's line.
pub(super) fn passes_at_once(topic: &TopicValidation, records: &[u8]) -> bool {
    let (Some(tenant), Ok((batch, _))) = (topic.tenant(), BatchView::split_first(records)) else {
        return false;
    };
    if topic.has_schemas() || batch.codec() != Ok(Codec::None) {
        return false;
    }
    let mut checked = 0;
    let mut is_sound = |record: Record<'_>| {
        checked += 1 + record.headers.len();
        checked <= CHECKED_AT_ONCE_MAX && !names_other(&record, tenant)
    };
    let records = batch.records_in(batch.body());
    records.is_ok_and(|mut records| records.all(|record| record.is_ok_and(&mut is_sound)))
}

/// Checks the header of each record, and then its schema if the topic asks for that.
pub(super) struct TenantHeaderCheck {
    pub(super) tenant: String,
    pub(super) schemas: Option<Rc<dyn BatchValidator>>,
}

impl BatchValidator for TenantHeaderCheck {
    fn check(&self, record: &Record<'_>) -> RecordVerdict {
        if names_other(record, &self.tenant) {
            return RecordVerdict::Invalid(format!(
                "its header {TENANT_HEADER} does not name the topic's tenant; leave it out, or set it to {}",
                self.tenant
            ));
        }
        let unchecked = RecordVerdict::Valid(record.headers.len());
        let schemas = self.schemas.as_ref();
        schemas.map_or(unchecked, |schemas| schemas.check(record))
    }

    fn look_up(self: Rc<Self>) -> Pin<Box<dyn Future<Output = Result<(), RegistryUnavailable>>>> {
        match &self.schemas {
            Some(schemas) => Rc::clone(schemas).look_up(),
            None => Box::pin(std::future::ready(Ok(()))),
        }
    }
}
