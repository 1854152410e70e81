//! Requests of administrators: list, describe and delete groups.

use std::borrow::Cow;
use std::ops::Bound;
use std::rc::Rc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::ListGroupsRequest;
use streambus_proto::messages::delete_groups_response::DeletableGroupResult;
use streambus_proto::messages::describe_groups_response::DescribedGroup;
use streambus_proto::messages::list_groups_response::ListedGroup;
use streambus_proto::wire::Array;

use super::group::Group;
use super::offsets::StoredOffset;
use super::{Answer, Caller, Context, Groups, Outcome};

/// From this version on, `DescribeGroups` has an error for groups that do not exist.
const GROUP_NOT_FOUND_FROM: i16 = 6;
/// Kafka's tools print this in place of their own text, which scripts know as the first sentence.
const HAS_MEMBERS: &str = "The group is not empty. Stop its members first.";
/// The most groups that one call of [`Groups::list`] looks at, about 50 µs.
const LISTED_A_STEP: usize = 128;
/// The most names of a filter that are considered. Kafka has fewer than ten states and types.
const FILTER_NAMES_MAX: usize = 32;

/// A part of the list of groups, ordered by id.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Listing {
    /// The groups that match the request.
    pub groups: Vec<ListedGroup<'static>>,
    /// Where the next call continues, if there are more groups.
    pub next: Option<Box<str>>,
}

/// A committed offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position<'a> {
    /// The name of the topic.
    pub topic: &'a str,
    /// The partition.
    pub partition: i32,
    /// The next record that the group reads.
    pub offset: i64,
}

impl Groups {
    /// The groups after `after` in the order of their ids. Those whose offsets a transaction has
    /// ever committed come with their offsets.
    pub fn transactional_offsets<'a>(
        &'a self,
        after: Option<&str>,
    ) -> impl Iterator<
        Item = (
            &'a Rc<str>,
            impl Iterator<Item = StoredOffset<'a>> + use<'a>,
        ),
    > + use<'a> {
        let after = after.map_or(Bound::Unbounded, Bound::Excluded);
        let behind = self.by_id.range::<str, _>((after, Bound::Unbounded));
        behind.map(|(id, entry)| {
            let offsets = entry.is_transactional.then(|| entry.offsets.stored());
            (id, offsets.into_iter().flatten())
        })
    }

    /// The first group after `after` in the order of their ids, with the offsets that it has
    /// committed.
    pub fn next_progress(
        &self,
        after: Option<&str>,
    ) -> Option<(&Rc<str>, impl Iterator<Item = Position<'_>>)> {
        let after = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut behind = self.by_id.range::<str, _>((after, Bound::Unbounded));
        let (id, entry) = behind.next()?;
        let shared = match &entry.group {
            Group::Share(group) => Some(group.positions()),
            _ => None,
        };
        Some((
            id,
            entry
                .offsets
                .positions()
                .chain(shared.into_iter().flatten()),
        ))
    }

    /// The groups after `after` in the order of their ids: id, state and number of members. The
    /// state of a group may take a look at each member.
    pub fn summaries(
        &self,
        after: Option<&str>,
    ) -> impl Iterator<Item = (&Rc<str>, &'static str, usize)> {
        let after = after.map_or(Bound::Unbounded, Bound::Excluded);
        let behind = self.by_id.range::<str, _>((after, Bound::Unbounded));
        behind.map(|(id, entry)| {
            let (state, members) = entry.group.summary();
            (id, state, members)
        })
    }

    /// A part of `ListGroups`: the groups after `after`.
    pub fn list(
        &self,
        caller: &Caller<'_>,
        request: &ListGroupsRequest<'_>,
        after: Option<&str>,
    ) -> Outcome {
        let listing = self.listing(request, after);
        self.answer(caller.ticket, Answer::Listed(listing))
    }

    pub(crate) fn listing(&self, request: &ListGroupsRequest<'_>, after: Option<&str>) -> Listing {
        let states = wanted(&request.states_filter);
        let types = wanted(&request.types_filter);
        let named = |names: &[String], name: &str| {
            names.is_empty() || names.iter().any(|wanted| wanted.eq_ignore_ascii_case(name))
        };
        let after = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut entries = self.by_id.range::<str, _>((after, Bound::Unbounded));
        let mut listing = Listing::default();
        for (id, entry) in entries.by_ref().take(LISTED_A_STEP) {
            let listed = entry.group.listed(id);
            if named(&states, &listed.group_state) && named(&types, &listed.group_type) {
                listing.groups.push(listed);
            }
            listing.next = Some((&**id).into());
        }
        listing.next = listing.next.filter(|_| entries.next().is_some());
        listing
    }

    /// Describes one group of a `DescribeGroups` request.
    pub fn describe(&self, caller: &Caller<'_>, id: &str) -> Outcome {
        let entry = self.by_id.get(id);
        let described = entry.and_then(|entry| entry.group.described(id));
        let described = described.unwrap_or_else(|| {
            let mut dead = DescribedGroup {
                group_id: id.to_owned().into(),
                group_state: "Dead".into(),
                ..DescribedGroup::default()
            };
            if caller.version >= GROUP_NOT_FOUND_FROM {
                dead.error_code = ErrorCode::GroupIdNotFound.into();
                dead.error_message = Some(match entry {
                    Some(_) => format!("Group {id} is not a classic group.").into(),
                    None => format!("Group {id} not found.").into(),
                });
            }
            dead
        });
        let after = entry.map_or(self.last_batch, |entry| entry.last_batch);
        let mut outcome = Outcome {
            after,
            ..Outcome::default()
        };
        outcome
            .answers
            .push(caller.ticket, Answer::Described(described));
        outcome
    }

    /// Deletes one group of a `DeleteGroups` request, with all its offsets. The group must have no
    /// members.
    pub fn delete(&mut self, caller: &Caller<'_>, id: &str, context: &Context<'_>) -> Outcome {
        let answer = |error: ErrorCode| {
            Answer::Deleted(DeletableGroupResult {
                group_id: id.to_owned().into(),
                error_code: error.into(),
                error_message: (error == ErrorCode::NonEmptyGroup).then_some(HAS_MEMBERS.into()),
            })
        };
        let outcome = self.turn(id, context, |entry, turn| {
            entry.end_overdue(turn);
            if entry.group.has_members() {
                turn.answer(caller.ticket, answer(ErrorCode::NonEmptyGroup));
                return;
            }
            entry.offsets.delete_all(turn);
            entry.group.delete(turn);
            turn.answer(caller.ticket, answer(ErrorCode::None));
        });
        outcome.unwrap_or_else(|| self.answer(caller.ticket, answer(ErrorCode::GroupIdNotFound)))
    }
}

/// The names in a filter of `ListGroups`.
fn wanted(filter: &Array<'_, Cow<'_, str>>) -> Vec<String> {
    let names = filter.iter().take(FILTER_NAMES_MAX);
    names.map(|name| name.trim().to_owned()).collect()
}
