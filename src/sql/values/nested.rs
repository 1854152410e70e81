//! Lists and objects, as JSON text or with typed parts.
//!
//! Typed ones are packed in the bytes of `codec.rs`, so a part is borrowed and a size is known. A
//! list is its items. An object is the value that it stands for or NULL, and then its members. A
//! member is its name, its synonyms as one run of bytes, and its value.

use super::codec::{self, Reader};
use super::{Value, json};

/// How well a name matches. The best member wins, even if it is NULL.
#[derive(Debug, Clone, Copy, PartialEq, PartialOrd)]
pub(crate) enum Likeness {
    None,
    Synonym,
    OtherCase,
    Same,
}

impl Likeness {
    #[inline]
    pub(crate) fn of<'a>(
        wanted: &str,
        name: &str,
        synonyms: impl IntoIterator<Item = &'a [u8]>,
    ) -> Likeness {
        if wanted == name {
            Likeness::Same
        } else if wanted.eq_ignore_ascii_case(name) {
            Likeness::OtherCase
        } else if synonyms
            .into_iter()
            .any(|one| one.eq_ignore_ascii_case(wanted.as_bytes()))
        {
            Likeness::Synonym
        } else {
            Likeness::None
        }
    }

    /// As [`Likeness::of`], for a name that matches nothing in another case.
    #[inline]
    pub(crate) fn exactly<'a>(
        wanted: &str,
        name: &str,
        synonyms: impl IntoIterator<Item = &'a [u8]>,
    ) -> Likeness {
        if wanted == name {
            Likeness::Same
        } else if synonyms.into_iter().any(|one| one == wanted.as_bytes()) {
            Likeness::Synonym
        } else {
            Likeness::None
        }
    }

    /// Whether it replaces the best so far. Of two members with the same name, the last counts.
    #[inline]
    pub(crate) fn beats(self, best: Likeness) -> bool {
        self > best || self == Likeness::Same
    }
}

pub(crate) struct Member<'a> {
    pub(crate) name: &'a str,
    synonyms: &'a [u8],
    pub(crate) value: Value<'a>,
}

impl<'a> Member<'a> {
    pub(super) fn take(reader: &mut Reader<'a>) -> Option<Member<'a>> {
        Some(Member {
            name: str::from_utf8(reader.bytes()?).ok()?,
            synonyms: reader.bytes()?,
            value: reader.part()?,
        })
    }

    pub(crate) fn likeness(&self, wanted: &str) -> Likeness {
        let mut synonyms = Reader(self.synonyms);
        Likeness::of(wanted, self.name, std::iter::from_fn(|| synonyms.bytes()))
    }

    /// Whether it has exactly this name, or has had it.
    pub(crate) fn is_called(&self, wanted: &str) -> bool {
        let mut synonyms = Reader(self.synonyms);
        let synonyms = std::iter::from_fn(|| synonyms.bytes());
        Likeness::exactly(wanted, self.name, synonyms) != Likeness::None
    }
}

/// Begins a member. Its value follows.
pub(crate) fn put_name(name: &str, synonyms: &[String], out: &mut Vec<u8>) {
    let mut others = Vec::new();
    for synonym in synonyms {
        codec::put_bytes(synonym.as_bytes(), &mut others);
    }
    codec::put_bytes(name.as_bytes(), out);
    codec::put_bytes(&others, out);
}

pub(crate) fn members(packed: &[u8]) -> impl Iterator<Item = Member<'_>> {
    let mut reader = Reader(packed);
    reader.part();
    std::iter::from_fn(move || Member::take(&mut reader))
}

pub(crate) fn items(packed: &[u8]) -> impl Iterator<Item = Value<'_>> {
    let mut reader = Reader(packed);
    std::iter::from_fn(move || reader.part())
}

pub(crate) fn list(values: &[Value<'_>]) -> Value<'static> {
    let mut out = Vec::with_capacity(12 * values.len());
    for value in values {
        codec::put_value(value, &mut out);
    }
    Value::List(out.into())
}

impl Value<'_> {
    pub(crate) fn is_nested(&self) -> bool {
        matches!(self, Value::Json(_) | Value::List(_) | Value::Struct(_))
    }

    /// The decimal or date that a Protobuf message stands for, or a difference without its unit.
    #[inline]
    pub(crate) fn meaning(&self) -> Option<Value<'static>> {
        let packed = match self {
            Value::Struct(packed) => packed,
            Value::Elapsed(length) => return Some(length.plain()),
            _ => return None,
        };
        Reader(packed)
            .part()
            .filter(|it| !it.is_null())
            .map(Value::into_owned)
    }

    /// Visits the items of a list, and counts them. `None` for anything else.
    pub(crate) fn each_item<'a>(&'a self, mut visit: impl FnMut(Value<'a>)) -> Option<usize> {
        match self {
            Value::Json(text) => json::items(text, |_, item| visit(json::parse(item))),
            Value::List(packed) => Some(items(packed).fold(0, |count, item| {
                visit(item);
                count + 1
            })),
            _ => None,
        }
    }

    /// Visits the members of an object. `None` for anything else.
    pub(crate) fn each_member<'a>(&'a self, mut visit: impl FnMut(&str, Value<'a>)) -> Option<()> {
        match self {
            Value::Json(text) => {
                json::members(text, |name, value| visit(name, json::parse(value))).ok()
            }
            Value::Struct(packed) => {
                members(packed).for_each(|one| visit(one.name, one.value));
                Some(())
            }
            _ => None,
        }
    }

    /// Whether it is an object with a member of exactly this name.
    pub(crate) fn has_member(&self, wanted: &str) -> bool {
        let mut is_found = false;
        match self {
            Value::Struct(packed) => is_found = members(packed).any(|it| it.is_called(wanted)),
            Value::Json(text) => _ = json::members(text, |name, _| is_found |= name == wanted),
            _ => {}
        }
        is_found
    }

    /// The same in any case.
    pub(crate) fn has_member_like(&self, wanted: &str) -> bool {
        if let Value::Struct(packed) = self {
            return members(packed).any(|it| it.likeness(wanted) != Likeness::None);
        }
        let mut is_found = false;
        self.each_member(|name, _| is_found |= name.eq_ignore_ascii_case(wanted));
        is_found
    }

    /// The number of items of a list.
    pub(crate) fn length(&self) -> Option<usize> {
        match self {
            Value::Json(text) => json::items(text, |_, _| ()),
            other => other.each_item(drop),
        }
    }
}

impl<'a> Value<'a> {
    /// A member of an object by its name, or an item of a list counted from 1 or from -1.
    pub(crate) fn get(&self, key: &Value<'_>) -> Value<'a> {
        use std::borrow::Cow::{Borrowed, Owned};
        let index = |place: i64| {
            let steps = usize::try_from(place.unsigned_abs()).ok()?;
            if place < 0 {
                self.length()?.checked_sub(steps)
            } else {
                steps.checked_sub(1)
            }
        };
        match (self, key) {
            (_, Value::Elapsed(place)) => self.get(&place.plain()),
            (Value::Json(Owned(_)) | Value::List(Owned(_)) | Value::Struct(Owned(_)), _) => {
                self.view().get(key).into_owned()
            }
            (Value::Json(Borrowed(text)), Value::Text(name)) => json::member(text, name),
            (Value::Json(Borrowed(text)), Value::Int(place)) => index(*place)
                .and_then(|index| json::item(text, index))
                .unwrap_or_default(),
            (Value::List(Borrowed(packed)), Value::Int(place)) => index(*place)
                .and_then(|index| items(packed).nth(index))
                .unwrap_or_default(),
            (Value::Struct(Borrowed(packed)), Value::Text(name)) => {
                let mut best = (Likeness::None, Value::Null);
                for member in members(packed) {
                    let likeness = member.likeness(name);
                    if likeness.beats(best.0) {
                        best = (likeness, member.value);
                    }
                }
                best.1
            }
            _ => Value::Null,
        }
    }
}
