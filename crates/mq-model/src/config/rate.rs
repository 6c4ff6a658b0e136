//! Rates such as `100/1m`.

/// The intervals of a rate are in ns, because they can be far shorter than a millisecond.
pub const NS_PER_MS: u64 = 1_000_000;

const UNITS_MS: [(char, u64); 4] = [('d', 86_400_000), ('h', 3_600_000), ('m', 60_000), ('s', 1_000)];
const PERIOD_MS_MAX: u64 = 31 * 86_400_000;

/// At most so many deliveries in any period of this length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    /// At least 1.
    pub count: u32,
    /// From one second to 31 days.
    pub period_ms: u64,
}

impl Rate {
    /// Parses `COUNT/PERIOD`. The number before the period's unit may be left out, as in `50/s`.
    pub(super) fn parse(text: &str) -> Option<Rate> {
        let (count, period) = text.split_once('/')?;
        let (units, unit_ms) =
            UNITS_MS.iter().find_map(|(unit, ms)| Some((period.strip_suffix(*unit)?, ms)))?;
        let units_count: u32 = if units.is_empty() { 1 } else { units.parse().ok()? };

        let rate = Rate { count: count.parse().ok()?, period_ms: u64::from(units_count) * unit_ms };
        (rate.count > 0 && (1..=PERIOD_MS_MAX).contains(&rate.period_ms)).then_some(rate)
    }

    /// The time between two deliveries in ns, if each may be up to `slack_ms` late and no period may have too many even so.
    pub fn interval_ns(self, slack_ms: u64) -> u64 {
        ((self.period_ms + slack_ms) * NS_PER_MS).div_ceil(self.count.into())
    }
}

impl std::fmt::Display for Rate {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let whole = UNITS_MS.iter().find(|(_, unit_ms)| self.period_ms.is_multiple_of(*unit_ms));
        let (unit, unit_ms) = whole.expect("a period has whole seconds");
        write!(formatter, "{}/{}{unit}", self.count, self.period_ms / unit_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_has_a_count_and_a_period_of_whole_seconds() {
        let shown = |text| Rate::parse(text).map(|rate| rate.to_string());
        assert_eq!(shown("50/s").as_deref(), Some("50/1s"));
        assert_eq!(shown("100/120s").as_deref(), Some("100/2m"));
        assert_eq!(shown("1/31d").as_deref(), Some("1/31d"));
        for text in ["", "50", "0/1s", "-1/1s", "5/0s", "5/100ms", "1.5/1s", "5/1", "1/32d", "5/1M"] {
            assert_eq!(shown(text), None, "{text}");
        }
    }
}
