import { expect, test } from "@playwright/test";
import { durationWord, parseDuration } from "../../src/duration";

test("durations are read and written in mqctl's notation", () => {
  const words = {
    "90s": "1m30s",
    " 1h 30m ": "1h30m",
    "1.1s": "1s100ms",
    "1500ms": "1s500ms",
    "2 weeks, 1 day": "15d",
    "1mo": "31d",
    "1y": "366d",
  };
  for (const [typed, word] of Object.entries(words)) expect(durationWord(parseDuration(typed)), typed).toBe(word);
  for (const typed of ["", "5", "0s", "-1s", "30m 1h", "1.5d", "0.5ms", "1x", "999999999y"])
    expect(() => parseDuration(typed), typed).toThrow("not a valid duration");
});
