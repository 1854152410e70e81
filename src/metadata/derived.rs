//! Encodings that are derived from a type, for the metadata log and for messages between nodes.
//!
//! A type that derives `rkyv::Archive`, `rkyv::Serialize` and `rkyv::Deserialize` is [`Derived`].
//! Bytes are validated before they are read. They have no checksum of their own, because the
//! journal or the frame around them has one.
//!
//! Any change of a type changes its bytes, even a new variant of an enum in it. So each type has a
//! number of its own in a list ([`derived_enum`](crate::derived_enum)), and a changed type gets a
//! new number after a release. Its [`Golden`] bytes show an accidental change.

mod tests;

use std::collections::BTreeMap;
use std::fmt::Debug;

use rkyv::api::high::{HighDeserializer, HighSerializer, HighValidator};
use rkyv::bytecheck::CheckBytes;
use rkyv::rancor::{Failure, Fallible};
use rkyv::ser::allocator::ArenaHandle;
use rkyv::util::AlignedVec;
use rkyv::with::{ArchiveWith, DeserializeWith, SerializeWith};
use rkyv::{Archive, Deserialize, Place, Serialize};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicId};
use streambus_proto::partition::PartitionKey;

use super::codec::{Bytes, put_bytes};
use super::delta::MetadataIndex;
use super::node::NodeId;

/// A type that derives its encoding. The type must not be recursive, and must not contain `Rc`,
/// `Arc` or a map. See [`AsPlain`] for maps.
pub trait Derived: Sized {
    /// The bytes of the value.
    fn to_archive(&self) -> Vec<u8>;

    /// Decodes a value from exactly these bytes. `None` if they are invalid.
    fn from_archive(bytes: &[u8]) -> Option<Self>;
}

impl<T> Derived for T
where
    T: Archive + for<'a> Serialize<HighSerializer<AlignedVec, ArenaHandle<'a>, Failure>>,
    T::Archived:
        for<'a> CheckBytes<HighValidator<'a, Failure>> + Deserialize<T, HighDeserializer<Failure>>,
{
    fn to_archive(&self) -> Vec<u8> {
        let bytes = rkyv::to_bytes::<Failure>(self);
        bytes.expect("no request has 2 GiB").to_vec()
    }

    fn from_archive(bytes: &[u8]) -> Option<T> {
        rkyv::from_bytes::<T, Failure>(bytes).ok()
    }
}

/// An enum of derived types, as [`derived_enum`](crate::derived_enum) declares it.
pub trait Numbered: Sized {
    /// The numbers of all types.
    const NUMBERS: &'static [u16];

    /// The number of this value's type.
    fn number(&self) -> u16;

    /// The first cluster version that may write or send this value.
    fn version(&self) -> u8;

    /// The bytes of the value, without its number.
    fn body(&self) -> Vec<u8>;

    /// Decodes the value with this number and body. `None` if either is invalid.
    fn from_body(number: u16, body: &[u8]) -> Option<Self>;

    /// Appends the number, the length and the body to `out`.
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.number().to_le_bytes());
        put_bytes(out, &self.body());
    }

    /// Decodes a value. `None` if the bytes are invalid.
    fn take(bytes: &mut Bytes<'_>) -> Option<Self> {
        Self::from_body(bytes.u16()?, bytes.bytes()?)
    }
}

/// A value and the bytes that it has in every release. Implement this only for tests.
pub trait Golden {
    /// The bytes of the sample. For a new type, write `b""`: the failing test prints the bytes.
    const BYTES: &'static [u8];

    /// A value in which no field is empty or zero.
    fn sample() -> Self;
}

/// Compares bytes with those that a release has written.
///
/// # Panics
/// If they differ. The message has the new bytes as a literal.
#[track_caller]
pub fn assert_golden(what: &str, bytes: &[u8], golden: &[u8]) {
    assert!(
        bytes == golden,
        "the bytes of {what} differ from its golden ones, which never change after a release: b\"{}\"",
        bytes.escape_ascii()
    );
}

/// A line for [`assert_golden_lines`]: the first word that `value` prints, and the bytes in hex.
pub fn golden_line(value: &dyn Debug, bytes: &[u8]) -> String {
    let printed = format!("{value:?}");
    let mut words = printed.split(|c: char| !c.is_alphanumeric());
    let name = words.find(|word| !word.is_empty()).unwrap_or_default();
    let hex: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{name} {}", hex.concat())
}

/// Checks that the encoders still write each line of a file, except its comments.
///
/// # Panics
/// If a line is missing, or the file has no line. The message has what the encoders write.
#[track_caller]
pub fn assert_golden_lines(written: impl IntoIterator<Item = String>, file: &str) {
    let written: Vec<String> = written.into_iter().collect();
    let mut golden = file
        .lines()
        .filter(|line| !line.starts_with('#'))
        .peekable();
    let has_lines = golden.peek().is_some();
    let lost = golden.find(|line| written.iter().all(|one| one != line));
    assert!(
        has_lines && lost.is_none(),
        "golden bytes never change after a release, and {lost:?} is not among:\n{}\n",
        written.join("\n")
    );
}

/// Whether no number occurs twice.
pub const fn are_distinct(mut numbers: &[u16]) -> bool {
    while let [first, rest @ ..] = numbers {
        let mut at = 0;
        while at < rest.len() {
            if rest[at] == *first {
                return false;
            }
            at += 1;
        }
        numbers = rest;
    }
    true
}

/// Declares an enum of [`Derived`] types. Each line, `NUMBER => Variant(Type) since VERSION;`,
/// yields the encoder, the decoder, a test of the [`Golden`] bytes and a test with mutations.
#[macro_export]
macro_rules! derived_enum {
    (
        $(#[$doc:meta])*
        $vis:vis enum $list:ident {
            $($(#[$when:meta])* $number:literal => $name:ident($type:ty) since $version:literal;)*
        }
    ) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        #[allow(missing_docs, reason = "each type has its own")]
        $vis enum $list {
            $($(#[$when])* $name(Box<$type>),)*
        }

        $(
            $(#[$when])*
            impl From<$type> for $list {
                fn from(value: $type) -> $list {
                    $list::$name(Box::new(value))
                }
            }
        )*

        #[allow(unused_variables, clippy::match_same_arms, reason = "a list may be empty")]
        impl $crate::derived::Numbered for $list {
            const NUMBERS: &'static [u16] = &[$($(#[$when])* $number,)*];

            fn number(&self) -> u16 {
                match *self {
                    $($(#[$when])* $list::$name(_) => $number,)*
                }
            }

            fn version(&self) -> u8 {
                match *self {
                    $($(#[$when])* $list::$name(_) => $version,)*
                }
            }

            fn body(&self) -> Vec<u8> {
                match *self {
                    $($(#[$when])* $list::$name(ref value) => {
                        <$type as $crate::derived::Derived>::to_archive(value)
                    })*
                }
            }

            fn from_body(number: u16, body: &[u8]) -> Option<$list> {
                match number {
                    $($(#[$when])* $number => {
                        <$type as $crate::derived::Derived>::from_archive(body).map($list::from)
                    })*
                    _ => None,
                }
            }
        }

        const _: () = assert!(
            $crate::derived::are_distinct(<$list as $crate::derived::Numbered>::NUMBERS),
            "two types have the same number"
        );

        #[cfg(test)]
        $crate::derived_tests!($list $($(#[$when])* $name($type))*);
    };
}

/// A type that is converted to another type for encoding. That other type is [`Derived`].
pub trait Plain {
    /// The type that is encoded.
    type Form: Archive;

    /// Converts the value to the encoded type.
    fn to_form(&self) -> Self::Form;

    /// Converts the encoded type back.
    fn from_form(form: Self::Form) -> Self;
}

/// Encodes a field by its [`Plain`] form: `#[rkyv(with = AsPlain)]`. This serves maps and the ids
/// of the Kafka protocol, also inside lists, options and tuples.
#[derive(Debug)]
pub struct AsPlain;

impl<T: Plain> ArchiveWith<T> for AsPlain {
    type Archived = <T::Form as Archive>::Archived;
    type Resolver = (T::Form, <T::Form as Archive>::Resolver);

    fn resolve_with(_: &T, resolver: Self::Resolver, out: Place<Self::Archived>) {
        let (form, resolver) = resolver;
        form.resolve(resolver, out);
    }
}

impl<T: Plain, S: Fallible + ?Sized> SerializeWith<T, S> for AsPlain
where
    T::Form: Serialize<S>,
{
    fn serialize_with(field: &T, serializer: &mut S) -> Result<Self::Resolver, S::Error> {
        let form = field.to_form();
        let resolver = form.serialize(serializer)?;
        Ok((form, resolver))
    }
}

impl<A, T: Plain, D: Fallible + ?Sized> DeserializeWith<A, T, D> for AsPlain
where
    A: Deserialize<T::Form, D>,
{
    fn deserialize_with(field: &A, deserializer: &mut D) -> Result<T, D::Error> {
        field.deserialize(deserializer).map(T::from_form)
    }
}

/// Makes [`Derived`] types their own [`Plain`] forms, so that they can be keys of a table.
#[macro_export]
macro_rules! plain {
    ($($type:ty),*) => {$(
        impl $crate::derived::Plain for $type {
            type Form = $type;

            fn to_form(&self) -> $type {
                Clone::clone(self)
            }

            fn from_form(form: $type) -> $type {
                form
            }
        }
    )*};
}

plain!((), bool, u8, u16, u32, u64, i16, i32, i64);
plain!(String, NodeId, MetadataIndex);

macro_rules! newtypes {
    ($($name:ident($form:ty)),*) => {$(
        impl Plain for $name {
            type Form = $form;

            fn to_form(&self) -> $form {
                self.0
            }

            fn from_form(form: $form) -> $name {
                $name(form)
            }
        }
    )*};
}

newtypes!(TopicId([u8; 16]), Offset(i64), LeaderEpoch(i32));
newtypes!(ProducerId(i64), ProducerEpoch(i16));

macro_rules! tuple {
    ($($part:ident $at:tt),*) => {
        impl<$($part: Plain),*> Plain for ($($part,)*) {
            type Form = ($($part::Form,)*);

            fn to_form(&self) -> Self::Form {
                ($(self.$at.to_form(),)*)
            }

            fn from_form(form: Self::Form) -> Self {
                ($($part::from_form(form.$at),)*)
            }
        }
    };
}

tuple!(A 0, B 1);
tuple!(A 0, B 1, C 2);

impl Plain for PartitionKey {
    type Form = ([u8; 16], i32);

    fn to_form(&self) -> Self::Form {
        (self.topic.0, self.index)
    }

    fn from_form(form: Self::Form) -> PartitionKey {
        let (topic, index) = form;
        let topic = TopicId(topic);
        PartitionKey { topic, index }
    }
}

impl Plain for ErrorCode {
    type Form = i16;

    fn to_form(&self) -> i16 {
        self.code()
    }

    fn from_form(form: i16) -> ErrorCode {
        ErrorCode::from_i16(form)
    }
}

impl<T: Plain> Plain for Option<T> {
    type Form = Option<T::Form>;

    fn to_form(&self) -> Self::Form {
        self.as_ref().map(T::to_form)
    }

    fn from_form(form: Self::Form) -> Self {
        form.map(T::from_form)
    }
}

impl<T: Plain, E: Plain> Plain for Result<T, E> {
    type Form = Result<T::Form, E::Form>;

    fn to_form(&self) -> Self::Form {
        self.as_ref().map(T::to_form).map_err(E::to_form)
    }

    fn from_form(form: Self::Form) -> Self {
        form.map(T::from_form).map_err(E::from_form)
    }
}

impl<T: Plain> Plain for Vec<T> {
    type Form = Vec<T::Form>;

    fn to_form(&self) -> Self::Form {
        self.iter().map(T::to_form).collect()
    }

    fn from_form(form: Self::Form) -> Self {
        form.into_iter().map(T::from_form).collect()
    }
}

impl<K: Plain + Ord, V: Plain> Plain for BTreeMap<K, V> {
    type Form = Vec<(K::Form, V::Form)>;

    fn to_form(&self) -> Self::Form {
        let pair = |(key, value): (&K, &V)| (key.to_form(), value.to_form());
        self.iter().map(pair).collect()
    }

    fn from_form(form: Self::Form) -> Self {
        form.into_iter().map(<(K, V)>::from_form).collect()
    }
}
