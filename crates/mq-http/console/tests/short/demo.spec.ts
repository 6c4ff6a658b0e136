import { spawn } from "node:child_process";
import { mkdirSync, readdirSync } from "node:fs";
import { end, PROGRAMS, printed } from "../cluster";
import { expect, follow, test } from "../fixtures";

test("the demo shows a living cluster, and ctrl-C leaves nothing behind", async ({ page }, info) => {
  const TMPDIR = info.outputPath("data");
  mkdirSync(TMPDIR);
  const demo = spawn(`${PROGRAMS}/mqd`, ["demo", "--serve", "--port", "0"], { env: { TMPDIR } });
  try {
    await page.goto(await printed(demo, /console is at (\S+) /));
    await expect(page.getByText("3 of 3")).toBeVisible();
    await expect(page.getByRole("row", { name: /^analytics [1-9][\d.]* s/ })).toBeVisible();
    await expect(page.locator("figcaption", { hasText: "Records written" })).toContainText(/[1-9]/);
    await follow(page, "Queues");
    await follow(page, "emails / mailers");
    await expect(page.getByRole("button", { name: "Redrive 0/0" })).toBeVisible();
  } finally {
    await end(demo, "SIGINT");
  }
  expect([demo.exitCode, readdirSync(TMPDIR)]).toEqual([0, []]);
});
