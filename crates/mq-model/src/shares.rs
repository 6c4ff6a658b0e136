//! The rule that keeps one user from taking all of a limit that all users share, and the warnings before such a limit.
//!
//! A user must leave free a ninth of what it holds. Alone it gets nine tenths of the limit, and the next user nine tenths
//! of the rest. So the rule needs no setting and no count of users, and it refuses the largest holder first.

/// How much a user may hold for each unit that it leaves free.
const HELD_PER_FREE: usize = 9;
/// From which part of a limit on there is a warning. No share ends below nine tenths, so the warning comes first.
const WARNING_PERCENT: usize = 80;

/// How much more a user may take, who holds `held` of a limit of which `free` is left.
pub fn room(held: usize, free: usize) -> usize {
    room_at_ratio(HELD_PER_FREE, held, free)
}

/// The largest amount after which `free` is still at least `held / held_per_free`, rounded down.
pub fn room_at_ratio(held_per_free: usize, held: usize, free: usize) -> usize {
    held_per_free.saturating_mul(free.saturating_add(1)).saturating_sub(held + 1) / (held_per_free + 1)
}

/// Whether so much of a limit is used that operators must hear of it.
pub fn is_near(used: usize, limit: usize) -> bool {
    used > 0 && used.saturating_mul(100) >= limit.saturating_mul(WARNING_PERCENT)
}

/// A shared limit that is near.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// Which limit it is, such as `partitions`. The same for as long as the limit is near.
    pub subject: String,
    /// How much is used, by whom, and how to make room.
    pub message: String,
}

impl Warning {
    /// `usage` says how much is used, and `by_user` has what each user holds, where "" stands for no user.
    pub fn new<'user>(
        subject: impl Into<String>,
        usage: &str,
        by_user: impl IntoIterator<Item = (&'user str, usize)>,
        advice: &str,
    ) -> Warning {
        let largest = by_user.into_iter().filter(|(user, _)| !user.is_empty()).max_by_key(|(_, held)| *held);
        let largest =
            largest.map(|(user, held)| format!(", and no user holds more than {user:?}, with {held}"));
        Warning {
            subject: subject.into(),
            message: format!("{usage}{}; {advice}", largest.unwrap_or_default()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_can_take_all_but_a_ninth_of_what_it_then_holds() {
        for (held, free) in (0..200).flat_map(|held| (0..60).map(move |free| (held, free))) {
            let largest = (0..=free).rev().find(|taken| (held + taken) / 9 <= free - taken);
            assert_eq!(room(held, free), largest.unwrap_or(0), "with {held} held and {free} free");
        }
        assert_eq!([room(0, 10_000), room(0, 1_000), room(9_000, 1_000)], [9_000, 900, 0]);
    }
}
