//! Reads a page of the manual: its text, its code blocks, and the commands in them.

use std::fs;
use std::path::{Path, PathBuf};

/// The pages outside `docs/`.
const OTHER_PAGES: [&str; 4] = ["README.md", "ARCHITECTURE.md", "CHANGELOG.md", "deploy/README.md"];

pub(super) struct Page {
    /// From the top of the repository.
    pub(super) path: String,
    /// All lines outside code blocks.
    pub(super) text: String,
    pub(super) blocks: Vec<Block>,
}

pub(super) struct Block {
    pub(super) language: String,
    pub(super) lines: Vec<String>,
    /// Whether the page gives a reason not to run the block.
    is_excused: bool,
}

/// A command of a `console` block.
#[derive(Debug, PartialEq)]
pub(super) struct Step {
    pub(super) command: String,
    /// Empty: the page does not show the output.
    pub(super) shown: Vec<String>,
}

pub(super) fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

impl Page {
    pub(super) fn read(path: &str) -> Page {
        let source = fs::read_to_string(repository().join(path));
        Page::parse(path, &source.unwrap_or_else(|error| panic!("{path}: {error}")))
    }

    /// All pages that are not generated.
    pub(super) fn all() -> Vec<Page> {
        let mut paths = Vec::from(OTHER_PAGES.map(str::to_owned));
        let mut directories = vec!["docs".to_owned()];
        while let Some(directory) = directories.pop() {
            for entry in fs::read_dir(repository().join(&directory)).expect("the manual can be listed") {
                let entry = entry.expect("the manual can be listed");
                let path = format!("{directory}/{}", entry.file_name().display());
                if entry.path().is_dir() {
                    directories.push(path);
                } else if entry.path().extension().is_some_and(|extension| extension == "md") {
                    paths.push(path);
                }
            }
        }
        let pages = paths.iter().map(|path| Page::read(path));
        pages.filter(|page| !page.text.contains("\nThis page is generated from ")).collect()
    }

    pub(super) fn parse(path: &str, source: &str) -> Page {
        let mut page = Page { path: path.to_owned(), text: String::new(), blocks: Vec::new() };
        let mut lines = source.lines();
        let mut previous = "";
        while let Some(line) = lines.next() {
            if let Some((indent, language)) =
                line.split_once("```").filter(|(before, _)| before.trim().is_empty())
            {
                let inside = lines.by_ref().take_while(|line| line.trim() != "```");
                let reason =
                    previous.trim().strip_prefix("<!-- not run:").and_then(|rest| rest.strip_suffix("-->"));
                page.blocks.push(Block {
                    language: language.to_owned(),
                    lines: inside.map(|line| line.strip_prefix(indent).unwrap_or(line).to_owned()).collect(),
                    is_excused: reason.is_some_and(|reason| !reason.trim().is_empty()),
                });
            } else {
                page.text += line;
                page.text.push('\n');
            }
            previous = line;
        }
        page
    }

    pub(super) fn blocks_in(&self, language: &str) -> impl Iterator<Item = &Block> {
        self.blocks.iter().filter(move |block| block.language == language)
    }

    pub(super) fn steps_to_run(&self) -> Vec<Step> {
        self.blocks_in("console").filter(|block| !block.is_excused).flat_map(Block::steps).collect()
    }
}

impl Block {
    pub(super) fn steps(&self) -> Vec<Step> {
        let mut steps: Vec<Step> = Vec::new();
        for line in &self.lines {
            match (steps.last_mut(), line.strip_prefix("$ ")) {
                (Some(step), _) if step.is_unfinished() => step.command += &format!("\n{line}"),
                (_, Some(command)) => steps.push(Step { command: command.to_owned(), shown: Vec::new() }),
                (Some(step), None) => step.shown.push(line.clone()),
                (None, None) => panic!("a console block must begin with `$ `, not with: {line}"),
            }
        }
        steps
    }
}

impl Step {
    fn is_unfinished(&self) -> bool {
        self.command.ends_with('\\') || (self.command.contains("<<EOF") && !self.command.ends_with("\nEOF"))
    }
}

#[test]
fn a_block_is_left_out_only_with_a_reason() {
    let source =
        "<!-- not run: needs Docker -->\n```console\n$ one\n```\n<!-- not run: -->\n```console\n$ two\n```\n";
    let commands =
        Vec::from_iter(Page::parse("", source).steps_to_run().into_iter().map(|step| step.command));
    assert_eq!(commands, ["two"]);
}

#[test]
fn a_command_may_have_several_lines_and_stand_in_a_list() {
    let source = "1. So:\n   ```console\n   $ a \\\n     b\n   out\n   $ cat <<EOF\n   $ c\n   EOF\n   ```\n";
    let expected = [
        Step { command: "a \\\n  b".to_owned(), shown: vec!["out".to_owned()] },
        Step { command: "cat <<EOF\n$ c\nEOF".to_owned(), shown: Vec::new() },
    ];
    assert_eq!(Page::parse("", source).steps_to_run(), expected);
}
