//! Operations and resources as people write them: `read topic:orders.*`.

use mq_client::v1::{Operation, Resource, ResourceType};

use crate::suggest::nearest;

const OPERATIONS: [(&str, Operation); 11] = [
    ("describe", Operation::Describe),
    ("read", Operation::Read),
    ("write", Operation::Write),
    ("create", Operation::Create),
    ("delete", Operation::Delete),
    ("alter", Operation::Alter),
    ("alter-configs", Operation::AlterConfigs),
    ("describe-configs", Operation::DescribeConfigs),
    ("idempotent-write", Operation::IdempotentWrite),
    ("cluster-action", Operation::ClusterAction),
    ("all", Operation::All),
];

/// Parses an operation.
pub fn operation(text: &str) -> Result<Operation, String> {
    let found = OPERATIONS.iter().find(|(name, _)| name.eq_ignore_ascii_case(text.trim()));
    found.map(|(_, operation)| *operation).ok_or_else(|| {
        let names = OPERATIONS.map(|(name, _)| name);
        let hint = nearest(text, names).map(|near| format!("did you mean {near:?}? ")).unwrap_or_default();
        format!("{text:?} is no operation; {hint}there are {}", names.join(", "))
    })
}

/// Parses a resource.
pub fn resource(text: &str) -> Result<Resource, String> {
    let (kind, name) = match text.split_once(':') {
        Some(("topic", name)) if !name.is_empty() => (ResourceType::Topic, name),
        Some(("group", name)) if !name.is_empty() => (ResourceType::Group, name),
        Some(("transaction", name)) if !name.is_empty() => (ResourceType::Transaction, name),
        None if text == "cluster" => (ResourceType::Cluster, ""),
        _ => {
            return Err(
                "write topic:NAME, group:NAME, transaction:ID or cluster; 'topic:*' means all topics"
                    .to_owned(),
            );
        }
    };
    let prefix = name.strip_suffix('*');
    if kind == ResourceType::Topic && prefix.unwrap_or(name).contains('*') {
        return Err("a * can only stand at the end of a name".to_owned());
    }
    Ok(Resource { r#type: kind.into(), name: prefix.unwrap_or(name).to_owned(), prefix: prefix.is_some() })
}

/// The word for an operation.
pub fn operation_text(operation: Operation) -> &'static str {
    OPERATIONS.iter().find(|(_, known)| *known == operation).map_or("unknown", |(name, _)| name)
}
