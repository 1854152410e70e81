//! The producers of a partition by id.
//!
//! They lie in pages, which a snapshot shares until it is encoded. A page that changes meanwhile is
//! copied first. So a snapshot of many producers takes no long step.

use std::rc::Rc;

use rustc_hash::FxHashMap;

use super::Producer;

/// A page takes about 12 KiB.
pub(super) const PAGE_PRODUCERS: usize = 64;

pub(super) type Page = Rc<Vec<(i64, Producer)>>;

/// Invariant: each page is full, except the last, which is not empty.
#[derive(Debug, Default, Clone)]
pub(super) struct ProducerTable {
    places: FxHashMap<i64, usize>,
    pages: Vec<Page>,
}

impl ProducerTable {
    pub(super) fn len(&self) -> usize {
        self.places.len()
    }

    pub(super) fn pages(&self) -> &[Page] {
        &self.pages
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &(i64, Producer)> {
        self.pages.iter().flat_map(|page| page.iter())
    }

    pub(super) fn get(&self, id: i64) -> Option<&Producer> {
        let place = *self.places.get(&id)?;
        let page = self.pages.get(place / PAGE_PRODUCERS)?;
        Some(&page.get(place % PAGE_PRODUCERS)?.1)
    }

    fn at(&mut self, place: usize) -> &mut (i64, Producer) {
        let page = self.pages.get_mut(place / PAGE_PRODUCERS);
        let entry = page.and_then(|page| Rc::make_mut(page).get_mut(place % PAGE_PRODUCERS));
        entry.expect("each place has a producer")
    }

    /// The producer with this id. Adds the `new` one if there is none.
    pub(super) fn entry(&mut self, id: i64, new: impl FnOnce() -> Producer) -> &mut Producer {
        let end = self.len();
        let place = *self.places.entry(id).or_insert(end);
        if place == end {
            if end.is_multiple_of(PAGE_PRODUCERS) {
                self.pages.reserve_exact(usize::from(end == 0));
                self.pages.push(Page::default());
            }
            let page = Rc::make_mut(self.pages.last_mut().expect("it has room"));
            // Most partitions have few producers, and spare room would double their memory.
            page.reserve_exact(1);
            page.push((id, new()));
        }
        &mut self.at(place).1
    }

    pub(super) fn remove(&mut self, id: i64) {
        let Some(place) = self.places.remove(&id) else {
            return;
        };
        let page = Rc::make_mut(self.pages.last_mut().expect("it had a place"));
        let last = page.pop().expect("no page is empty");
        page.shrink_to_fit();
        self.pages.pop_if(|page| page.is_empty());
        if last.0 != id {
            self.places.insert(last.0, place);
            *self.at(place) = last;
        }
    }
}

impl FromIterator<(i64, Producer)> for ProducerTable {
    fn from_iter<I: IntoIterator<Item = (i64, Producer)>>(all: I) -> ProducerTable {
        let mut table = ProducerTable::default();
        for (id, producer) in all {
            table.entry(id, || producer);
        }
        table
    }
}

impl PartialEq for ProducerTable {
    fn eq(&self, other: &ProducerTable) -> bool {
        self.len() == other.len() && self.iter().all(|(id, one)| other.get(*id) == Some(one))
    }
}

impl Eq for ProducerTable {}
