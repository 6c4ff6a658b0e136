//! Which user is charged for each group and transactional id of a coordinator. Only facts change that.

use mq_model::groups::facts::Fact;
use std::collections::BTreeMap;

/// The memory of a charge, besides its texts.
const CHARGE_BYTES: usize = 128;

/// A group and a transactional id of the same name have one charge, with the offsets that are staged under that name.
#[derive(Clone, Default)]
pub(crate) struct Charges {
    by_name: BTreeMap<String, Charge>,
    /// The memory that each user holds, with that of the charges themselves. No entry is 0.
    by_user: BTreeMap<String, usize>,
    /// The sum of `by_user`.
    pub(crate) held_bytes: usize,
    /// The memory of the charges themselves.
    pub(crate) size_bytes: usize,
}

#[derive(Clone)]
struct Charge {
    user: String,
    /// The memory of all that has the name.
    named_bytes: usize,
}

impl Charges {
    /// The user who is charged for a name; empty: none.
    pub(crate) fn user_of(&self, name: &str) -> &str {
        self.by_name.get(name).map_or("", |charge| &charge.user)
    }

    pub(crate) fn held_by(&self, user: &str) -> usize {
        self.by_user.get(user).copied().unwrap_or(0)
    }

    pub(crate) fn by_user(&self) -> impl Iterator<Item = (&str, usize)> {
        self.by_user.iter().map(|(user, bytes)| (user.as_str(), *bytes))
    }

    /// Charges a name to a user. The charge ends when nothing has the name any more.
    pub(crate) fn set(&mut self, name: &str, user: &str, named_bytes: usize) {
        self.take(name);
        self.put(name.to_owned(), Charge { user: user.to_owned(), named_bytes });
    }

    /// Follows a fact about this name, which has changed the memory of the whole state.
    pub(crate) fn resize(&mut self, name: &str, before_bytes: usize, after_bytes: usize) {
        if before_bytes != after_bytes
            && let Some((name, mut charge)) = self.take(name)
        {
            charge.named_bytes = charge.named_bytes + after_bytes - before_bytes;
            self.put(name, charge);
        }
    }

    /// Asserts that each charge has the size that a replica would give it which starts from a snapshot.
    pub(crate) fn assert_sizes(&self, size_bytes_of: impl Fn(&str) -> usize) {
        for (name, charge) in &self.by_name {
            assert_eq!(
                charge.named_bytes,
                size_bytes_of(name),
                "the charge for {name:?} has followed all facts"
            );
        }
    }

    /// The facts that build the charges, once all that they are for exists.
    pub(crate) fn facts(&self) -> impl Iterator<Item = (&str, Vec<Fact>)> {
        self.by_name.iter().map(|(name, charge)| (name.as_str(), vec![Fact::Charged(charge.user.clone())]))
    }

    fn put(&mut self, name: String, charge: Charge) {
        if charge.named_bytes == 0 {
            return;
        }
        let own_bytes = CHARGE_BYTES + name.len() + charge.user.len();
        *self.by_user.entry(charge.user.clone()).or_default() += own_bytes + charge.named_bytes;
        self.held_bytes += own_bytes + charge.named_bytes;
        self.size_bytes += own_bytes;
        self.by_name.insert(name, charge);
    }

    fn take(&mut self, name: &str) -> Option<(String, Charge)> {
        let (name, charge) = self.by_name.remove_entry(name)?;
        let own_bytes = CHARGE_BYTES + name.len() + charge.user.len();
        let held = self.by_user.get_mut(&charge.user).expect("each charge counts for its user");
        *held -= own_bytes + charge.named_bytes;
        if *held == 0 {
            self.by_user.remove(&charge.user);
        }
        self.held_bytes -= own_bytes + charge.named_bytes;
        self.size_bytes -= own_bytes;
        Some((name, charge))
    }
}
