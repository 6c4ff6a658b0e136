//! The text of an ACL's resource in a state file.
//!
//! A final star makes the name a prefix, unless a backslash escapes it. Backslashes that belong to the name are doubled
//! before that star, and nowhere else.

use mq_broker::access::{Resource, ResourceType};

pub(super) fn read(text: &str) -> Result<Resource, &'static str> {
    let (kind, name) = match text.split_once(':') {
        Some(("topic", name)) if !name.is_empty() => (ResourceType::Topic, name),
        Some(("group", name)) if !name.is_empty() => (ResourceType::Group, name),
        Some(("transaction", name)) if !name.is_empty() => (ResourceType::Transaction, name),
        None if text == "cluster" => (ResourceType::Cluster, ""),
        _ => return Err("resource: expected topic:NAME, group:NAME, transaction:ID or cluster"),
    };
    let Some(stem) = name.strip_suffix('*') else {
        return Ok(Resource { kind: kind.into(), name: name.to_owned(), is_prefix: false });
    };

    let count = final_backslashes_count(stem);
    let is_prefix = count.is_multiple_of(2);
    let stem = &stem[..stem.len() - count.div_ceil(2)];
    let name = if is_prefix { stem.to_owned() } else { format!("{stem}*") };
    Ok(Resource { kind: kind.into(), name, is_prefix })
}

pub(super) fn write(resource: &Resource) -> String {
    let text = resource.to_string();
    let Some(stem) = text.strip_suffix('*') else { return text };
    let added_count = final_backslashes_count(stem) + usize::from(!resource.is_prefix);
    format!("{stem}{}*", "\\".repeat(added_count))
}

fn final_backslashes_count(text: &str) -> usize {
    text.len() - text.trim_end_matches('\\').len()
}
