//! The old names of keys. A name that was once offered works for ever, in the file and in the environment.

use super::environment::{self, DEFAULT_PREFIX, PREFIX};
use super::{Setting, Source};
use std::mem::discriminant;

/// A key that has had another name.
pub(crate) struct Renamed {
    pub(crate) old: &'static str,
    /// The name in the table of keys.
    pub(crate) new: &'static str,
}

/// No line may ever leave this list.
pub(crate) const RENAMED: &[Renamed] = &[
    Renamed { old: "limits.answer_bytes_max", new: "limits.response_bytes_max" },
    Renamed { old: "limits.answers_unread_max", new: "limits.responses_unread_max" },
    Renamed { old: "limits.positions_max", new: "limits.followed_partitions_max" },
    Renamed { old: "limits.answers_bytes_max", new: "limits.responses_bytes_max" },
];

/// The entry for an old name.
pub(super) fn find(name: &str) -> Option<&'static Renamed> {
    RENAMED.iter().find(|renamed| renamed.old == name)
}

/// Warns of each old name. Both names in the file, or both in the environment, are a problem: either could be meant.
pub(super) fn check(settings: &[Setting], problems: &mut Vec<String>, warnings: &mut Vec<String>) {
    for setting in settings {
        let Some(&Renamed { old, new }) = find(&setting.key) else { continue };
        let at = &setting.source;
        let is_rival = |other: &&Setting| other.key == new && discriminant(&other.source) == discriminant(at);
        if let Some(rival) = settings.iter().find(is_rival) {
            let new_at = &rival.source;
            problems.push(format!(
                "{at}: {old} is the old name of {new}, which {new_at} sets too; remove the old one"
            ));
            continue;
        }
        let replacement = match at {
            Source::Environment(_) => format!("{} ({new})", environment::variable(PREFIX, new)),
            Source::ImageDefault(_) => format!("{} ({new})", environment::variable(DEFAULT_PREFIX, new)),
            _ => new.to_owned(),
        };
        warnings.push(format!("{at}: {old} is an old name, which still works; the new one is {replacement}"));
    }
}
