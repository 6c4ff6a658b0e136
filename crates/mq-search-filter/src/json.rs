//! Finds one field in a JSON document, without building the document in memory.

use serde::de::{Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::fmt;

/// The JSON that a path of names and indexes leads to. `None`: there is no such field, or the document is no JSON.
pub(crate) fn find<'a>(document: &'a [u8], path: &[String]) -> Option<&'a str> {
    let document = str::from_utf8(document).ok()?.trim_start_matches('\u{feff}');
    path.iter().try_fold(document, |json, name| {
        serde_json::Deserializer::from_str(json).deserialize_any(Child(name)).ok()?.map(RawValue::get)
    })
}

/// The text of a string, or any other value as it is written. `None`: null.
pub(crate) fn content(json: &str) -> Option<Cow<'_, str>> {
    match json.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(text) if text.contains('\\') => Some(serde_json::from_str(json).map_or(text.into(), Cow::Owned)),
        Some(text) => Some(text.into()),
        None => (json != "null").then_some(json.into()),
    }
}

/// A text with the escapes of JSON's strings resolved, wherever they stand. `None`: it has none. Encoders differ in what they
/// escape: Python all but ASCII, Go `&`, PHP `/`.
pub(crate) fn unescaped(mut rest: &[u8]) -> Option<Vec<u8>> {
    let mut at = memchr::memchr(b'\\', rest)?;
    let mut plain = Vec::with_capacity(rest.len());
    loop {
        plain.extend_from_slice(&rest[..at]);
        let (character, size_bytes) = escape(&rest[at..]).unwrap_or(('\\', 1));
        plain.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        rest = &rest[at + size_bytes..];
        match memchr::memchr(b'\\', rest) {
            Some(next) => at = next,
            None => return Some([&plain[..], rest].concat()),
        }
    }
}

/// The character of the escape that a text begins with, and the size of that.
fn escape(text: &[u8]) -> Option<(char, usize)> {
    let unit = |at: usize| {
        let digits = text.get(at..at + 6)?.strip_prefix(b"\\u")?;
        digits.iter().try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))
    };
    let character = match text.get(1)? {
        sign @ (b'"' | b'\\' | b'/') => char::from(*sign),
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        _ => {
            let character = char::decode_utf16([unit(0)?].into_iter().chain(unit(6))).next()?.ok()?;
            return Some((character, 6 * character.len_utf16()));
        }
    };
    Some((character, 2))
}

/// Picks the member with this name from an object, or the element with this index from an array.
struct Child<'a>(&'a str);

impl<'de> Visitor<'de> for Child<'_> {
    type Value = Option<&'de RawValue>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self::Value, A::Error> {
        let mut found = None;
        while let Some(name) = members.next_key::<&RawValue>()? {
            match content(name.get()).is_some_and(|name| name == self.0) {
                true => found = Some(members.next_value()?),
                false => _ = members.next_value::<IgnoredAny>()?,
            }
        }
        Ok(found)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Self::Value, A::Error> {
        let (wanted, mut index, mut found) = (self.0.parse().ok(), 0_usize, None);
        while let Some(element) = elements.next_element()? {
            if wanted == Some(index) {
                found = Some(element);
            }
            index += 1;
        }
        Ok(found)
    }
}
