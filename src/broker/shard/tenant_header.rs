//! A record in a tenant's topic may have the header `tenant-id` only with the id of that tenant, so
//! that consumers can rely on the header. The header never decides where a record goes.

use std::pin::Pin;
use std::rc::Rc;

use streambus_proto::records::{BatchView, Codec, Record};
use streambus_proto::tenant::TENANT_HEADER;
use streambus_proto::validation::{
    BatchValidator, RecordVerdict, RegistryUnavailable, TopicValidation,
};

/// The most records and headers that are checked at once, at about 20 ns each.
const CHECKED_AT_ONCE_MAX: usize = 5_000;

fn names_other_tenant(record: &Record<'_>, tenant: &str) -> bool {
    let mut headers = record.headers.iter();
    headers.any(|it| it.key == TENANT_HEADER.as_bytes() && it.value != Some(tenant.as_bytes()))
}

/// Whether a batch passes validation without a yield, and so need not wait in its partition's line.
/// Only a small, uncompressed batch for a topic without schemas can. `false` is no refusal: the
/// full validation then decides.
pub(super) fn passes_at_once(topic: &TopicValidation, records: &[u8]) -> bool {
    let (Some(tenant), Ok((batch, _))) = (topic.tenant(), BatchView::split_first(records)) else {
        return false;
    };
    if topic.has_schemas() || batch.codec() != Ok(Codec::None) {
        return false;
    }
    let Ok(records) = batch.records_in(batch.body()) else {
        return false;
    };
    let mut checked = 0;
    for record in records {
        let Ok(record) = record else { return false };
        checked += 1 + record.headers.len();
        if checked > CHECKED_AT_ONCE_MAX || names_other_tenant(&record, tenant) {
            return false;
        }
    }
    true
}

/// Checks the header of each record, and then its schema if the topic asks for that.
pub(super) struct TenantHeaderCheck {
    pub(super) tenant: String,
    pub(super) schemas: Option<Rc<dyn BatchValidator>>,
}

impl BatchValidator for TenantHeaderCheck {
    fn check(&self, record: &Record<'_>) -> RecordVerdict {
        if names_other_tenant(record, &self.tenant) {
            return RecordVerdict::Invalid(format!(
                "its header {TENANT_HEADER} does not name the topic's tenant; leave it out, or set it to {}",
                self.tenant
            ));
        }
        match &self.schemas {
            Some(schemas) => schemas.check(record),
            None => RecordVerdict::Valid(record.headers.len()),
        }
    }

    fn look_up(self: Rc<Self>) -> Pin<Box<dyn Future<Output = Result<(), RegistryUnavailable>>>> {
        match &self.schemas {
            Some(schemas) => Rc::clone(schemas).look_up(),
            None => Box::pin(std::future::ready(Ok(()))),
        }
    }
}
