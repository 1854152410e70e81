//! The tests that every list of derived types gets. Other crates expand them too.

/// A part of [`derived_enum`](crate::derived_enum).
#[doc(hidden)]
#[macro_export]
macro_rules! derived_tests {
    ($list:ident $($(#[$when:meta])* $name:ident($type:ty))*) => {
        impl $list {
            /// One value of each type.
            pub(crate) fn samples() -> Vec<$list> {
                vec![$($(#[$when])* <$type as $crate::derived::Golden>::sample().into(),)*]
            }
        }

        #[allow(non_snake_case, reason = "a test has the name of its type")]
        mod golden {
            use $crate::codec::Bytes;
            use $crate::derived::{Golden, Numbered, assert_golden};

            use super::*;

            fn encoded(value: &$list) -> Vec<u8> {
                let mut bytes = Vec::new();
                value.encode(&mut bytes);
                bytes
            }

            $(
                $(#[$when])*
                #[test]
                fn $name() {
                    let value = $list::from(<$type as Golden>::sample());
                    let golden = <$type as Golden>::BYTES;
                    assert_golden(stringify!($name), &encoded(&value), golden);
                    assert_eq!($list::take(&mut Bytes(golden)), Some(value));
                }
            )*

            #[test]
            fn no_bytes_are_too_much_for_the_decoder() {
                let samples: Vec<Vec<u8>> = $list::samples().iter().map(encoded).collect();
                streambus_shards::sim::mutated(&samples, |bytes| {
                    if let Some(value) = $list::take(&mut Bytes(bytes)) {
                        assert_eq!($list::take(&mut Bytes(&encoded(&value))), Some(value));
                    }
                });
            }
        }
    };
}
