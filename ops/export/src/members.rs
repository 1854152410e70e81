//! The members of a struct, by their places and by their names.

use std::collections::HashMap;

#[derive(Debug)]
pub(crate) struct Members<T> {
    list: Vec<(String, T)>,
    places: HashMap<String, usize>,
}

impl<T> Members<T> {
    /// Of two members with the same name, the first stays.
    pub(crate) fn new(all: impl IntoIterator<Item = (String, T)>) -> Members<T> {
        let mut members = Members {
            list: Vec::new(),
            places: HashMap::new(),
        };
        for (name, member) in all {
            if !members.places.contains_key(&name) {
                members.insert(members.list.len(), name, member);
            }
        }
        members
    }

    pub(crate) fn list(&self) -> &[(String, T)] {
        &self.list
    }

    pub(crate) fn at(&mut self, place: usize) -> &mut T {
        &mut self.list[place].1
    }

    /// Most objects have their members in one order, so it first looks at the `expected` place.
    #[inline]
    pub(crate) fn find(&self, name: &str, expected: usize) -> Option<usize> {
        match self.list.get(expected) {
            Some((own, _)) if own == name => Some(expected),
            _ => self.places.get(name).copied(),
        }
    }

    pub(crate) fn insert(&mut self, place: usize, name: String, member: T) {
        if place < self.list.len() {
            for later in self.places.values_mut().filter(|it| **it >= place) {
                *later += 1;
            }
        }
        let earlier = self.places.insert(name.clone(), place);
        assert!(earlier.is_none(), "the name is new");
        self.list.insert(place, (name, member));
    }
}
