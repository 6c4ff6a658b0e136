//! Tables for people. Names and values come from clients, so each cell escapes what could break a row or command the
//! terminal.

use comfy_table::{Color, ColumnConstraint, ContentArrangement, presets};
use mq_types::printable::printable;

use crate::output::colour_is_wanted;

/// A table without borders, so that tools like `awk` can split the columns.
pub(crate) struct Table(comfy_table::Table);

/// One value of a row.
pub(crate) struct Cell(comfy_table::Cell);

/// An empty table with these headings.
pub(crate) fn table(headings: &[&str]) -> Table {
    let mut table = comfy_table::Table::new();
    table.load_style(presets::NOTHING).set_header(headings.iter().copied());
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    if !colour_is_wanted() {
        table.force_no_tty();
    }
    Table(table)
}

/// A cell that is coloured on a terminal.
pub(crate) fn coloured(text: &str, colour: Color) -> Cell {
    let cell = Cell::new(text);
    if colour_is_wanted() { Cell(cell.0.fg(colour)) } else { cell }
}

impl Table {
    pub(crate) fn add_row(&mut self, row: impl IntoIterator<Item: Into<Cell>>) {
        self.0.add_row(Vec::from_iter(row.into_iter().map(|cell| Into::<Cell>::into(cell).0)));
    }

    /// On a terminal, wraps the last column instead of letting the rows overflow.
    pub(crate) fn wrap_last_column(&mut self) {
        let fixed_count = self.0.column_iter().count() - 1;
        self.0.set_content_arrangement(ContentArrangement::Dynamic);
        self.0.set_constraints(vec![ColumnConstraint::ContentWidth; fixed_count]);
    }

    /// The lines of the table, without spaces at their ends.
    pub(crate) fn trim_fmt(&self) -> String {
        self.0.trim_fmt()
    }
}

impl Cell {
    pub(crate) fn new(content: impl ToString) -> Cell {
        Cell::from(content)
    }
}

impl<T: ToString> From<T> for Cell {
    fn from(content: T) -> Cell {
        Cell(comfy_table::Cell::new(printable(&content.to_string())))
    }
}
