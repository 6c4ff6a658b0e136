//! Where an item stands in a file.

use std::fmt;

/// Longer names are cut in a place.
const SHOWN_CHARS_MAX: usize = 80;

/// Where something stands in a file: `line 7, queues[2] "orders"`.
#[derive(Clone, Debug)]
pub struct Place {
    line: usize,
    /// The list or table that has the item.
    pub section: &'static str,
    index: Option<usize>,
    name: Option<String>,
}

impl Place {
    /// The place of a section, or of the element of it that has this index.
    pub fn new(line: usize, section: &'static str, index: Option<usize>) -> Place {
        Place { line, section, index, name: None }
    }

    /// The place of what the file as a whole stands for.
    pub fn of_file(section: &'static str) -> Place {
        Place::new(1, section, None)
    }

    /// Adds the name of the item.
    pub fn set_name(&mut self, name: &str) {
        self.name = Some(name.chars().take(SHOWN_CHARS_MAX).collect());
    }

    pub(crate) fn named(line: usize, section: &'static str, name: &str) -> Place {
        let mut place = Place::new(line, section, None);
        place.set_name(name);
        place
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}, {}", self.line, self.section)?;
        if let Some(index) = self.index {
            write!(f, "[{index}]")?;
        }
        self.name.as_ref().map_or(Ok(()), |name| write!(f, " {name:?}"))
    }
}
