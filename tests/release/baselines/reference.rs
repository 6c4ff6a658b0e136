//! The pages in `docs/reference` that are made from tables in the code.

mod commands;
mod tables;

use super::{in_repository, is_updating};

/// A page in Markdown, as it should be.
pub(super) struct Page {
    name: &'static str,
    text: String,
}

impl Page {
    /// Begins `docs/reference/NAME.md`. `source` says what the page is made from.
    pub(super) fn new(name: &'static str, title: &str, source: &str) -> Page {
        let mut page = Page { name, text: format!("# {title}\n") };
        page.text(&format!(
            "This page is generated from {source}. To update it, run\n`MQ_UPDATE=1 cargo test -p mq-tests baselines`."
        ));
        page
    }

    /// Adds a paragraph, a heading or a block of code.
    pub(super) fn text(&mut self, text: &str) {
        self.text += &format!("\n{text}\n");
    }

    pub(super) fn table<const N: usize>(
        &mut self,
        headings: [&str; N],
        rows: impl Iterator<Item = [String; N]>,
    ) {
        self.text += &format!("\n| {} |\n{}|\n", headings.join(" | "), "|---".repeat(N));
        for row in rows {
            let cells = row.map(|cell| cell.replace('|', "\\|").replace('\n', " "));
            self.text += &format!("| {} |\n", cells.join(" | "));
        }
    }

    /// Panics unless the file has this text. With `MQ_UPDATE=1`, writes the file instead.
    #[track_caller]
    pub(super) fn check(self) {
        let path = in_repository(&format!("docs/reference/{}.md", self.name));
        if is_updating() {
            return std::fs::write(path, self.text).expect("the page can be written");
        }
        let committed = std::fs::read_to_string(&path).unwrap_or_default();
        let same_count = committed.lines().zip(self.text.lines()).take_while(|(old, new)| old == new).count();
        assert!(
            committed == self.text,
            "{} is out of date from line {} on: run with MQ_UPDATE=1.\n  - {}\n  + {}",
            path.display(),
            same_count + 1,
            committed.lines().nth(same_count).unwrap_or_default(),
            self.text.lines().nth(same_count).unwrap_or_default()
        );
    }
}

/// Words as code, with commas between them.
fn code_list(words: impl IntoIterator<Item = impl std::fmt::Display>) -> String {
    Vec::from_iter(words.into_iter().map(|word| format!("`{word}`"))).join(", ")
}
