//! Searches the other members for the entries of a hole. They are asked one after the other, so each entry is fetched
//! once. Damaged members are asked too: their holes are most likely elsewhere.
//!
//! Entries are taken only if all of this holds:
//!
//! 1. They have the indexes, terms and offsets that this replica knows of the hole.
//! 2. If this replica has compacted the hole, their source is compacted at least as far. Otherwise a removed value
//!    would return to the clean part, where no pass looks for it, and would outlive its tombstone.
//! 3. If the source has emptied one of them, a snapshot covers it first. An emptied entry does not name its producer,
//!    so recovery could not rebuild the producer table from it.

use super::fillers::{LogBegin, fillers};
use super::{Healing, HealingTurn, Order};
use crate::partition::Partition;
use crate::replica::core::Core;
use crate::replica::desired_members::all_members;
use crate::{Effect, EntryRefusal, EntryReply, EntryRequest, Event, PeerMessage, Recipient};
use mq_model::image::ReportedHealth;
use mq_types::healing::Hole;
use mq_types::{Body, Entry, Offset, ReplicaId, TermHistory};

/// How long a member is waited for at first, in ms. Each search that fails adds to it, for the sake of slow links.
const REPLY_TIMEOUT_MS_MIN: u64 = 1_500;

/// One round of requests for the first entries of a hole.
#[derive(Debug)]
pub(super) struct Search {
    pub(super) hole: Hole,
    /// The members that are still to be asked, the next one last.
    unasked: Vec<ReplicaId>,
    /// The member whose reply is awaited, and until when on the monotonic clock.
    asked: Option<(ReplicaId, u64)>,
    timeout_ms: u64,
    /// Whether a member that has sent no entries may have them later, or may still need them from this replica.
    is_undecided: bool,
    /// The earliest beginning among the logs that begin after the hole's first entry.
    trimmed: Option<LogBegin>,
}

impl Healing {
    /// Begins the task's search.
    pub(super) fn begin_search(&mut self, hole: Hole, context: &mut HealingTurn<'_>) {
        let mut unasked = self.sources(context.core);
        let is_undecided = !unasked.is_empty() && !context.turn.image.is_known();
        if is_undecided {
            unasked.clear();
        }
        let timeout_ms = REPLY_TIMEOUT_MS_MIN + self.search_pause_ms();
        let task = self.task.as_mut().expect("a search belongs to a task");
        task.search = Some(Search { hole, unasked, asked: None, timeout_ms, is_undecided, trimmed: None });
        self.continue_search(context);
    }

    /// The other members, and the replicas that the controller may make members again; the most promising last.
    fn sources(&self, core: &Core) -> Vec<ReplicaId> {
        let assignment = &core.desired.assignment;
        let members = core.member.iter().flat_map(|member| all_members(member.membership()));
        let mut sources = Vec::from_iter(members.chain(assignment.ids()).filter(|id| *id != core.replica));
        sources.sort_unstable_by_key(|id| {
            let is_sound = assignment.get(*id).is_some_and(|info| info.health == ReportedHealth::Sound);
            (self.last_source == Some(*id), is_sound, *id)
        });
        sources.dedup();
        sources
    }

    /// Asks the next member or ends the search, unless a reply is still awaited.
    pub(super) fn continue_search(&mut self, context: &mut HealingTurn<'_>) {
        let Some(task) = &mut self.task else { return };
        let Some(search) = &mut task.search else { return };
        if context.core.member.is_none() || !self.segments.contains_key(&task.segment) {
            return self.end_search(None, context);
        }
        let now_ms = context.turn.now.monotonic_ms;
        if search.asked.is_some_and(|(_, deadline_ms)| now_ms < deadline_ms) {
            return;
        }
        search.is_undecided |= search.asked.is_some();
        search.asked = search.unasked.pop().map(|source| (source, now_ms + search.timeout_ms));
        let (hole, trimmed) = (search.hole, search.trimmed);
        match search.asked {
            Some((to, _)) => {
                let request = EntryRequest {
                    quorum: context.core.quorum,
                    from: context.core.replica,
                    to,
                    first_index: hole.from,
                    end_index: hole.until,
                    clean_end: clean_end_min(&hole, context),
                };
                let message = PeerMessage::EntryRequest(request);
                context.turn.push(Effect::Send { to: Recipient::Broker(to.broker()), message });
            }
            None if search.is_undecided => self.end_search(None, context),
            None => self.end_search_without_copy(hole, trimmed, context),
        }
    }

    /// Takes a member's reply. Entries are welcome after their timeout too.
    pub(crate) fn entries_received(&mut self, reply: EntryReply, context: &mut HealingTurn<'_>) {
        let Some(hole) = self.search().map(|search| search.hole) else { return };
        if (reply.to, reply.first_index) != (context.core.replica, hole.from) {
            return;
        }
        let refusal = match reply.entries.and_then(|entries| accept(entries, &hole, reply.clean_end, context))
        {
            Ok(entries) => {
                self.last_source = Some(reply.from);
                return self.end_search(Some(entries), context);
            }
            Err(refusal) => refusal,
        };
        let Some(search) = self.search() else { return };
        if search.asked.take_if(|(source, _)| *source == reply.from).is_none() {
            return;
        }
        match refusal {
            EntryRefusal::NotYet => search.is_undecided = true,
            EntryRefusal::Trimmed { first_index, base_offset } => {
                let begin = LogBegin { first_index, base_offset };
                search.trimmed = Some(search.trimmed.map_or(begin, |earlier| earlier.min(begin)));
            }
            EntryRefusal::Unreadable => {}
        }
    }

    fn search(&mut self) -> Option<&mut Search> {
        self.task.as_mut()?.search.as_mut()
    }

    /// Ends a search in which every member has shown that it neither has the hole's first entry nor needs it.
    fn end_search_without_copy(
        &mut self,
        hole: Hole,
        trimmed: Option<LogBegin>,
        context: &mut HealingTurn<'_>,
    ) {
        let terms =
            context.core.member.as_ref().expect("a replica without a member does not search").term_history();
        let entries = match fillers(&hole, trimmed, context.core.segments.start().log_start, terms) {
            Some(_) if context.status.lacks_state => None,
            Some(entries) => {
                // Recovery would take the fillers for the real entries, and not notice what it has missed.
                context.orders.push(Order::ReplaceSnapshot);
                Some(entries)
            }
            None if trimmed.is_some() => None, // this replica has yet to learn of the new log start
            None => {
                self.report_no_good_copy(hole, context);
                None
            }
        };
        self.end_search(entries, context);
    }

    fn report_no_good_copy(&mut self, hole: Hole, context: &mut HealingTurn<'_>) {
        if let Some(segment) = self.task.as_ref().map(|task| task.segment)
            && let Some(damaged) = self.segments.get_mut(&segment)
            && damaged.reported_index.replace(hole.from) != Some(hole.from)
        {
            context.turn.event(Event::NoGoodCopy {
                quorum: context.core.quorum,
                replica: context.core.replica,
                segment,
                hole,
            });
        }
    }
}

/// Whether these are the first entries of the hole, as far as indexes, terms and offsets tell.
fn fits(entries: &[Entry], hole: &Hole, terms: &TermHistory) -> bool {
    let (mut index, mut offset) = (hole.from, hole.base_offset);
    for entry in entries {
        let has_term =
            terms.term(index) == Some(entry.term) || mq_types::planted!("healing_takes_uncommitted_entries");
        let is_stamped = !matches!(&entry.body, Body::Data(batch) if batch.base_offset() != offset);
        if (entry.index, entry.base_offset) != (index, offset) || !has_term || !is_stamped {
            return false;
        }
        index = index.next();
        offset = offset.plus(entry.body.span());
    }
    let is_inside = hole.from < index && index < hole.until && offset <= hole.end_offset;
    is_inside || (index, offset) == (hole.until, hole.end_offset)
}

/// Checks the entries of a source that is compacted up to `clean_end`, and prepares for their return to the log.
fn accept(
    entries: Vec<Entry>,
    hole: &Hole,
    clean_end: Offset,
    context: &mut HealingTurn<'_>,
) -> Result<Vec<Entry>, EntryRefusal> {
    let member = context.core.member.as_ref().ok_or(EntryRefusal::NotYet)?;
    if !fits(&entries, hole, member.term_history()) {
        return Err(EntryRefusal::Unreadable);
    }
    let is_emptied = |entry: &Entry| matches!(&entry.body, Body::Data(batch) if batch.is_emptied());
    let has_emptied = entries.iter().any(is_emptied);
    if clean_end < clean_end_min(hole, context) || (has_emptied && context.status.lacks_state) {
        return Err(EntryRefusal::NotYet);
    }
    if has_emptied {
        context.orders.push(Order::CoverBySnapshot(hole.end_offset));
    }
    // No source catches up while the topic is not compacted, so this replica falls back instead.
    if !is_compacted(context.core) && hole.base_offset < context.clean_end {
        context.orders.push(Order::DirtyFrom(clean_end));
    }
    Ok(entries)
}

/// How far a source of this hole's entries must be compacted.
fn clean_end_min(hole: &Hole, context: &HealingTurn<'_>) -> Offset {
    let clean_end = context.clean_end;
    let is_clean = is_compacted(context.core) && hole.base_offset < clean_end;
    match is_clean && !mq_types::planted!("healing_takes_less_compacted_entries") {
        true => clean_end,
        false => Offset(0),
    }
}

fn is_compacted(core: &Core) -> bool {
    let topic = core.machine.partition().and_then(Partition::maintained_topic);
    topic.is_some_and(|topic| topic.config.compaction.is_some())
}
