//! Rewrites the forms that PCRE accepts and our library refuses, such as the hyphen in `[\w-.]` or the braces in `^{eu}`.

use std::fmt::Write;

/// A member of a character class, in our library's syntax.
enum Member {
    /// A single byte, which may begin or end a range.
    Byte(String),
    /// A set such as `\w` or `[:alpha:]`.
    Set(String),
    /// A hyphen that is not escaped.
    Hyphen,
}

/// A pattern that matches the same bytes. Whatever has no equivalent is left for the library to refuse.
pub(super) fn translate(pattern: &str) -> String {
    let (mut rest, mut text) = (pattern.as_bytes(), String::new());
    while let Some((&first, after)) = rest.split_first() {
        rest = match (first, after) {
            (b'\\', [b'Q', quoted @ ..]) => {
                let end = quoted.windows(2).position(|pair| pair == br"\E");
                text.extend(quoted[..end.unwrap_or(quoted.len())].iter().map(|byte| literal(*byte)));
                end.map_or(&[], |end| &quoted[end + 2..])
            }
            (b'\\', [b'Z', after @ ..]) => push(&mut text, r"\z", after),
            (b'\\', [escaped, after @ ..]) => push(&mut text, &escape(*escaped), after),
            (b'(', [b'?', b'#', comment @ ..]) if comment.contains(&b')') => {
                comment.splitn(2, |byte| *byte == b')').last().unwrap_or_default()
            }
            (b'[', _) => match class(after) {
                Some((class, after)) => push(&mut text, &class, after),
                None => push(&mut text, "[", after),
            },
            (b'{', _) if !begins_count(after) => push(&mut text, r"\{", after),
            (0x80.., _) => push(&mut text, &literal(first), after),
            _ => push(&mut text, &char::from(first).to_string(), after),
        };
    }
    text
}

fn push<'rest>(text: &mut String, part: &str, rest: &'rest [u8]) -> &'rest [u8] {
    text.push_str(part);
    rest
}

/// A byte that stands for itself, inside a class and outside.
fn literal(byte: u8) -> String {
    if byte.is_ascii_alphanumeric() { char::from(byte).to_string() } else { format!(r"\x{byte:02x}") }
}

/// In PCRE, only letters and digits have a meaning after a backslash.
fn escape(byte: u8) -> String {
    if byte.is_ascii_alphanumeric() { format!(r"\{}", char::from(byte)) } else { literal(byte) }
}

/// Whether the text after a brace may be a repetition count. Versions of PCRE disagree about `{,3}` and `{ 3 }`.
fn begins_count(text: &[u8]) -> bool {
    let count = text.iter().take_while(|byte| byte.is_ascii_digit() || b", ".contains(byte)).count();
    text[..count].iter().any(u8::is_ascii_digit) && text.get(count) == Some(&b'}')
}

/// Translates the class that begins after a `[`, and returns it with the text after its `]`. `None`: it does not end.
fn class(text: &[u8]) -> Option<(String, &[u8])> {
    let (opening, mut rest) = text.strip_prefix(b"^").map_or(("[", text), |rest| ("[^", rest));
    let mut members = Vec::new();
    while members.is_empty() || rest.first() != Some(&b']') {
        let (member, after) = member(rest)?;
        members.push(member);
        rest = after;
    }

    let (mut class, mut members) = (opening.to_owned(), members.as_slice());
    let single = |member: &Member| match member {
        Member::Byte(text) | Member::Set(text) => text.clone(),
        Member::Hyphen => literal(b'-'),
    };
    while let [first, others @ ..] = members {
        members = match (first, others) {
            (
                Member::Byte(_) | Member::Hyphen,
                [Member::Hyphen, last @ (Member::Byte(_) | Member::Hyphen), others @ ..],
            ) => {
                _ = write!(class, "{}-{}", single(first), single(last));
                others
            }
            // After a set, a hyphen is itself and begins no range.
            (Member::Set(set), [Member::Hyphen, others @ ..]) => {
                _ = write!(class, "{set}{}", literal(b'-'));
                others
            }
            _ => {
                class.push_str(&single(first));
                others
            }
        };
    }
    Some((class + "]", &rest[1..]))
}

fn member(text: &[u8]) -> Option<(Member, &[u8])> {
    let ascii = |count: usize| String::from_utf8_lossy(&text[..count]).into_owned();
    let name_end = text.iter().skip(2).position(|byte| !byte.is_ascii_lowercase() && *byte != b'^');
    let (member, count) = match text {
        [b'[', b':', ..] if name_end.is_some_and(|end| text[end + 2..].starts_with(b":]")) => {
            (Member::Set(ascii(name_end? + 4)), name_end? + 4)
        }
        [b'\\', b'd' | b'D' | b's' | b'S' | b'w' | b'W', ..] => (Member::Set(ascii(2)), 2),
        [b'\\', b'x', high, low, ..] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() => {
            (Member::Byte(ascii(4)), 4)
        }
        [b'\\', escaped, ..] => (Member::Byte(escape(*escaped)), 2),
        [b'-', ..] => (Member::Hyphen, 1),
        [byte, ..] => (Member::Byte(literal(*byte)), 1),
        [] => return None,
    };
    Some((member, &text[count..]))
}
