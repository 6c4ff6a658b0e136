//! The parameters of lists: `name`, `use_regex`, `page`, `page_size`, `sort`, `sort_reverse` and `columns`.
//!
//! Rows are made one at a time, and only for the page that is wanted.

use super::call::Call;
use super::failure::{Failure, Outcome};
use super::messages::Answer;
use mq_broker::api::invalid;
use mq_broker::pattern::PartialPattern;
use serde_json::{Value as Json, json};
use std::cmp::Ordering;
use std::fmt::Write;
use tokio::task::coop::consume_budget;

const PAGE_SIZE_DEFAULT: usize = 100;
/// How many columns a request may name.
const COLUMNS_MAX_COUNT: usize = 100;

/// Makes the row at a position; `None`: it is gone.
pub(super) type Rows<'a> = &'a (dyn Fn(usize) -> Option<Json> + Sync);

/// The part of a list that a request wants.
pub(super) struct Selection {
    /// The positions of the rows that are needed for the answer, ascending.
    pub(super) positions: Vec<usize>,
    total_count: usize,
    filtered_count: usize,
    /// The number, from 1, and the size.
    page: Option<(usize, usize)>,
    /// The column to sort by. If there is one, `positions` are those of all pages.
    sort: Option<String>,
    is_reversed: bool,
    columns: Vec<String>,
}

impl Selection {
    /// Selects from rows with these names, which are sorted by virtual host and name.
    pub(super) fn of(call: &Call<'_>, names: &[&str]) -> Outcome<Selection> {
        let positions = matching(call, names)?;
        let number = |name| match call.parameter(name).map(|text| text.parse::<usize>()) {
            None => Ok(None),
            Some(Ok(number @ 1..)) => Ok(Some(number)),
            Some(_) => Err(invalid(name, "expected a number from 1 up")),
        };
        let size = number("page_size")?.unwrap_or(PAGE_SIZE_DEFAULT);
        let mut selection = Selection {
            total_count: names.len(),
            filtered_count: positions.len(),
            positions,
            page: number("page")?.map(|page| (page, size)),
            sort: call.parameter("sort").filter(|column| !column.is_empty()),
            is_reversed: call.has_flag("sort_reverse"),
            columns: columns(call)?,
        };

        if let Some((page, size)) = selection.page.filter(|(page, _)| *page > selection.page_count().max(1)) {
            let count = selection.filtered_count;
            return Err(Failure::page_out_of_range(format!(
                "Page out of range, page: {page} page size: {size}, len: {count}"
            )));
        }
        if selection.sort.is_none() {
            selection.cut_page();
        }
        Ok(selection)
    }

    /// Writes the rows.
    pub(super) async fn answer(mut self, rows: Rows<'_>) -> Answer {
        if let Some(column) = self.sort.take() {
            let mut keyed = Vec::with_capacity(self.positions.len());
            for position in self.positions {
                consume_budget().await;
                keyed.push((rows(position).and_then(|row| value_at(&row, &column).cloned()), position));
            }
            keyed.sort_by(|(one, _), (other, _)| compare(one.as_ref(), other.as_ref()));
            self.positions = keyed.into_iter().map(|(_, position)| position).collect();
            self.cut_page();
        }

        let (mut items, mut item_count) = (String::new(), 0);
        for position in &self.positions {
            consume_budget().await;
            let Some(row) = rows(*position) else { continue };
            let separator = if item_count == 0 { "" } else { "," };
            let _ = write!(items, "{separator}{}", only_columns(row, &self.columns));
            item_count += 1;
        }
        let Some((page, page_size)) = self.page else { return Answer::of_text(format!("[{items}]")) };
        let counts = json!({
            "page": page,
            "page_size": page_size,
            "page_count": self.page_count(),
            "item_count": item_count,
            "filtered_count": self.filtered_count,
            "total_count": self.total_count,
        });
        Answer::of_text(format!("{{\"items\":[{items}],{}", &counts.to_string()[1..]))
    }

    fn page_count(&self) -> usize {
        self.page.map_or(1, |(_, size)| self.filtered_count.div_ceil(size))
    }

    fn cut_page(&mut self) {
        if self.is_reversed {
            self.positions.reverse();
        }
        if let Some((page, size)) = self.page {
            self.positions.drain(..(page - 1) * size);
            self.positions.truncate(size);
        }
    }
}

/// Answers with a list whose rows are cheap to make and few.
pub(super) async fn list(call: &Call<'_>, rows: Vec<Json>) -> Outcome {
    let names = Vec::from_iter(rows.iter().map(|row| row["name"].as_str().unwrap_or_default()));
    Ok(Selection::of(call, &names)?.answer(&|position| Some(rows[position].clone())).await)
}

/// Answers with one object.
pub(super) fn one(call: &Call<'_>, object: Json) -> Outcome {
    Ok(Answer::json(&only_columns(object, &columns(call)?)))
}

/// As in RabbitMQ, case plays no part, except in a pattern that begins with a look-ahead.
fn matching(call: &Call<'_>, names: &[&str]) -> Outcome<Vec<usize>> {
    let wanted = call.parameter("name").unwrap_or_default();
    let all = 0..names.len();
    if !call.has_flag("use_regex") {
        let wanted = wanted.to_lowercase();
        return Ok(all
            .filter(|at| wanted.is_empty() || names[*at].to_lowercase().contains(&wanted))
            .collect());
    }
    let flags = if wanted.starts_with("^(?!") { "" } else { "(?i)" };
    let pattern = PartialPattern::new(&format!("{flags}{wanted}")).map_err(|error| invalid("name", error))?;
    Ok(all.filter(|at| pattern.matches(names[*at])).collect())
}

fn columns(call: &Call<'_>) -> Outcome<Vec<String>> {
    let joined = call.parameter("columns").unwrap_or_default();
    let columns = Vec::from_iter(joined.split(',').filter(|column| !column.is_empty()).map(str::to_owned));
    if columns.len() > COLUMNS_MAX_COUNT {
        return Err(invalid("columns", format_args!("name {COLUMNS_MAX_COUNT} at most")).into());
    }
    Ok(columns)
}

/// A column may be nested: `message_stats.publish_details.rate`.
fn value_at<'a>(row: &'a Json, column: &str) -> Option<&'a Json> {
    column.split('.').try_fold(row, |object, name| object.get(name))
}

fn only_columns(row: Json, columns: &[String]) -> Json {
    if columns.is_empty() {
        return row;
    }
    let mut kept = json!({});
    for column in columns {
        if let Some(value) = value_at(&row, column) {
            *column.split('.').fold(&mut kept, |object, name| &mut object[name]) = value.clone();
        }
    }
    kept
}

fn compare(one: Option<&Json>, other: Option<&Json>) -> Ordering {
    let number = |json: Option<&Json>| json.and_then(Json::as_f64).unwrap_or(f64::NEG_INFINITY);
    let by_number = number(one).total_cmp(&number(other));
    by_number
        .then_with(|| one.and_then(Json::as_str).cmp(&other.and_then(Json::as_str)))
        .then_with(|| one.and_then(Json::as_bool).cmp(&other.and_then(Json::as_bool)))
}
