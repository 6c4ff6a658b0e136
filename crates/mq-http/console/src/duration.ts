// Writes durations in mqctl's notation, such as `1h30m`. The broker parses them; see quantity.ts.

const UNIT_MS = { d: 86_400_000, h: 3_600_000, m: 60_000, s: 1000, ms: 1 };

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
