"""Prints random cron expressions with their next ticks according to cronsim. Usage: cases.py SEED COUNT

Each line has the expression, the zone, the start and the ticks, separated by tabs. Times are milliseconds since the Unix
epoch. A line without ticks has an expression that never matches.

cronsim deviates from the rules of Debian's cron in a few situations. The expected ticks are therefore the local times that
cronsim finds, mapped to instants here. The script fails if cronsim's own mapping differs for any but the known reasons.
"""

import heapq
import random
import sys
import zoneinfo
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import cache
from itertools import groupby, islice, pairwise, zip_longest
from zoneinfo import ZoneInfo

from cronsim import CronSim, CronSimError

ZONES = [
    "Africa/Cairo",  # changes at midnight, as do Havana and Santiago
    "Africa/Casablanca",  # follows the lunar calendar
    "America/Havana",
    "America/New_York",
    "America/Nuuk",  # skips the last hour of a day
    "America/Santiago",
    "America/St_Johns",
    "Antarctica/Troll",  # changes by two hours
    "Asia/Kathmandu",
    "Australia/Lord_Howe",  # changes by half an hour
    "Europe/Berlin",
    "Europe/Dublin",  # has negative daylight saving time
    "Pacific/Chatham",  # changes at a quarter to the hour
    "UTC",
]
OFF_HOUR_ZONES = ["Australia/Lord_Howe", "Pacific/Chatham"]
MONTHS = ["jan", "FEB", "Mar", "apr", "MAY", "Jun", "jul", "AUG", "Sep", "oct", "NOV", "Dec"]
WEEKDAYS = ["sun", "MON", "Tue", "wed", "THU", "Fri", "sat"]
TICKS_PER_CASE = 5
CRONSIM_STEPS_MAX = 5000
HOUR_SECONDS = 3600
DAY_SECONDS = 24 * HOUR_SECONDS
START_SECONDS = range(1_577_836_800, 2_208_988_800)  # the years 2020 to 2039


@dataclass(frozen=True)
class Case:
    expression: str
    zone: ZoneInfo
    start: int  # in seconds since the Unix epoch, as are all ticks

    def has_fixed_times(self) -> bool:
        minute, hour = self.expression.split()[-5:-3]
        return not minute.startswith("*") and not hour.startswith("*")


class BoundedCronSim(CronSim):
    """Ends the iteration where cronsim would loop forever, which happens at the transitions of Pacific/Chatham."""

    steps = 0

    def tick(self, seconds: int = 1) -> None:
        self.steps += 1
        if self.steps > CRONSIM_STEPS_MAX:
            raise StopIteration
        super().tick(seconds)


def local_time(zone: ZoneInfo, instant: int) -> datetime:
    return datetime.fromtimestamp(instant, zone).replace(tzinfo=None)


def offset(zone: ZoneInfo, instant: int) -> timedelta:
    return datetime.fromtimestamp(instant, zone).utcoffset() or timedelta()


def transition_between(zone: ZoneInfo, low: int, high: int) -> int:
    """The first instant after `low` at which the zone has the offset that it has at `high`."""
    while high - low > 1:
        middle = (low + high) // 2
        if offset(zone, middle) == offset(zone, high):
            high = middle
        else:
            low = middle
    return high


@cache
def transitions(zone: ZoneInfo) -> list[int]:
    weeks = pairwise(START_SECONDS[:: 7 * DAY_SECONDS])
    return [transition_between(zone, low, high) for low, high in weeks if offset(zone, low) != offset(zone, high)]


@cache
def offsets(zone: ZoneInfo) -> set[timedelta]:
    return {offset(zone, instant) for instant in [START_SECONDS.start, *transitions(zone)]}


def random_field(rng: random.Random, values: range, likely: int, names: list[str], extras: list[str]) -> str:
    """A list of values, ranges and steps. Half of its numbers are close to `likely`."""

    def number() -> int:
        nearby = values[(likely - values.start + rng.randint(-1, 1)) % len(values)]
        return rng.choice([nearby, rng.choice(values)])

    def spell(value: int) -> str:
        index = value - values.start
        return names[index] if index < len(names) and rng.random() < 0.4 else str(value)

    def item() -> str:
        low, high = sorted([number(), number()])
        span = f"{spell(low)}-{spell(high)}"
        if span == "0-sun":  # refused as ambiguous, like a step from a single weekday
            span = "sun-sun"
        step = rng.choice([1, 2, 3, 5, rng.randint(1, len(values) + 1)])
        forms = [spell(number()), spell(number()), span, f"{span}/{step}", f"*/{step}", *extras]
        if names is not WEEKDAYS:
            forms.append(f"{spell(low)}/{step}")
        return rng.choice(forms)

    return ",".join(item() for _ in range(rng.choice([1, 1, 1, 2, 3])))


def random_case(rng: random.Random) -> Case:
    """Most cases start shortly before or after a transition, and have fields that match around it."""
    zone = ZoneInfo(rng.choice(ZONES))
    is_at_transition = bool(transitions(zone)) and rng.random() < 0.9
    focus = rng.choice(transitions(zone) if is_at_transition else START_SECONDS)
    distance = rng.choice([2, HOUR_SECONDS, 3 * HOUR_SECONDS, 2 * DAY_SECONDS])
    start = focus + rng.randint(-distance, distance // 2)

    def field(star_share: float, values: range, likely: int, names: list[str], extras: list[str]) -> str:
        return "*" if rng.random() < star_share else random_field(rng, values, likely, names, extras)

    local = local_time(zone, focus)
    weekday_extras = [f"{rng.randint(0, 7)}L", f"{rng.choice([*WEEKDAYS, 0, 5, 7])}#{rng.randint(1, 5)}"]
    fields = [
        field(0.1, range(60), 0, [], []),
        field(0.1, range(60), local.minute, [], []),
        field(0.2, range(24), local.hour, [], []),
        field(0.6, range(1, 32), local.day, [], ["L", "LW"]),
        field(0.7, range(1, 13), local.month, MONTHS, []),
        field(0.6, range(8), local.isoweekday(), WEEKDAYS, weekday_extras),
    ]
    has_seconds = rng.random() < 0.3
    return Case(" ".join(fields if has_seconds else fields[1:]), zone, start)


def fixed_ticks(case: Case) -> Iterator[int]:
    """Each matching local time ticks at its first occurrence, or at the end of the gap that contains it."""
    for local in CronSim(case.expression, local_time(case.zone, case.start)):
        first = int(local.replace(tzinfo=case.zone, fold=0).timestamp())
        second = int(local.replace(tzinfo=case.zone, fold=1).timestamp())
        is_in_gap = second < first
        yield transition_between(case.zone, second, first) if is_in_gap else first


def wildcard_ticks(case: Case) -> Iterator[int]:
    """Every instant whose local time matches is a tick."""

    def matches_with(assumed: timedelta) -> Iterator[tuple[int, timedelta]]:
        for local in CronSim(case.expression, datetime.fromtimestamp(case.start, UTC) + assumed):
            yield int((local - assumed).timestamp()), assumed

    candidates = heapq.merge(*map(matches_with, offsets(case.zone)))
    return (tick for tick, assumed in candidates if offset(case.zone, tick) == assumed)


def expected_ticks(case: Case) -> list[int]:
    ticks = fixed_ticks(case) if case.has_fixed_times() else wildcard_ticks(case)
    distinct = (tick for tick, _ in groupby(ticks) if tick > case.start)
    return list(islice(distinct, TICKS_PER_CASE))


def cronsim_ticks(case: Case) -> list[int]:
    ticks = BoundedCronSim(case.expression, datetime.fromtimestamp(case.start, case.zone))
    return [int(tick.timestamp()) for tick in islice(ticks, TICKS_PER_CASE)]


def explain(case: Case, expected: list[int], actual: list[int]) -> str:
    """The known reason for which cronsim's ticks are not the expected ones."""
    if expected == actual:
        return "cronsim agrees"

    first = next(min(pair) for pair in zip_longest(expected, actual, fillvalue=sys.maxsize) if pair[0] != pair[1])
    has_seconds = len(case.expression.split()) == 6
    is_near_transition = offset(case.zone, first - DAY_SECONDS) != offset(case.zone, first + DAY_SECONDS)
    has_debian_mapping = case.has_fixed_times() and not has_seconds

    if has_debian_mapping and first <= case.start:
        return "cronsim returns a past tick when it starts in a repeated hour"
    if not has_debian_mapping and case.zone.key in OFF_HOUR_ZONES and (is_near_transition or is_stuck(actual)):
        return "cronsim steps by whole hours over a transition that is not on the hour"
    if is_near_transition and case.has_fixed_times() and has_seconds:
        return "cronsim skips or repeats a fixed time that has six fields"
    if is_near_transition and not has_debian_mapping and is_after_skipped_midnight(case.zone, first):
        return "cronsim takes the hour after a skipped midnight for hour 0"

    raise AssertionError(f"{case}: expected {expected}, but cronsim has {actual}")


def is_stuck(ticks: list[int]) -> bool:
    return len(ticks) < TICKS_PER_CASE


def is_after_skipped_midnight(zone: ZoneInfo, instant: int) -> bool:
    """True in the first hour of a day that begins at 01:00."""
    return local_time(zone, instant).hour == 1 and local_time(zone, instant - HOUR_SECONDS).hour == 23


def main() -> None:
    zoneinfo.reset_tzpath([])  # the pinned tzdata package replaces the machine's database
    seed, count = map(int, sys.argv[1:])
    rng = random.Random(seed)
    outcomes: Counter[str] = Counter()

    for _ in range(count):
        case = random_case(rng)
        try:
            expected = expected_ticks(case)
            outcomes[explain(case, expected, cronsim_ticks(case))] += 1
        except CronSimError:
            expected = []
            outcomes["cronsim refuses the expression"] += 1

        start_ms = case.start * 1000 + rng.choice([0, 1, 999])
        print(case.expression, case.zone.key, start_ms, *(tick * 1000 for tick in expected), sep="\t")

    for outcome, cases in outcomes.most_common():
        print(f"{cases:6} {outcome}", file=sys.stderr)


if __name__ == "__main__":
    main()
