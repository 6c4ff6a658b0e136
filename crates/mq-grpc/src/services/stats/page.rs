//! Filters, sorts, sums and cuts the rows of a list, by the table of its figures.

use crate::services::admin::page_size;
use crate::services::group::messages::not_negative;
use mq_broker::api::{Error, invalid};
use mq_proto::v1;
use std::cmp::Ordering;

/// The longest text that names are searched for, in bytes.
const NEEDLE_BYTES_MAX: usize = 1_024;

/// A column with a number.
pub(super) struct Figure<Row> {
    pub(super) name: &'static str,
    /// The value by which rows are sorted.
    pub(super) rank: fn(&Row) -> Option<f64>,
    /// Sets this figure in the row of the totals. It is unknown if it is in any row.
    pub(super) set_total: fn(&mut Row, &mut dyn Iterator<Item = &Row>),
}

/// The figures of a row, each as `field: total`, where the total is a function that combines two values.
macro_rules! figures {
    ($($field:ident: $total:path),+) => {
        &[$($crate::services::stats::page::Figure {
            name: stringify!($field),
            rank: |row| row.$field.map($crate::services::stats::page::Rank::rank),
            set_total: |total, rows| {
                total.$field = rows.map(|row| row.$field).try_fold(Default::default(), |sum, value| Some($total(sum, value?)));
            },
        }),+]
    };
}
pub(super) use figures;

/// Lets counts and rates be sorted in the same way.
pub(super) trait Rank {
    fn rank(self) -> f64;
}

impl Rank for i64 {
    fn rank(self) -> f64 {
        self as f64
    }
}

impl Rank for f64 {
    fn rank(self) -> f64 {
        self
    }
}

/// The page that a client wants.
pub(super) struct Page<Row: 'static> {
    figures: &'static [Figure<Row>],
    needle: String,
    /// `None`: by name.
    sorted_by: Option<&'static Figure<Row>>,
    is_descending: bool,
    skip_count: usize,
    size: usize,
}

impl<Row: Default> Page<Row> {
    pub(super) fn new(
        page: Option<v1::StatsPage>,
        figures: &'static [Figure<Row>],
    ) -> Result<Page<Row>, Error> {
        let page = page.unwrap_or_default();
        let sorted_by = figures.iter().find(|figure| figure.name == page.sort_by);
        if sorted_by.is_none() && !["", "name"].contains(&page.sort_by.as_str()) {
            let names = Vec::from_iter(figures.iter().map(|figure| figure.name)).join(", ");
            return Err(invalid("sort_by", format!("expected one of name, {names}")));
        }
        if page.name_contains.len() > NEEDLE_BYTES_MAX {
            return Err(invalid("name_contains", format!("it has more than {NEEDLE_BYTES_MAX} bytes")));
        }
        Ok(Page {
            figures,
            needle: page.name_contains.to_lowercase(),
            sorted_by,
            is_descending: page.descending,
            skip_count: not_negative("skip", page.skip)?,
            size: page_size(page.page_size)?,
        })
    }

    pub(super) fn includes(&self, name: &str) -> bool {
        self.needle.is_empty() || name.to_lowercase().contains(&self.needle)
    }

    /// Takes all rows with their names. Returns those of the page, how many there are on all pages, and their total.
    pub(super) fn cut(&self, rows: impl Iterator<Item = (String, Row)>) -> (Vec<Row>, i32, Option<Row>) {
        let mut rows = Vec::from_iter(rows.filter(|(name, _)| self.includes(name)).map(|(name, row)| {
            let figure = self.sorted_by.and_then(|figure| (figure.rank)(&row));
            ((figure.is_none(), figure.map(|it| if self.is_descending { -it } else { it }), name), row)
        }));
        rows.sort_unstable_by(|(one, _), (other, _)| one.partial_cmp(other).unwrap_or(Ordering::Equal));
        if self.is_descending && self.sorted_by.is_none() {
            rows.reverse();
        }
        let mut total = Row::default();
        for figure in self.figures {
            (figure.set_total)(&mut total, &mut rows.iter().map(|(_, row)| row));
        }
        let count = rows.len() as i32;
        (
            rows.into_iter().skip(self.skip_count).take(self.size).map(|(_, row)| row).collect(),
            count,
            Some(total),
        )
    }
}
