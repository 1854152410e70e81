//! Pages of lists. A cursor is the sort key of the last item, so items that come or go between two
//! pages shift nothing.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use streambus_client::blocking::Client;
use streambus_client::gathered::{Gap, Gathered};
use streambus_operations::OperationError;
use streambus_operations::results::Missing;
use utoipa::{IntoParams, ToSchema};

use crate::ApiError;

const LIMIT_DEFAULT: usize = 100;
const LIMIT_MAX: usize = 1_000;

/// Which page of a list.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct Paging {
    /// The most items. The default is 100.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<usize>,
    /// `next_cursor` of the page before. Repeat the other parameters with it.
    pub(crate) cursor: Option<String>,
}

/// A part of a list.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Page<T> {
    pub(crate) items: Vec<T>,
    /// The number of items on all pages.
    total: usize,
    /// Null on the last page.
    next_cursor: Option<String>,
    /// What the items or their figures lack. It is left out if they are whole.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) missing: Vec<Missing>,
}

/// Whether a list may lack items. A program that does not know `missing` must not get such a list.
#[derive(Debug, Clone, Copy, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct Wholeness {
    /// If a coordinator does not answer, list the rest and name the gap in `missing`. The default
    /// is 503.
    partial: Option<bool>,
}

impl Wholeness {
    /// Gathers items. It waits for the missing ones only if the caller needs all.
    pub(crate) fn gather<T>(
        self,
        client: &mut Client,
        gather: impl FnOnce(&mut Client) -> Result<Gathered<T>, OperationError>,
    ) -> Result<(T, Vec<Gap>), ApiError> {
        Ok(match self.partial {
            Some(true) => client.impatiently(gather)?.partial(),
            _ => (gather(client)?.whole()?, Vec::new()),
        })
    }
}

/// A number as the part of a sort key.
pub(crate) fn padded(number: impl TryInto<u64>) -> String {
    format!("{:020}", number.try_into().unwrap_or(0))
}

/// The sort key of a partition.
pub(crate) fn partition_key(topic: &str, index: i32) -> String {
    format!("{topic} {}", padded(index))
}

/// The parameter `limit`, or its default.
pub(crate) fn checked_limit(limit: Option<usize>) -> Result<usize, ApiError> {
    let limit = limit.unwrap_or(LIMIT_DEFAULT);
    (1..=LIMIT_MAX)
        .contains(&limit)
        .then_some(limit)
        .ok_or_else(|| {
            ApiError::bad_request(format!("limit={limit} is refused: use 1 to {LIMIT_MAX}"))
        })
}

impl Paging {
    pub(crate) fn limit(&self) -> Result<usize, ApiError> {
        checked_limit(self.limit)
    }

    /// The page of these items, in the order of their keys, which must differ.
    pub(crate) fn of<T>(
        &self,
        items: impl IntoIterator<Item = T>,
        key: impl Fn(&T) -> String,
    ) -> Result<Page<T>, ApiError> {
        self.in_order(items, key, false)
    }

    pub(crate) fn in_order<T>(
        &self,
        items: impl IntoIterator<Item = T>,
        key: impl Fn(&T) -> String,
        descends: bool,
    ) -> Result<Page<T>, ApiError> {
        let limit = self.limit()?;
        let after = self.after()?;
        let order = |one: &String, other: &String| {
            if descends {
                other.cmp(one)
            } else {
                one.cmp(other)
            }
        };
        let mut keyed: Vec<(String, T)> = items.into_iter().map(|it| (key(&it), it)).collect();
        let total = keyed.len();
        keyed.retain(|(key, _)| after.as_ref().is_none_or(|after| order(key, after).is_gt()));
        keyed.sort_by(|(one, _), (other, _)| order(one, other));
        let next_cursor =
            (keyed.len() > limit).then(|| URL_SAFE_NO_PAD.encode(&keyed[limit - 1].0));
        Ok(Page {
            items: keyed
                .into_iter()
                .take(limit)
                .map(|(_, item)| item)
                .collect(),
            total,
            next_cursor,
            missing: Vec::new(),
        })
    }

    fn after(&self) -> Result<Option<String>, ApiError> {
        let Some(cursor) = self.cursor.as_ref().filter(|cursor| !cursor.is_empty()) else {
            return Ok(None);
        };
        let bytes = URL_SAFE_NO_PAD.decode(cursor).ok();
        let key = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
        key.map(Some).ok_or_else(wrong_cursor)
    }
}

pub(crate) fn wrong_cursor() -> ApiError {
    ApiError::bad_request("the cursor is refused: pass on one of an earlier answer unchanged")
}

impl<T> Page<T> {
    /// The same page with more gaps.
    pub(crate) fn lacking(mut self, gaps: &[Gap]) -> Page<T> {
        self.missing.extend(gaps.iter().map(Missing::of));
        self
    }

    /// The same page with other items.
    pub(crate) fn with<U>(&self, items: Vec<U>) -> Page<U> {
        Page {
            items,
            total: self.total,
            next_cursor: self.next_cursor.clone(),
            missing: self.missing.clone(),
        }
    }

    pub(crate) fn map<U>(&self, convert: impl FnMut(&T) -> U) -> Page<U> {
        self.with(self.items.iter().map(convert).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_have_each_item_once_although_items_go() {
        for (limit, descends) in (1..=12).flat_map(|limit| [(limit, false), (limit, true)]) {
            let mut left = vec![5, 100, 0, 99, 7, 10, 9, 1_000, 3, 2];
            let mut expected = left.clone();
            let mut seen = Vec::new();
            let mut cursor = None;
            expected.sort_by_key(|number| if descends { -number } else { *number });
            loop {
                let paging = Paging {
                    limit: Some(limit),
                    cursor,
                };
                let page = paging
                    .in_order(left.clone(), |it| padded(*it), descends)
                    .unwrap();
                assert!(!page.items.is_empty() && page.total == left.len());
                left.retain(|number| page.items.last() != Some(number));
                seen.extend(page.items);
                cursor = page.next_cursor;
                if cursor.is_none() {
                    break;
                }
            }
            assert_eq!(seen, expected, "{limit} {descends}");
        }
    }
}
