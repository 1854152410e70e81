//! Views: read-only topics without storage, which show some records of another topic, their base.
//!
//! A view shares the names and ids of topics, but it is no [`crate::Topic`]. So code that places,
//! stores or copies partitions never meets one. `topic_views.rs` has the look-ups that find views.

use core::net::IpAddr;
use std::ops::RangeInclusive;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::acl::USER_PREFIX;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::mirror::MirrorState::{Mirroring, Paused, Stopped};
use streambus_proto::recovery::InternalTopic;
use streambus_proto::tenant;
use streambus_rules::views::{Filter, FilterError, FilterText, entries};
use streambus_settings::layers::ConfigMap;
use streambus_settings::value::list_items;
use streambus_settings::views::{
    HEADER, HEADER_VALUES, KEY_PREFIXES, KEYS, OF, OWNER, OWNER_ADDRESS, is_setting,
};
use streambus_settings::{table, topics};

use super::deleted_owners::{self, DeletedOwner};
use super::mirror_topics::MirrorTopic;
use crate::alteration::{self, Rules};
use crate::apply::{check_new_id, check_new_name, existing_topic};
use crate::derived::AsPlain;
use crate::{
    Alteration, Change, ConfigEdit, ConfigOp, Decide, Image, NodeFile, Record, Refusal, Topic,
    tenant_limits, topic_name,
};

/// The most views of a cluster. Deleting their base removes them in one delta of about 1 MB.
const VIEWS_MAX: usize = 10_000;
/// The most bytes of all definitions. Each core keeps them parsed, which takes up to ten times as
/// much. It is enough for 10,000 views of 50 symbols.
const DEFINITION_BYTES_MAX: usize = 4 << 20;

/// The settings that make the filter.
const FILTER_SETTINGS: [&str; 4] = [KEYS, KEY_PREFIXES, HEADER, HEADER_VALUES];
/// Those of them that are lists.
const LISTS: [&str; 3] = [KEYS, KEY_PREFIXES, HEADER_VALUES];

/// A view, by its own id and that of its base.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ViewDefinition {
    /// The view's stored name.
    pub name: String,
    /// The view serves nothing while this user may not read the base.
    pub owner: ViewOwner,
    /// The settings of the filter.
    #[rkyv(with = AsPlain)]
    pub configs: ConfigMap,
    /// The last link that has created or changed the view, which is its copy. Otherwise empty.
    pub link: String,
}

impl Record for ViewDefinition {
    type Key = (TopicId, TopicId);

    fn of_topic(base: TopicId) -> Option<RangeInclusive<Self::Key>> {
        Some((base, TopicId::ZERO)..=(base, TopicId([u8::MAX; 16])))
    }
}

impl ViewDefinition {
    /// Parses the filter.
    pub(crate) fn filter(&self) -> Result<Filter, FilterError> {
        let text = |name: &str| self.configs.get(name).map(String::as_str);
        Filter::parse(FilterText {
            keys: text(KEYS),
            key_prefixes: text(KEY_PREFIXES),
            header: text(HEADER),
            header_values: text(HEADER_VALUES),
        })
    }

    /// The bytes that count towards [`DEFINITION_BYTES_MAX`].
    fn bytes(&self) -> usize {
        let filter_bytes: usize = self.configs.values().map(String::len).sum();
        filter_bytes + self.owner.user.len()
    }
}

/// The user on whose right to read the base a view depends.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ViewOwner {
    /// The user's name within the view's tenant, without `User:`.
    pub user: String,
    /// The IP address that ACLs with a host are compared with.
    pub address: String,
}

impl ViewOwner {
    /// The owner with this name and address.
    pub fn new(user: &str, address: IpAddr) -> ViewOwner {
        ViewOwner {
            user: user.to_owned(),
            address: address.to_canonical().to_string(),
        }
    }

    /// The owner that a client's values of `view.owner` and `view.owner.address` name.
    ///
    /// # Errors
    /// `INVALID_CONFIG` if they are no user and no IP address.
    pub fn parse(user: &str, address: &str) -> Result<ViewOwner, Refusal> {
        let user = user.trim();
        let user = user.strip_prefix(USER_PREFIX).unwrap_or(user);
        topics::check(OWNER, user)?;
        let Ok(address) = address.trim().parse() else {
            return Err(invalid(format!(
                "{OWNER_ADDRESS}={:?} is no IP address; write it like 10.0.0.1",
                &address[..address.floor_char_boundary(64)]
            )));
        };
        Ok(ViewOwner::new(user, address))
    }

    /// The value of `view.owner`.
    pub fn principal(&self) -> String {
        format!("{USER_PREFIX}{}", self.user)
    }
}

/// Creates a view. The sender has checked the rights.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct CreateView {
    /// The view's stored name.
    pub name: String,
    /// A random id for the view.
    #[rkyv(with = AsPlain)]
    pub id: TopicId,
    /// The stored name of the base.
    pub base: String,
    /// The number of partitions that the client expects, or -1.
    pub partitions: i32,
    /// The number of replicas that the client expects, or -1.
    pub replication_factor: i16,
    /// The owner.
    pub owner: ViewOwner,
    /// The settings of the filter.
    pub configs: Vec<(String, Option<String>)>,
    /// Whether the view is a copy of one whose owner was deleted.
    pub is_owner_deleted: bool,
    /// Whether the sender is the link that mirrors the base.
    pub is_by_link: bool,
}

impl Decide for CreateView {
    const MAY_REPEAT: bool = false;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        check_new_name(image, &self.name)?;
        check_new_id(image, self.id)?;
        for name in [&self.name, &self.base] {
            if topic_name::is_reserved(name) || InternalTopic::named(name).is_some() {
                return Err(internal_name(name));
            }
        }
        if image.view(&self.base).is_some() {
            let message = format!("{OF} names the view {}; name its base", self.base);
            return Err(invalid(message));
        }
        let base = existing_topic(image, &self.base)?;
        let tenant = tenant_of(&self.name);
        if base.tenant() != tenant {
            return Err(invalid(format!(
                "{OF} must name a topic of the view's tenant"
            )));
        }
        self.check_layout(image, base)?;
        let definition = ViewDefinition {
            name: self.name.clone(),
            owner: self.owner.clone(),
            configs: alteration::replaced(&self.configs, &RULES)?,
            link: sending_link(image, base.id, self.is_by_link).unwrap_or_default(),
        };
        check_filter(&definition)?;
        if let Some(id) = tenant {
            tenant_limits::check_growth(image, id, 1, 0)?;
        }
        check_room(image, tenant, 1, definition.bytes())?;
        let key = (base.id, self.id);
        let mut changes = vec![Change::put(key, definition)];
        if self.is_owner_deleted {
            changes.push(Change::put(key, DeletedOwner { is_local: false }));
        }
        Ok(changes)
    }
}

impl CreateView {
    /// Some clients cannot leave these numbers out, so they may repeat those of the base.
    fn check_layout(&self, image: &Image, base: &Topic) -> Result<(), Refusal> {
        let partitions = base.partition_count();
        if ![-1, partitions].contains(&self.partitions) {
            let message = format!(
                "a view has the {partitions} partition(s) of its base, not {}; leave the number out",
                self.partitions
            );
            return Err(Refusal::new(ErrorCode::InvalidPartitions, message));
        }
        let replicas = image.settled_replicas(base.id, 0);
        let asked = self.replication_factor;
        if asked != -1 && usize::try_from(asked) != Ok(replicas) {
            let message = format!(
                "a view has the {replicas} replica(s) of its base, not {asked}; leave the replication factor out"
            );
            return Err(Refusal::new(ErrorCode::InvalidReplicationFactor, message));
        }
        Ok(())
    }
}

/// Changes the filter or the owner of a view. The sender has checked the rights.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AlterView {
    /// The view.
    #[rkyv(with = AsPlain)]
    pub id: TopicId,
    /// The change of the filter's settings.
    pub alteration: Alteration,
    /// The new owner, if it changes.
    pub owner: Option<ViewOwner>,
    /// Whether the owner counts as deleted from now on. Without a value, another user does not, and
    /// the same user counts as before.
    pub is_owner_deleted: Option<bool>,
    /// Whether the sender is the link that mirrors the base.
    pub is_by_link: bool,
}

impl Decide for AlterView {
    const MAY_REPEAT: bool = false;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let view = image.view_by_id(self.id).ok_or_else(|| {
            Refusal::new(
                ErrorCode::UnknownTopicOrPartition,
                "The view does not exist.",
            )
        })?;
        let key = (view.base, view.id);
        let before = &image.table::<ViewDefinition>()[&key];
        if !self.is_by_link {
            refuse_copy(image, view.base, before)?;
        }
        let mut configs = before.configs.clone();
        let mut alteration = self.alteration.clone();
        if let Alteration::Edit(edits) = &mut alteration {
            check_repeats(edits)?;
            for edit in std::mem::take(edits) {
                if let Some(list) = edited_list(&edit, &configs)? {
                    configs.insert(edit.name, list);
                } else {
                    edits.push(edit);
                }
            }
        }
        let after = ViewDefinition {
            name: before.name.clone(),
            owner: self.owner.as_ref().unwrap_or(&before.owner).clone(),
            configs: alteration::altered(&configs, &alteration, &RULES)?,
            link: sending_link(image, view.base, self.is_by_link)
                .unwrap_or_else(|| before.link.clone()),
        };
        check_filter(&after)?;
        let added_bytes = after.bytes().saturating_sub(before.bytes());
        check_room(image, tenant_of(&after.name), 0, added_bytes)?;
        let is_same_user = after.owner.user == before.owner.user;
        let mark = match self.is_owner_deleted {
            None if is_same_user => None,
            Some(true) if is_same_user && image.deleted_owner(view).is_some() => None,
            Some(true) => Some(Change::put(key, DeletedOwner { is_local: false })),
            None | Some(false) => deleted_owners::unmark(image, key),
        };
        Ok([Change::put(key, after)].into_iter().chain(mark).collect())
    }
}

/// The name of the link that has sent a command about a view of this base.
fn sending_link(image: &Image, base: TopicId, is_by_link: bool) -> Option<String> {
    let mirror = image.table::<MirrorTopic>().get(&base)?;
    is_by_link.then(|| mirror.source.link.clone())
}

/// Refuses a change that a link would undo, which could bring a revoked key back. A link follows
/// its copies until their base switches.
fn refuse_copy(image: &Image, base: TopicId, view: &ViewDefinition) -> Result<(), Refusal> {
    let is_followed = image.table::<MirrorTopic>().get(&base).is_some_and(|it| {
        it.source.link == view.link
            && it.source.exists(image)
            && matches!(it.state(), Mirroring | Paused | Stopped)
    });
    if !is_followed {
        return Ok(());
    }
    let ViewDefinition { name, link, .. } = view;
    let remedy = "which would undo this; change it at the source";
    if tenant_of(name).is_some() {
        // A tenant does not see links.
        let message = format!("view {name} follows a link, {remedy}");
        return Err(Refusal::of_tenant(message));
    }
    let message = format!("view {name} follows link {link}, {remedy}");
    Err(Refusal::new(ErrorCode::PolicyViolation, message))
}

const RULES: Rules<'static> = Rules {
    noun: "topic",
    kind: &|name| table::known_topic(name).map(|setting| setting.kind),
    check: &topics::check,
    current: &|_| String::new(),
};

/// Checks that a list is named once. Unlike for a topic, one `Append` and one `Subtract` may go
/// together, so that one change swaps keys.
fn check_repeats(edits: &[ConfigEdit]) -> Result<(), Refusal> {
    use ConfigOp::{Append, Subtract};
    for name in LISTS {
        let of_list = edits.iter().filter(|edit| edit.name == name);
        let ops: Vec<ConfigOp> = of_list.map(|edit| edit.op).collect();
        if !matches!(ops[..], [] | [_] | [Append, Subtract] | [Subtract, Append]) {
            let message = format!(
                "{name} stands more than once; set it, or append to it once and subtract from it once"
            );
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
    }
    Ok(())
}

/// A list of the filter after `Append` or `Subtract`. `None` for any other edit. An entry has
/// several spellings, and subtracting one of them must revoke all.
fn edited_list(edit: &ConfigEdit, before: &ConfigMap) -> Result<Option<String>, Refusal> {
    let list = LISTS.into_iter().find(|name| *name == edit.name);
    let (Some(name), Some(operand), ConfigOp::Append | ConfigOp::Subtract) =
        (list, &edit.value, edit.op)
    else {
        return Ok(None);
    };
    let given = entries(name, operand)?;
    let current = before.get(name).map_or("", String::as_str);
    // `entries` returns a sorted list.
    let is_among = |item: &str, sorted: &[Box<[u8]>]| {
        entries(name, item).is_ok_and(|one| sorted.binary_search(&one[0]).is_ok())
    };
    let mut items = list_items(current);
    if edit.op == ConfigOp::Subtract {
        if items.is_empty() {
            // A success would look like a revocation, although the view still shows the records.
            return Err(invalid(format!(
                "{name} is not set for this view, so nothing can be removed from it; change the settings that its filter has"
            )));
        }
        items.retain(|item| !is_among(item, &given));
    } else {
        let present = entries(name, current).unwrap_or_default();
        let added = list_items(operand).into_iter();
        items.extend(added.filter(|item| !is_among(item, &present)));
    }
    Ok(Some(items.join(",")))
}

/// Checks that the settings are a filter, and nothing else.
fn check_filter(definition: &ViewDefinition) -> Result<(), Refusal> {
    let mut names = definition.configs.keys();
    if let Some(name) = names.find(|name| !FILTER_SETTINGS.contains(&name.as_str())) {
        return Err(invalid(format!(
            "{name} cannot be set for a view, which stores nothing; set it for the base"
        )));
    }
    definition.filter()?;
    Ok(())
}

/// Checks that the cluster has room for more views and bytes. A tenant gets at most half of it.
fn check_room(
    image: &Image,
    tenant: Option<&str>,
    views: usize,
    bytes: usize,
) -> Result<(), Refusal> {
    let all = image.table::<ViewDefinition>().values();
    let excess = |definitions: Vec<&ViewDefinition>, divisor: usize| {
        let views_max = VIEWS_MAX / divisor;
        let bytes_max = DEFINITION_BYTES_MAX / divisor;
        let used_bytes: usize = definitions.iter().map(|one| one.bytes()).sum();
        if definitions.len() + views > views_max {
            return Some(format!("{views_max} views; delete some"));
        }
        (used_bytes + bytes > bytes_max).then(|| {
            format!("{bytes_max} bytes of filters in all views; delete views, or use prefixes")
        })
    };
    if let Some(id) = tenant {
        let own = all.clone().filter(|one| tenant_of(&one.name) == tenant);
        if let Some(limit) = excess(own.collect(), 2) {
            let message = format!("tenant {id} may have at most {limit}");
            return Err(Refusal::of_tenant(message));
        }
    }
    excess(all.collect(), 1).map_or(Ok(()), |limit| {
        let message = format!("a cluster may have at most {limit}");
        Err(Refusal::new(ErrorCode::PolicyViolation, message))
    })
}

/// Checks that a topic with storage has no setting of a view. Such a setting would hide nothing.
pub(crate) fn refuse_view_settings(topic: &str, configs: &ConfigMap) -> Result<(), Refusal> {
    match configs.keys().find(|name| is_setting(name)) {
        None => Ok(()),
        Some(name) => Err(invalid(format!(
            "{name} cannot be set for {topic}, which is no view; create another topic with {OF} and a filter"
        ))),
    }
}

/// The refusal of a change that only a topic with storage can have.
pub fn is_a_view(name: &str) -> Refusal {
    let message = format!("{name} is a view, which follows its base; change the base instead");
    Refusal::new(ErrorCode::InvalidTopicException, message)
}

/// The refusal of a view that has, or shows, a topic of the broker or of a service.
pub fn internal_name(name: &str) -> Refusal {
    invalid(format!(
        "{name} belongs to the broker, so it can be neither a view nor the base of one"
    ))
}

fn tenant_of(stored_name: &str) -> Option<&str> {
    tenant::split(stored_name).map(|(id, _)| id)
}

fn invalid(message: String) -> Refusal {
    Refusal::new(ErrorCode::InvalidConfig, message)
}

impl From<FilterError> for Refusal {
    fn from(error: FilterError) -> Refusal {
        invalid(error.to_string())
    }
}

#[cfg(test)]
mod tests;
