//! A map by offset for many small values. Keys that are added in order would leave the nodes of a B-tree half empty.

use mq_types::Offset;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// How many consecutive offsets share a page.
const PAGE_OFFSETS_COUNT: u64 = 1_024;

/// Ascending, and never empty.
type Page<Value> = VecDeque<(Offset, Value)>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct OffsetMap<Value> {
    pages: BTreeMap<u64, Page<Value>>,
    len: usize,
}

fn page_of(offset: Offset) -> u64 {
    offset.0 / PAGE_OFFSETS_COUNT
}

fn place_of<Value>(page: &Page<Value>, offset: Offset) -> Result<usize, usize> {
    page.binary_search_by_key(&offset, |(offset, _)| *offset)
}

impl<Value: Copy> OffsetMap<Value> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn get(&self, offset: Offset) -> Option<Value> {
        let page = self.pages.get(&page_of(offset))?;
        Some(page[place_of(page, offset).ok()?].1)
    }

    pub(crate) fn within(
        &self,
        Range { start, end }: Range<Offset>,
    ) -> impl Iterator<Item = (Offset, Value)> {
        let pages = self.pages.range(page_of(start)..).map(|(_, page)| page);
        let from_start =
            pages.flat_map(move |page| page.range(page.partition_point(|(offset, _)| *offset < start)..));
        from_start.copied().take_while(move |(offset, _)| *offset < end)
    }

    /// The map must not have the offset.
    pub(crate) fn insert(&mut self, offset: Offset, value: Value) {
        let page = self.pages.entry(page_of(offset)).or_insert_with(|| Page::with_capacity(1));
        page.insert(place_of(page, offset).expect_err("an offset is in the map once"), (offset, value));
        self.len += 1;
    }

    pub(crate) fn remove(&mut self, offset: Offset) -> Option<Value> {
        let page = self.pages.get_mut(&page_of(offset))?;
        let (_, value) = page.remove(place_of(page, offset).ok()?)?;
        self.len -= 1;
        if page.is_empty() {
            self.pages.remove(&page_of(offset));
        } else if page.len() <= page.capacity() / 3 {
            page.shrink_to_fit();
        }
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn it_has_what_a_tree_has(steps in prop::collection::vec((0..80_u64, 0..80_u64), 0..200)) {
            let (mut map, mut tree) = (OffsetMap::default(), BTreeMap::new());
            for (first, second) in steps {
                let (offset, end) = (Offset(first * 64), Offset(first.max(second) * 64));
                prop_assert_eq!(map.get(offset), tree.get(&offset).copied());
                if let Some(value) = tree.remove(&offset) {
                    prop_assert_eq!(map.remove(offset), Some(value));
                } else {
                    tree.insert(offset, second);
                    map.insert(offset, second);
                }
                let expected = Vec::from_iter(tree.range(offset..end).map(|(offset, value)| (*offset, *value)));
                prop_assert_eq!((Vec::from_iter(map.within(offset..end)), map.len()), (expected, tree.len()));
            }
        }
    }
}
