//! Fills ordered maps and sets with less generated code.

/// `collect` without a sort. Each `collect` into a `BTreeMap` or a `BTreeSet` compiles its own
/// sort, about 7 KB. Keep `collect` where a core fills a large one, because the sort is faster.
pub trait Inserted: Iterator + Sized {
    /// A collection with the items inserted one by one. Of equal keys, the last value stays.
    fn inserted<C: Default + Extend<Self::Item>>(self) -> C {
        let mut all = C::default();
        all.extend(self);
        all
    }
}

impl<I: Iterator> Inserted for I {}
