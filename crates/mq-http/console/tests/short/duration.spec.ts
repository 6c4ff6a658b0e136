import { expect, test } from "@playwright/test";
import { durationWord } from "../../src/duration";

test("durations are written in mqctl's notation", () => {
  const words = { "": 0, "1s100ms": 1_100, "1m30s": 90_000, "1h30m": 5_400_000, "366d": 366 * 86_400_000 };
  for (const [word, ms] of Object.entries(words)) expect(durationWord(ms)).toBe(word);
});
