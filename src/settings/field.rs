//! The Rust types of settings.

use crate::value::{Kind, list_items};

/// A type of a setting's field.
///
/// Values are stored, sent and compared as text. The field holds the same value in the type that
/// the code uses.
pub trait Field: Sized {
    /// The type that Kafka's tools see.
    const KIND: Kind;

    /// Parses a text that the setting's bound has accepted.
    fn from_text(text: &str) -> Option<Self>;

    /// The value as text. `None` if an optional value is absent.
    fn to_text(&self) -> Option<String>;
}

macro_rules! plain_fields {
    ($($type:ty: $kind:ident,)+) => {$(
        impl Field for $type {
            const KIND: Kind = Kind::$kind;

            fn from_text(text: &str) -> Option<Self> {
                text.trim().parse().ok()
            }

            fn to_text(&self) -> Option<String> {
                Some(self.to_string())
            }
        }
    )+};
}

plain_fields! {
    i16: Short,
    i32: Int,
    u16: Int,
    u32: Int,
    i64: Long,
    u64: Long,
    usize: Int,
}

impl Field for String {
    const KIND: Kind = Kind::String;

    fn from_text(text: &str) -> Option<Self> {
        Some(text.to_owned())
    }

    fn to_text(&self) -> Option<String> {
        Some(self.clone())
    }
}

impl Field for bool {
    const KIND: Kind = Kind::Boolean;

    fn from_text(text: &str) -> Option<Self> {
        text.trim().to_ascii_lowercase().parse().ok()
    }

    fn to_text(&self) -> Option<String> {
        Some(self.to_string())
    }
}

impl<T: Field> Field for Option<T> {
    const KIND: Kind = T::KIND;

    fn from_text(text: &str) -> Option<Self> {
        T::from_text(text).map(Some)
    }

    fn to_text(&self) -> Option<String> {
        self.as_ref().and_then(T::to_text)
    }
}

/// A fraction from 0 to 1, in millionths. Settings must be comparable, and floats are not.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Millionths(pub u32);

impl Field for Millionths {
    const KIND: Kind = Kind::Double;

    fn from_text(text: &str) -> Option<Self> {
        let share = text.trim().parse::<f64>().ok()?.clamp(0.0, 1.0);
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "clamped to 0..=1_000_000"
        )]
        let millionths = (share * 1e6).round() as u32;
        Some(Millionths(millionths))
    }

    fn to_text(&self) -> Option<String> {
        Some((f64::from(self.0) / 1e6).to_string())
    }
}

/// A list of texts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TextList(pub Vec<String>);

impl TextList {
    /// Parses a list of items separated by commas.
    pub(crate) fn of(text: &str) -> TextList {
        TextList(list_items(text).into_iter().map(str::to_owned).collect())
    }

    /// Whether `item` is in the list.
    pub fn contains(&self, item: &str) -> bool {
        self.0.iter().any(|other| other == item)
    }
}

impl Field for TextList {
    const KIND: Kind = Kind::List;

    fn from_text(text: &str) -> Option<Self> {
        Some(TextList::of(text))
    }

    fn to_text(&self) -> Option<String> {
        Some(self.0.join(","))
    }
}

/// Declares a setting with a fixed set of values.
macro_rules! choice {
    ($(#[$meta:meta])* pub enum $name:ident { $($(#[$arm_meta:meta])* $arm:ident = $text:literal,)+ }) => {
        $(#[$meta])*
        #[derive(Copy, Clone, Debug, PartialEq, Eq)]
        pub enum $name { $($(#[$arm_meta])* $arm,)+ }

        impl $name {
            /// The names of the values.
            pub const NAMES: &'static [&'static str] = &[$($text,)+];

            /// The name of the value.
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$arm => $text,)+ }
            }
        }

        impl $crate::Field for $name {
            const KIND: $crate::value::Kind = $crate::value::Kind::String;

            fn from_text(text: &str) -> Option<Self> {
                match text.trim() {
                    $($text => Some(Self::$arm),)+
                    _ => None,
                }
            }

            fn to_text(&self) -> Option<String> {
                Some(self.as_str().to_owned())
            }
        }
    };
}
pub(crate) use choice;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_is_read_and_written_alike() {
        // Proves that text converts to millionths and back unchanged, and that a share stays within
        // 0 to 1.
        for text in ["0", "0.5", "0.000001", "1"] {
            let share = Millionths::from_text(text).expect(text);
            assert_eq!(share.to_text().as_deref(), Some(text));
        }
        assert_eq!(Millionths::from_text("0.25"), Some(Millionths(250_000)));
        assert_eq!(Millionths::from_text("7"), Some(Millionths(1_000_000)));
        assert_eq!(Millionths::from_text("x"), None);
    }
}
