// Takes the README's picture of `mqd demo --serve`, and one of each view for whoever changes the looks: light at 1,280
// pixels and dark at 400, in target/tmp/pictures.

import { spawn } from "node:child_process";
import { setTimeout } from "node:timers/promises";
import { end, findProgram, PROGRAMS, printed, ROOT, TARGET } from "./cluster";
import { expect, expectUsable, logIn, press, test } from "./fixtures";

/** How long the demo runs first, so that the plots have something to show. */
const WARM_UP_MS = Number(process.env.MQ_WARM_UP_MS ?? 240_000);

const VIEWS = [
  "overview",
  "topics",
  "topics/orders?columns=total,country",
  "topics/orders?record=0/3",
  "topics/orders!Produce",
  "topics/orders!Delete",
  "topics/page-views?live=1",
  "topics/orders?tab=partitions",
  "topics/orders?tab=configs",
  "groups",
  "groups/analytics",
  "groups/analytics!Seek",
  "groups/billing?tab=members",
  "queues",
  "queues/emails/mailers",
  "queues/emails/mailers!Pause",
  "jobs?topic=emails&id=welcome",
  "schedules!Create schedule",
  "routing?exchange=shop&key=order.eu.express&trace=1",
  "transactions",
  "brokers",
  "connections",
  "access",
  "topics/missing",
];

/** A view may end with `!` and a button to press. */
async function photograph(page, url: string, views: string[], prefix: string) {
  for (const [width, colorScheme] of [
    [1280, "light"],
    [400, "dark"],
  ]) {
    await page.setViewportSize({ width, height: 800 });
    await page.emulateMedia({ colorScheme });
    for (const [index, [view, button]] of views.map((it) => it.split("!")).entries()) {
      await page.goto(`${url}#/${view}`);
      if (button) await press(page, button);
      await setTimeout(500);
      await expectUsable(page);
      await page.screenshot({ path: `${TARGET}/tmp/pictures/${width}-${prefix}-${`${index}`.padStart(2, "0")}.png` });
      await page.keyboard.press("Escape");
    }
  }
}

test("the demo", async ({ page }) => {
  const demo = spawn(`${PROGRAMS}/mqd`, ["demo", "--serve"]);
  try {
    const url = await printed(demo, /console is at (\S+) /);
    await setTimeout(WARM_UP_MS);
    await page.goto(url);
    await expectUsable(page);
    await page.screenshot({ path: `${ROOT}/docs/console.png`, fullPage: true });
    await photograph(page, url, VIEWS, "demo");
  } finally {
    await end(demo, "SIGINT");
  }
});

test("a new cluster with rules, and then with a broker that is down", async ({ page, cluster }) => {
  await cluster.start({ count: 3, enforced: true });
  await photograph(page, cluster.url, [""], "login");
  await logIn(page, "admin");
  cluster.mqctl("user create billing --role reader --no-password");
  cluster.mqctl("acl allow billing write topic:invoices.*");
  await photograph(
    page,
    cluster.url,
    ["overview", "access", "access?tab=rules", "access?tab=check&user=billing&resource=topic:a"],
    "new",
  );
  cluster.mqctl("topic create orders --partitions 3");
  await end(cluster.brokers[2].child);
  await page.goto(cluster.url);
  await expect(page.getByText("UNDER_REPLICATED").first()).toBeVisible();
  await photograph(page, cluster.url, ["overview", "brokers"], "down");
});

test("an open transaction", async ({ page, cluster }) => {
  expect(findProgram("kcat"), "kcat is installed").toBeTruthy();
  await cluster.start();
  cluster.mqctl("topic create invoices");
  const args = ["-P", "-b", cluster.brokers[0].listen.kafka, "-t", "invoices", "-X", "transactional.id=billing-1"];
  cluster.spawn(findProgram("kcat"), args).stdin.write("record\n".repeat(1000));
  await setTimeout(7_000);
  await photograph(page, cluster.url, ["transactions", "topics/invoices"], "open");
});
