//! After a promotion, two clusters may both accept writes, and their only connection is the store.
//!
//! So the promoted cluster writes a *notice* into the archive of its *predecessor*, which then knows its *successor*. A
//! notice that *fences* makes the predecessor refuse writes. Any other notice may be that of a rehearsal, so both clusters
//! only warn. Either state lasts until an operator dismisses it.

use crate::api::{Error, invalid};
use crate::image::{Catalog, HandOver, Predecessor, Successor};
use mq_types::Index;

impl Catalog {
    /// Whether this cluster refuses writes at the request of its successor.
    pub fn is_fenced(&self) -> bool {
        self.hand_over.is_some() && self.successor.as_ref().is_some_and(|successor| successor.fences)
    }

    /// Whether a standby may be following this cluster, and could still fence it. A standby only reads the store, so any
    /// cluster with a backup may have one.
    pub fn may_be_fenced(&self) -> bool {
        self.last_backup().is_some() && self.standby().is_none() && !self.is_fenced()
    }

    /// Whether a notice would change this catalog. A notice that fences outranks a later one that does not.
    pub fn is_news(&self, notice: &Successor) -> bool {
        let rank = |successor: &Successor| (successor.fences, successor.at_ms);
        self.standby().is_none()
            && notice.at_ms > self.dismissed_until_ms
            && self.successor.as_ref().is_none_or(|known| rank(notice) > rank(known))
    }

    /// Records a notice that the archive has. One that fences refuses writes from this revision on.
    pub fn note_successor(&mut self, notice: &Successor, revision: Index) {
        if !self.is_news(notice) {
            return;
        }
        self.successor = Some(notice.clone());
        if notice.fences && self.hand_over.is_none() {
            self.hand_over = Some(HandOver { revision: revision.0, backup_name: String::new() });
        }
        assert_eq!(self.is_fenced(), notice.fences, "only a notice that fences stops the writes");
    }

    /// Forgets the other cluster, and ignores the notices up to this time and the known one from now on.
    pub fn dismiss_promotions(&mut self, until_ms: i64) {
        let known_ms = self.successor.take().map_or(0, |successor| successor.at_ms);
        self.dismissed_until_ms = self.dismissed_until_ms.max(until_ms).max(known_ms);
        self.predecessor = None;
    }

    /// Replaces the notice for the predecessor with one that fences.
    ///
    /// # Errors
    /// This cluster has no predecessor.
    pub fn fence_predecessor(&mut self, at_ms: i64) -> Result<(), Error> {
        let Some(predecessor) = &mut self.predecessor else {
            return Err(invalid("cluster", "it is not a standby, and has no former primary to fence"));
        };
        // The predecessor's operator may have dismissed the earlier notice.
        predecessor.notice.at_ms = at_ms.max(predecessor.notice.at_ms + 1);
        predecessor.notice.fences = true;
        predecessor.is_notified = false;
        Ok(())
    }

    /// Records that this notice needs no further attempt, unless a newer one has replaced it.
    pub fn note_notified(&mut self, notice: &Successor) {
        if let Some(predecessor) = self.predecessor.as_mut().filter(|it| it.notice == *notice) {
            predecessor.is_notified = true;
        }
    }
}

impl Predecessor {
    /// Whether nothing keeps the former primary from accepting writes.
    pub fn may_accept_writes(&self) -> bool {
        let is_fenced = self.notice.fences && self.is_notified;
        !self.was_retired && !is_fenced
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn notice(at_ms: i64, fences: bool) -> Successor {
        Successor { archive_id: "west".to_owned(), at_ms, fences }
    }

    #[test]
    fn only_a_notice_that_fences_stops_writes_and_only_until_it_is_dismissed() {
        let mut catalog = Catalog::default();
        catalog.note_successor(&notice(10, false), Index(1));
        assert_eq!((catalog.why_not_writable(), catalog.successor.is_some()), (None, true));

        catalog.note_successor(&notice(5, true), Index(2));
        catalog.note_successor(&notice(20, false), Index(3));
        assert!(catalog.is_fenced() && catalog.check_not_handed_over().is_err());

        catalog.cancel_hand_over();
        catalog.dismiss_promotions(0);
        catalog.note_successor(&notice(5, true), Index(4));
        assert_eq!((catalog.why_not_writable(), &catalog.successor), (None, &None));

        catalog.note_successor(&notice(30, true), Index(5));
        assert!(catalog.is_fenced());
    }

    #[test]
    fn writing_an_earlier_notice_does_not_count_as_fencing() {
        let predecessor = Predecessor { notice: notice(10, false), ..Predecessor::default() };
        let mut catalog = Catalog { predecessor: Some(predecessor), ..Catalog::default() };
        let may_accept_writes = |catalog: &Catalog| catalog.predecessor.as_ref().unwrap().may_accept_writes();

        catalog.fence_predecessor(3).unwrap();
        catalog.note_notified(&notice(10, false));
        assert!(may_accept_writes(&catalog));
        catalog.note_notified(&notice(11, true));
        assert!(!may_accept_writes(&catalog));
    }
}
