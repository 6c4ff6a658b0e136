//! Cuts a list of ExchangeService into pages.

use crate::services::admin::page_size;
use crate::status::bad_page_token;
use mq_broker::api::Error;

/// A page ends with the item that passes this size. The arguments of one item may have tens of KiB.
const PAGE_BYTES_MAX: usize = 1 << 20;

/// A page of a list that is sorted by two names. Its token is `SKIPPED:LENGTH:NAMES`, with the length of the first name.
pub(super) struct Page<'token> {
    size: usize,
    /// The names of the page's first item.
    pub(super) from: (&'token str, &'token str),
    /// How many items with the same names were on earlier pages. Bindings may differ in their arguments alone.
    skipped: usize,
}

impl<'token> Page<'token> {
    pub(super) fn parse(size: i32, token: &'token str) -> Result<Page<'token>, Error> {
        let size = page_size(size)?;
        let parsed = || {
            let (skipped, rest) = token.split_once(':')?;
            let (length, names) = rest.split_once(':')?;
            let from = names.split_at_checked(length.parse().ok()?)?;
            Some(Page { size, from, skipped: skipped.parse().ok()? })
        };
        let page = if token.is_empty() { Some(Page { size, from: ("", ""), skipped: 0 }) } else { parsed() };
        page.ok_or_else(bad_page_token)
    }

    /// The items of this page, and the token of the next. `items` begin at the names in `from`.
    pub(super) fn take<T: prost::Message>(
        &self,
        items: impl Iterator<Item = T>,
        names: impl Fn(&T) -> (&str, &str),
    ) -> (Vec<T>, String) {
        let (mut taken, mut size_bytes) = (Vec::new(), 0);
        for (position, item) in items.enumerate() {
            let (first, second) = names(&item);
            let has_first_names = (first, second) == self.from;
            if has_first_names && position < self.skipped {
                continue;
            }
            if taken.len() == self.size || size_bytes > PAGE_BYTES_MAX {
                let same_count = taken.iter().filter(|it: &&T| names(it) == (first, second)).count();
                let skipped = if has_first_names { position } else { same_count };
                return (taken, format!("{skipped}:{}:{first}{second}", first.len()));
            }
            size_bytes += item.encoded_len();
            taken.push(item);
        }
        (taken, String::new())
    }
}
