//! Members join, change their subscription, leave and are removed.

use super::classic::mismatch;
use super::{Leader, busy_with_patterns, fenced};
use crate::api::{Error, invalid};
use crate::controller::Feature;
use crate::groups::command::{Fact, FirstSubscribed, Member, Removal};
use crate::groups::group::{Group, NAME_BYTES};
use crate::groups::{GroupDescription, Heartbeat, Leave, Profile, RemoveMember, Subscription};
use crate::turn::NO_LEADER_RETRY_MS;
use mq_types::Level;
use std::collections::BTreeSet;

/// How many different subscriptions the members of a group may have. A rebalance resolves each.
pub(super) const SUBSCRIPTIONS_MAX: usize = 256;
/// How many different patterns the members of a group may have. A rebalance matches each against all topics.
const PATTERNS_MAX: usize = 16;
/// After so many epochs nobody can join a group. The remaining epochs are for the members that it has.
const EPOCHS_MAX: i32 = i32::MAX - (1 << 24);
/// [`Profile::session_number`]. An older replica would not store it.
const SESSION_NUMBERS: Feature = Feature { name: "the number of a member's stream", level: Level::SECOND };

impl Leader {
    pub(super) fn join(&mut self, heartbeat: &Heartbeat) -> Result<(), Error> {
        let Heartbeat { group, member: id, session, .. } = heartbeat;
        let subscription = heartbeat.subscription.clone();
        let subscription =
            subscription.ok_or_else(|| invalid("subscription", "a member that joins needs one"))?;
        let mut profile = heartbeat.profile.clone();
        if profile.session_timeout_ms == 0 {
            profile.session_timeout_ms = self.options.session_timeout_ms;
        }
        if profile.rebalance_timeout_ms == 0 {
            profile.rebalance_timeout_ms = self.options.rebalance_timeout_ms;
        }
        if profile.session_number != 0 && !self.image.has(SESSION_NUMBERS) {
            self.check_image()?; // a leader that has just started does not know the level yet
            profile.session_number = 0;
        }
        if let Ok(state) = self.member(group, id)
            && (1..state.member.profile.session_number).contains(&profile.session_number)
            && !mq_types::planted!("abandoned_stream_fences_successor")
        {
            return Err(fenced(state, "has joined on a stream with a higher stream_number"));
        }
        let predecessor = self.predecessor(group, id, &profile)?;
        let known = self.member(group, id).ok().map(|state| &*state.member);
        let member =
            match known.filter(|old| old.session == *session && !old.is_away && predecessor.is_none()) {
                Some(old) => Member { profile, subscription, ..old.clone() },
                None => {
                    let epoch = self.group(group).map_or(1, Group::next_epoch);
                    let (id, session, joined_at_ms) = (id.clone(), *session, self.wall_ms);
                    Member {
                        id,
                        session,
                        first_epoch: epoch,
                        epoch,
                        profile,
                        subscription,
                        joined_at_ms,
                        ..Member::default()
                    }
                }
            };
        if known == Some(&member) { Ok(()) } else { self.put_member(group, member, predecessor.as_deref()) }
    }

    /// The static member whose place a joining member takes.
    pub(super) fn predecessor(
        &self,
        group: &str,
        id: &str,
        profile: &Profile,
    ) -> Result<Option<String>, Error> {
        let instance = &profile.instance;
        let other = self.draft.groups.get(group).and_then(|group| group.instances.get(instance));
        let Some(other) = other.filter(|other| *other != id) else { return Ok(None) };
        let old = &self.member(group, other)?.member;
        // A lease ends after two thirds of the session timeout. The rest up to three quarters is for clocks that drift.
        let wait_ms =
            u64::from(old.profile.session_timeout_ms / 4 * 3).saturating_sub(self.silent_ms(group, other));
        // A classic member has no lease, and does not leave before it is restarted.
        if (old.is_away || old.is_classic() || wait_ms == 0) && !old.profile.is_of_another_user(&profile.user)
        {
            return Ok(Some(other.clone()));
        }
        Err(Error::InstanceInUse {
            instance: instance.to_owned(),
            member: other.clone(),
            retry_after_ms: if wait_ms == 0 { old.profile.session_timeout_ms / 4 } else { wait_ms as u32 },
        })
    }

    /// Adds or changes a member, if the limits allow it. A classic group becomes a mixed one by this.
    pub(super) fn put_member(
        &mut self,
        name: &str,
        member: Member,
        predecessor: Option<&str>,
    ) -> Result<(), Error> {
        self.check_pattern(name, &member)?;
        let no_group = Group::default();
        let group = self.group(name).unwrap_or(&no_group);
        let old = group.members.get(predecessor.unwrap_or(&member.id)).map(|state| &state.member);
        self.check_member_limits(group, old.is_none())?;
        if group.subscriptions.keys().any(|other| other.is_sharing() != member.subscription.is_sharing()) {
            return Err(mismatch(name, "a share group and a consumer group cannot have the same name"));
        }
        admit_subscription(group, &member.subscription)?;
        let upgrade = self.plan_upgrade(name, group)?;
        let keys = upgrade.members.iter().chain([&member]).flat_map(|member| member.subscription.keys());
        let new_keys = BTreeSet::from_iter(keys.filter(|key| !group.first_subscribed.contains_key(key)));
        if !new_keys.is_empty() && !self.image.is_known() {
            return Err(Error::NoLeader { retry_after_ms: NO_LEADER_RETRY_MS });
        }
        let size_bytes =
            member.size_bytes() + new_keys.iter().map(|key| NAME_BYTES + key.len()).sum::<usize>();
        let growth_bytes = size_bytes.saturating_sub(old.map_or(0, |old| old.size_bytes()));
        match old {
            // A guest's metadata and assignment grow with its partitions. A refusal would hold up the rebalance.
            Some(_) if member.is_classic() => self.admit_assignments(growth_bytes)?,
            _ => self.admit(name, growth_bytes + upgrade.growth_bytes)?,
        }

        if group.is_classic() || old.is_none_or(|old| old.subscription != member.subscription) {
            self.request_rebalance(name);
        }
        self.record_upgrade(name, upgrade);
        for key in new_keys {
            self.record(name, Fact::Subscribed(FirstSubscribed { key, next_quorum: self.image.next_quorum }));
        }
        let id = member.id.clone();
        self.record(name, Fact::Member(Box::new(member)));
        self.sessions.add(name, &id);
        if let Some(predecessor) = predecessor {
            self.remove_member(name, predecessor, Some(&id));
        }
        Ok(())
    }

    /// Checks that the member's pattern can be compiled, unless that is known.
    fn check_pattern(&mut self, group: &str, member: &Member) -> Result<(), Error> {
        let pattern = member.subscription.pattern.as_str();
        if pattern.is_empty()
            || self.patterns.contains(pattern)
            || self.group(group).is_ok_and(|group| group.patterns().contains(pattern))
        {
            return Ok(());
        }
        let budget = self.pattern_budgets.entry(member.profile.user.clone()).or_default();
        if budget.is_spent() {
            return Err(busy_with_patterns());
        }
        self.patterns.add(pattern, budget).map_err(|problem| {
            invalid("topic_pattern", format!("it cannot be used as a regular expression: {problem}"))
        })
    }

    pub(super) fn check_member_limits(&self, group: &Group, is_added: bool) -> Result<(), Error> {
        if is_added && group.members.len() >= self.options.members_max as usize {
            let problem =
                format!("it has {} members, which is the limit; use fewer consumers", group.members.len());
            return Err(invalid("group", problem));
        }
        if group.info.epoch >= EPOCHS_MAX {
            return Err(invalid(
                "group",
                format!("it has used up its {EPOCHS_MAX} epochs; use another group"),
            ));
        }
        Ok(())
    }

    pub(super) fn leave(&mut self, heartbeat: &Heartbeat, leave: Leave) -> Result<(), Error> {
        let Heartbeat { group, member: id, session, .. } = heartbeat;
        let Ok(state) = self.member(group, id) else { return Ok(()) };
        // A member that has had no reply to its join knows no epoch.
        let epoch = if heartbeat.epoch == 0 { state.member.epoch } else { heartbeat.epoch };
        match self.member_in_session(group, id, *session, epoch) {
            Err(Error::UnknownMember { .. }) => return Ok(()), // a repetition
            outcome => outcome?,
        };
        if !leave.coming_back || state.member.profile.instance.is_empty() {
            self.remove_member(group, id, None);
            return Ok(());
        }
        let away = Member { is_away: true, ..(*state.member).clone() };
        if !state.revoking.is_empty() {
            self.request_rebalance(group);
        }
        self.note_alive(heartbeat);
        self.record(group, Fact::Member(Box::new(away)));
        self.end_hold(group, id);
        Ok(())
    }

    pub(super) fn remove_on_request(&mut self, request: &RemoveMember) -> Result<GroupDescription, Error> {
        let RemoveMember { group: name, member, validate_only } = request;
        let group = self.group(name)?;
        let id =
            group.instances.get(member).filter(|_| !group.members.contains_key(member)).unwrap_or(member);
        let id = self.member(name, id)?.member.id.clone();
        let members = vec![self.describe_member(name, group, self.member(name, &id)?)];
        let before = GroupDescription { members, ..self.describe(name, false)? };
        if !validate_only {
            self.remove_member(name, &id, None);
        }
        Ok(before)
    }

    /// Removes a member. Its partitions go to `successor`; without one, they are free until the next rebalance.
    pub(super) fn remove_member(&mut self, group: &str, id: &str, successor: Option<&str>) {
        if self.draft.groups[group].members[id].member.is_classic() {
            self.barriers.note_removed(group, id);
        }
        let removal = Removal { member: id.to_owned(), successor: successor.unwrap_or_default().to_owned() };
        self.record(group, Fact::MemberRemoved(removal));
        self.end_hold(group, id);
        self.sessions.remove(group, id);
        if !self.draft.groups[group].is_classic() {
            self.request_rebalance(group);
        } else if successor.is_none() {
            self.call_for_joins(group);
        }
    }
}

fn admit_subscription(group: &Group, subscription: &Subscription) -> Result<(), Error> {
    if group.subscriptions.contains_key(subscription) {
        return Ok(());
    }
    let too_many = |field, count, what| {
        invalid(
            field,
            format!("the group's members have {count} different {what}, which is the limit; use more groups"),
        )
    };
    if group.subscriptions.len() >= SUBSCRIPTIONS_MAX {
        return Err(too_many("topics", SUBSCRIPTIONS_MAX, "subscriptions"));
    }
    let (pattern, patterns) = (subscription.pattern.as_str(), group.patterns());
    if pattern.is_empty() || patterns.contains(pattern) {
        return Ok(());
    }
    if patterns.len() >= PATTERNS_MAX {
        return Err(too_many("topic_pattern", PATTERNS_MAX, "patterns"));
    }
    Ok(())
}
