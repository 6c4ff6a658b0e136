// Durations in mqctl's notation, such as `90s` or `1h 30m`.

export const UNIT_MS: Record<string, number> = { d: 86_400_000, h: 3_600_000, m: 60_000, s: 1000, ms: 1 };

/** The spellings of each unit, from the largest to the smallest, which is also their order in a duration. */
const UNITS = {
  y: "y|yrs?|years?",
  mo: "mos?|months?",
  w: "w|wks?|weeks?",
  d: "d|days?",
  h: "h|hrs?|hours?",
  m: "m|mins?|minutes?",
  s: "s|secs?|seconds?",
  ms: "ms|msecs?|millis?|milliseconds?",
};
const PARTS = Object.entries(UNITS).map(([unit, names]) => `(?:(?<${unit}>\\d+(?:\\.\\d+)?) *(?:${names}),? *)?`);
const PATTERN = new RegExp(`^${PARTS.join("")}$`);

/** Returns a positive number of ms. As in mqctl, months and years count from 1 January 2000. */
export function parseDuration(typed: string): number {
  const amounts = typed.trim().match(PATTERN)?.groups ?? {};
  const amount = (unit: string): number => Number(amounts[unit] ?? 0);
  const [years, months, weeks, days] = [amount("y"), amount("mo"), amount("w"), amount("d")];

  const calendarMs = Date.UTC(2000 + years, months, 1 + 7 * weeks) - Date.UTC(2000);
  const restMs = Object.entries(UNIT_MS).reduce((sum, [unit, unitMs]) => sum + amount(unit) * unitMs, 0);
  // A decimal fraction such as 1.1s has no exact binary form.
  const ms = calendarMs + Number(restMs.toFixed(3));

  if (ms > 0 && [ms, years, months, weeks, days].every(Number.isSafeInteger)) return ms;
  throw new Error(`“${typed}” is not a valid duration. Enter one such as 90s, 1h 30m or 7d, with larger units first.`);
}

/** The exact duration as one word for mqctl, such as `1h30m`. */
export function durationWord(ms: number): string {
  let word = "";
  let restMs = ms;
  for (const [unit, unitMs] of Object.entries(UNIT_MS)) {
    if (restMs >= unitMs) word += `${Math.floor(restMs / unitMs)}${unit}`;
    restMs %= unitMs;
  }
  return word;
}
