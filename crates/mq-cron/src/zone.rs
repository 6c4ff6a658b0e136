//! A time zone of the bundled database, and the mapping between its local times and instants.

use jiff::civil::DateTime;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone, TimeZoneDatabase};
use jiff::{SignedDuration, Timestamp};

/// The resolution of ticks and of a zone's transitions.
pub(crate) const SECOND: SignedDuration = SignedDuration::from_secs(1);

/// An error message quotes this much of an unknown name. No IANA name is longer.
const QUOTED_CHARS_MAX: usize = 64;

/// A time zone. All values of one zone share its rules in memory.
#[derive(Clone, Debug)]
pub(crate) struct Zone(TimeZone);

impl Zone {
    /// Finds a zone by its IANA name, or returns the reason for refusing the name. The empty name is UTC.
    pub(crate) fn find(name: &str) -> Result<Zone, String> {
        if name.is_empty() {
            return Ok(Zone(TimeZone::UTC));
        }

        // The machines of a cluster may have different databases installed, or none.
        match TimeZoneDatabase::bundled().get(name) {
            Ok(zone) if !zone.is_unknown() => Ok(Zone(zone)),
            _ => {
                let quoted: String = name.chars().take(QUOTED_CHARS_MAX).collect();
                Err(format!("unknown time zone {quoted:?}: use an IANA name such as Europe/Berlin or UTC"))
            }
        }
    }

    /// The offset from UTC at `instant`.
    pub(crate) fn offset(&self, instant: Timestamp) -> Offset {
        self.0.to_offset(instant)
    }

    /// The first transition strictly after `instant`.
    pub(crate) fn transition_after(&self, instant: Timestamp) -> Option<Timestamp> {
        Some(self.0.following(instant).next()?.timestamp())
    }

    /// The last transition at or before `instant`.
    pub(crate) fn transition_until(&self, instant: Timestamp) -> Option<Timestamp> {
        Some(self.0.preceding(instant + SECOND).next()?.timestamp())
    }

    /// The latest local time that the clocks have shown up to `instant`. While they repeat an hour, that is the last
    /// second before they were set back.
    pub(crate) fn latest_shown(&self, instant: Timestamp) -> DateTime {
        let local = self.0.to_datetime(instant);

        match self.transition_until(instant) {
            Some(transition) => local.max(self.0.to_datetime(transition - SECOND)),
            None => local,
        }
    }

    /// The first instant at which the clocks show `local` or a later time.
    pub(crate) fn first_reached(&self, local: DateTime) -> Option<Timestamp> {
        let ambiguous = self.0.to_ambiguous_timestamp(local);
        let earlier = ambiguous.earlier().ok()?;

        match ambiguous.offset() {
            AmbiguousOffset::Gap { .. } => self.transition_after(earlier),
            _ => Some(earlier),
        }
    }
}
