//! The entities of the type `ip` in the APIs of client quotas.

use std::net::IpAddr;

use streambus_metadata::commands::AlterAddressQuota;
use streambus_metadata::tables::AddressQuota;
use streambus_metadata::tables::address_quotas::ADDRESS_QUOTA_KEY;
use streambus_metadata::{Command, Refusal};

use super::{asked, described, invalid, shown};

pub(super) const ENTITY_TYPE: &str = "ip";

/// The one spelling of an address that is stored.
pub(super) fn canonical(name: &str) -> Result<String, Refusal> {
    let address = name.parse::<IpAddr>().map_err(|_| {
        invalid(format!(
            "\"{}\" is no IP address; names and ranges have no quotas",
            shown(name)
        ))
    })?;
    Ok(address.to_canonical().to_string())
}

pub(super) fn entry_of(
    address: Option<String>,
    quota: AddressQuota,
) -> described::EntryData<'static> {
    let entity = described::EntityData {
        entity_type: ENTITY_TYPE.into(),
        entity_name: address.map(Into::into),
    };
    let value = described::ValueData {
        key: ADDRESS_QUOTA_KEY.into(),
        value: quota.connections_per_second.into(),
    };
    described::EntryData {
        entity: vec![entity].into(),
        values: vec![value].into(),
    }
}

pub(super) fn command_of(
    address: Option<String>,
    entry: &asked::EntryData<'_>,
) -> Result<Command, Refusal> {
    let only = entry
        .ops
        .iter()
        .next()
        .filter(|op| entry.ops.len() == 1 && op.key == ADDRESS_QUOTA_KEY);
    let op = only.ok_or_else(|| {
        invalid(format!(
            "an ip has only the quota {ADDRESS_QUOTA_KEY}; name it once"
        ))
    })?;
    let is_whole = (1.0..=f64::from(i32::MAX)).contains(&op.value) && op.value.fract() == 0.0;
    if !is_whole && !op.remove {
        return Err(invalid(format!(
            "{ADDRESS_QUOTA_KEY} is {}; use a whole number from 1 to {}",
            op.value,
            i32::MAX
        )));
    }
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "checked above"
    )]
    let connections_per_second = op.value as u32;
    let quota = (!op.remove).then_some(AddressQuota {
        connections_per_second,
    });
    Ok(AlterAddressQuota { address, quota }.into())
}
