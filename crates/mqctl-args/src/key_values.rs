//! Arguments of the form `KEY=VALUE`.

use crate::units::config_value;

/// Parses `key=value`. The value may be empty, or contain more equals signs.
pub fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("write key=value".to_owned()),
    }
}

/// Parses a config of a topic or queue, whose value may have a unit.
pub(crate) fn config(text: &str) -> Result<(String, String), String> {
    let (key, value) = key_value(text)?;
    let value = config_value(&key, &value);
    Ok((key, value))
}
