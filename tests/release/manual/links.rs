//! A link to a section names a heading that exists. `cargo xtask tidy` checks that the files exist.

use super::page::Page;
use std::path::Path;

#[test]
fn every_link_to_a_section_finds_its_heading() {
    let mut broken = Vec::new();
    for page in Page::all() {
        let links = page.text.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
        for (file, section) in
            links.filter(|link| !link.contains("://")).filter_map(|link| link.split_once('#'))
        {
            let path = if file.is_empty() {
                page.path.clone().into()
            } else {
                Path::new(&page.path).with_file_name(file)
            };
            let target = Page::read(&path.to_string_lossy());
            if !target.text.lines().filter_map(anchor).any(|anchor| anchor == section) {
                broken.push(format!("{}: {file}#{section}", page.path));
            }
        }
    }
    assert!(broken.is_empty(), "no such heading: {broken:#?}");
}

/// The anchor of a heading, as GitHub makes it.
fn anchor(line: &str) -> Option<String> {
    let title = line.strip_prefix('#')?.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    Some(title.chars().filter(|&character| character.is_alphanumeric() || "-_".contains(character)).collect())
}
