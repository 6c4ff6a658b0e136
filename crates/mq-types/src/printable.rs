//! Makes a client's text safe to show. Control characters could command a terminal or forge a line of a log, and
//! bidirectional ones could make a name look like another.

use std::borrow::Cow;

/// Whether a character is a control character, a separator of lines, or changes the direction of text.
pub fn is_unprintable(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// The text on one line, with escapes such as `\n` and `\u{1b}` for its unprintable characters.
pub fn printable(text: &str) -> Cow<'_, str> {
    printable_except(text, &[])
}

/// Like [`printable`], but leaves the characters in `kept`, such as the line ends of a text with several lines.
pub fn printable_except<'a>(text: &'a str, kept: &[char]) -> Cow<'a, str> {
    replace(text, kept, |character, shown| shown.extend(character.escape_default()))
}

/// JSON with the same meaning and no unprintable character but its line ends. JSON writers escape only the characters
/// below U+0020. The others can stand only inside strings, where an escape means the same.
pub fn printable_json(json: &str) -> Cow<'_, str> {
    replace(json, &['\n'], |character, shown| shown.push_str(&format!("\\u{:04x}", u32::from(character))))
}

fn replace<'a>(text: &'a str, kept: &[char], escape: fn(char, &mut String)) -> Cow<'a, str> {
    let is_replaced = |character: char| is_unprintable(character) && !kept.contains(&character);
    if !text.contains(is_replaced) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        if is_replaced(character) {
            escape(character, &mut shown);
        } else {
            shown.push(character);
        }
    }
    Cow::Owned(shown)
}
