//! Finds what belongs to tenants. An ordinary connection does not see it, so a backup lacks it.

use std::collections::BTreeSet;

use streambus_cli::CliError;
use streambus_cli::connect::connect_as;
use streambus_cli::output::count;
use streambus_client::blocking::Client;

use crate::cluster::patiently;
use crate::manifest::SavedUser;
use crate::warnings::{Warnings, some_of};

/// With this client id, an operator sees the topics of tenants as `ID/NAME`.
const ALL_TENANTS_CLIENT: &str = "__all_tenants-backup";

/// Says what the backup lacks, and removes the users of tenants: without its tenant, a restored
/// `ID/NAME` would be a user of the default tenant.
pub(super) fn leave_out(
    client: &mut Client,
    bootstrap: &str,
    users: &mut Vec<SavedUser>,
    omissions: &mut Warnings,
) -> Result<(), CliError> {
    let mut hidden_users = Vec::new();
    if users.iter().any(|user| user.name.contains('/')) {
        let shown: BTreeSet<String> = client
            .describe_users()?
            .into_iter()
            .map(|user| user.name)
            .collect();
        let is_hidden =
            |user: &mut SavedUser| user.name.contains('/') && !shown.contains(&user.name);
        hidden_users.extend(users.extract_if(.., is_hidden).map(|user| user.name));
    }
    let mut topics = patiently(
        &mut connect_as(bootstrap, ALL_TENANTS_CLIENT)?,
        Client::list_topics,
    )?;
    topics.retain(|topic| topic.name.contains('/'));
    let names = topics
        .iter()
        .map(|topic| &*topic.name)
        .chain(hidden_users.iter().map(String::as_str));
    let tenants: BTreeSet<&str> = names.filter_map(|name| name.split('/').next()).collect();
    if !tenants.is_empty() {
        omissions.add(&format!(
            "tenants are not in the backup: it lacks {} and {} of {}, and their groups, ACLs and schemas",
            count(topics.len() as u64, "topic"),
            count(hidden_users.len() as u64, "user"),
            some_of(&tenants.into_iter().collect::<Vec<_>>())
        ));
    }
    Ok(())
}
