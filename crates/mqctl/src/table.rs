//! Tables for people. Names and values come from clients, so each cell escapes what could break a row or command the
//! terminal.

use comfy_table::{Color, ColumnConstraint, ContentArrangement, presets};
use mq_types::printable::printable;

use crate::output::colour_is_wanted;

/// A table without borders, so that tools like `awk` can split the columns. It has a row for each item, and is built
/// column by column.
pub(crate) struct Table<Item> {
    headings: Vec<&'static str>,
    rows: Vec<(Item, Vec<comfy_table::Cell>)>,
    wraps_last_column: bool,
}

/// One value of a row.
pub(crate) struct Cell(comfy_table::Cell);

impl<Item: Copy> Table<Item> {
    /// A table of these items, without columns.
    pub(crate) fn of(items: impl IntoIterator<Item = Item>) -> Table<Item> {
        let rows = items.into_iter().map(|item| (item, Vec::new())).collect();
        Table { headings: Vec::new(), rows, wraps_last_column: false }
    }

    pub(crate) fn column<C: Into<Cell>>(mut self, heading: &'static str, cell: impl Fn(Item) -> C) -> Self {
        self.headings.push(heading);
        for (item, cells) in &mut self.rows {
            cells.push(cell(*item).into().0);
        }
        self
    }

    pub(crate) fn column_if<C: Into<Cell>>(
        self,
        is_shown: bool,
        heading: &'static str,
        cell: impl Fn(Item) -> C,
    ) -> Self {
        if is_shown { self.column(heading, cell) } else { self }
    }

    /// On a terminal, wraps the last column instead of letting the rows overflow.
    pub(crate) fn wrap_last_column(self) -> Self {
        Table { wraps_last_column: true, ..self }
    }

    /// The lines of the table, without spaces at their ends.
    pub(crate) fn text(self) -> String {
        let mut table = comfy_table::Table::new();
        table.load_style(presets::NOTHING).set_header(self.headings.iter().copied());
        for column in table.column_iter_mut() {
            column.set_padding((0, 2));
        }
        if !colour_is_wanted() {
            table.force_no_tty();
        }
        if self.wraps_last_column {
            table.set_content_arrangement(ContentArrangement::Dynamic);
            table.set_constraints(vec![ColumnConstraint::ContentWidth; self.headings.len() - 1]);
        }
        for (_, cells) in self.rows {
            table.add_row(cells);
        }
        table.trim_fmt()
    }
}

/// A cell that is coloured on a terminal.
pub(crate) fn coloured(text: &str, colour: Color) -> Cell {
    let cell = Cell::from(text);
    if colour_is_wanted() { Cell(cell.0.fg(colour)) } else { cell }
}

/// A value, or `-` for none.
pub(crate) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

impl<T: ToString> From<T> for Cell {
    fn from(content: T) -> Cell {
        Cell(comfy_table::Cell::new(printable(&content.to_string())))
    }
}
