//! Who gets how much of a coordinator's memory, and the warnings before it is full.
//!
//! A group or a transactional id is charged to the last user whose request made it grow. All that is charged to no user
//! counts as one more holder. For new groups, members and offsets, a holder must leave free a third of what it holds:
//! that is for its assignments, and for other users. A user's assignments follow the rule in [`mq_model::shares`].

use super::draft::{Draft, Payer};
use super::refusals::FULL_RETRY_MS;
use super::transactions::{IDLE_MS_MIN, IDS_MAX_COUNT, unused_ids};
use crate::state::group::GROUP_BYTES;
use mq_model::api::Error;
use mq_model::groups::Request;
use mq_model::groups::facts::Fact;
use mq_model::image::Topic;
use mq_model::shares::{Warning, is_near, room, room_at_ratio};
use mq_types::QuorumId;

/// How many bytes a holder may have for each that it leaves free, when it adds groups, members or offsets.
const HELD_PER_FREE: usize = 3;
const ADVICE: &str = "delete groups that are no longer used (`mqctl group delete`), or raise \
    groups.state_bytes_max, whose default follows limits.memory_bytes_max";

impl Draft {
    pub(crate) fn begin_charge(&mut self, user: String, request: &Request) {
        if user.is_empty() {
            return;
        }
        let new_name = request.group().filter(|name| self.state.charges.user_of(name) != user);
        let new_bytes = new_name.map_or(0, |name| self.state.size_bytes_of(name));
        self.payer = Payer { new_name: new_name.map(str::to_owned), new_bytes, user };
    }

    /// Charges the user of the request with what has grown by it.
    pub(crate) fn end_charge(&mut self) {
        let Payer { user, new_name, new_bytes } = std::mem::take(&mut self.payer);
        if let Some(name) = new_name.filter(|name| self.state.size_bytes_of(name) > new_bytes) {
            self.record(&name, Fact::Charged(user));
        }
    }

    /// Checks that there is room for the group, and for it to grow by so many bytes.
    pub(crate) fn admit(&self, group: &str, growth_bytes: usize) -> Result<(), Error> {
        self.admit_bytes(growth_bytes + if self.state.groups.contains_key(group) { 0 } else { GROUP_BYTES })
    }

    pub(crate) fn admit_bytes(&self, needed_bytes: usize) -> Result<(), Error> {
        if needed_bytes > 0 {
            self.check_may_grow()?;
        }
        self.admit_within(needed_bytes, room_at_ratio(HELD_PER_FREE, self.held_bytes(), self.free_bytes()))
    }

    /// Checks that the brokers have memory for more state.
    pub(crate) fn check_may_grow(&self) -> Result<(), Error> {
        self.growth_refusal.clone().map_or(Ok(()), Err)
    }

    /// Like [`Draft::admit_bytes`], with the memory that is kept for assignments.
    pub(crate) fn admit_assignments(&self, needed_bytes: usize) -> Result<(), Error> {
        let held_bytes = (!self.payer.user.is_empty()).then(|| self.held_bytes());
        self.admit_within(needed_bytes, self.assignment_room(held_bytes))
    }

    /// By how many bytes a rebalance may enlarge a group.
    pub(crate) fn rebalance_room_bytes(&self, group: &str) -> usize {
        let user = self.state.charges.user_of(group);
        self.assignment_room((!user.is_empty()).then(|| self.state.charges.held_by(user)))
    }

    /// Whether the user of the request may have one more transactional id, without any being forgotten.
    pub(crate) fn has_room_for_id(&self) -> bool {
        let (ids, user) = (&self.state.transactions.by_id, &self.payer.user);
        let free = IDS_MAX_COUNT.saturating_sub(ids.len());
        if user.is_empty() || room(ids.len(), free) > 0 {
            return free > 0;
        }
        room(ids.keys().filter(|id| self.state.charges.user_of(id) == user).count(), free) > 0
    }

    /// How a warning names a limit of this coordinator.
    pub(crate) fn subject(&self, what: &str, quorum: QuorumId) -> String {
        let number = self.image.coordinators().position(|other| other == quorum).unwrap_or_default();
        format!("{what} of {}/{number}", Topic::COORDINATORS_NAME)
    }

    /// The limits of this coordinator that are near.
    pub(crate) fn near_limits(&self, quorum: QuorumId) -> Vec<Warning> {
        let subject = |what| self.subject(what, quorum);
        let mut warnings = Vec::new();
        let used_bytes = self.state.size_bytes();
        let bytes_max = room_at_ratio(HELD_PER_FREE, 0, self.options.state_bytes_max);
        if is_near(used_bytes, bytes_max) {
            let usage = format!("groups and transactions take {used_bytes} of {bytes_max} bytes");
            let largest = self.state.groups.iter().max_by_key(|(_, group)| group.size_bytes());
            let largest = largest
                .map(|(name, group)| format!("; the largest is {name:?}, with {}", group.size_bytes()));
            let advice = format!("{ADVICE}{}", largest.unwrap_or_default());
            warnings.push(Warning::new(subject("memory"), &usage, self.state.charges.by_user(), &advice));
        }
        let count = self.state.transactions.by_id.len();
        if is_near(count, IDS_MAX_COUNT) {
            // Ids that have been idle for long are forgotten when room is needed.
            let in_use = count - unused_ids(self, self.wall_ms, IDLE_MS_MIN).len();
            let usage = format!("{in_use} of {IDS_MAX_COUNT} transactional ids are in use");
            let advice = "let producers reuse their ids";
            let warning = Warning::new(subject("transactional ids"), &usage, [], advice);
            warnings.extend(is_near(in_use, IDS_MAX_COUNT).then_some(warning));
        }
        warnings
    }

    fn free_bytes(&self) -> usize {
        self.options.state_bytes_max.saturating_sub(self.state.size_bytes())
    }

    /// What the user of the request holds, with what the request would take over.
    fn held_bytes(&self) -> usize {
        match self.payer.user.as_str() {
            "" => self.state.size_bytes() - self.state.charges.held_bytes,
            user => self.state.charges.held_by(user) + self.payer.new_bytes,
        }
    }

    /// `held_bytes`: what the user holds; `None`: there is no user, and all memory may be used.
    fn assignment_room(&self, held_bytes: Option<usize>) -> usize {
        held_bytes.map_or(self.free_bytes(), |held_bytes| room(held_bytes, self.free_bytes()))
    }

    fn admit_within(&self, needed_bytes: usize, room_bytes: usize) -> Result<(), Error> {
        if needed_bytes <= room_bytes {
            return Ok(());
        }
        let used_bytes = self.state.size_bytes();
        let usage = match self.payer.user.as_str() {
            "" => format!("the groups of its coordinator take {used_bytes} of {}", used_bytes + room_bytes),
            user => format!(
                "user {user:?} may add {room_bytes} to the {} that it holds in its coordinator: the rest is reserved for \
                 other users",
                self.held_bytes()
            ),
        };
        let problem = format!("the request needs {needed_bytes} bytes, and {usage}; {ADVICE}");
        Err(Error::Overloaded { problem, retry_after_ms: FULL_RETRY_MS })
    }
}
