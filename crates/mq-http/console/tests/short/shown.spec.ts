// An action applies to the transaction, the lock or the death that was shown, although it changes while the dialog is open.

import type { Page } from "@playwright/test";
import { change, expect, press, search, test } from "../fixtures";
import { transactionalProducer } from "../kafka";

/** Opens a dialog, runs `meanwhile` once it is ready, and confirms it. */
async function confirmAfter(page: Page, button: string, meanwhile: () => unknown, name?: string): Promise<void> {
  await press(page, button);
  const dialog = page.getByRole("dialog");
  if (name) await dialog.getByLabel("cannot be undone").fill(name);
  await expect(dialog.locator("[type=submit]")).toBeEnabled();
  await meanwhile();
  await dialog.locator("[type=submit]").click();
}

test("Abort spares the producer's next transaction", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create t -p 1");
  const producer = await transactionalProducer(cluster.brokers[0].listen.kafka, "billing");
  await producer.begin("t");
  await page.goto(`${cluster.url}#/transactions`);

  await confirmAfter(page, "Abort billing", () => producer.commit().then(() => producer.begin("t")), "billing");
  await expect(page.getByRole("alert")).toContainText("has ended since it was shown");
  expect(cluster.json("transaction describe billing").state).toBe("open");

  await page.reload();
  await change(page, "Abort billing", {}, "billing");
  expect(cluster.json("transaction describe billing").state).toMatch(/^abort/);
});

test("Release and Release all spare a later lock", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create jobs -p 1");
  cluster.mqctl("produce jobs a b");
  const pull = (): string =>
    cluster.post("v1/queues/jobs/workers/pull?wait_ms=60000&lock_ms=600000").records[0].lock_token;
  let first = pull();
  pull();
  const handOver = (): void => {
    cluster.post("v1/queues/jobs/workers/ack", { return: [first] });
    first = pull();
  };
  await page.goto(`${cluster.url}#/queues/jobs/workers?state=locked`);

  await confirmAfter(page, "Release 0/0", handOver);
  await expect(page.getByRole("alert")).toContainText("nothing was released");
  await press(page, "Cancel");
  expect(cluster.json("queue describe jobs workers").locked_count).toBe(2);

  await page.reload();
  await confirmAfter(page, "Release all", handOver, "jobs");
  await expect(page.locator(".toast")).toHaveText("Released 1 lock.");
  await expect(page.locator("button.opens")).toHaveText(["0/0"]);
});

test("every action on dead letters spares a later death", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create jobs -p 1");
  cluster.mqctl("produce jobs tea");
  cluster.reject("jobs/workers", "timeout");
  // Even a death with the same reason is another one.
  const dieAgain = (): void => {
    cluster.mqctl("queue redrive jobs workers");
    cluster.reject("jobs/workers", "timeout");
  };
  const byReason = (): Promise<string[]> => page.getByLabel("Reason").selectOption("rejected:timeout");

  const actions: { button: string; prepare?: () => Promise<unknown>; name?: string; says: RegExp }[] = [
    { button: "Redrive 0/0", says: /Redrove 0 records. Skipped 1/ },
    { button: "Redrive 1 selected", prepare: () => page.getByLabel("Select 0/0").check(), says: /Skipped 1/ },
    {
      button: "Redrive 1 matching",
      prepare: () => search(page, { "Search dead letters": "timeout" }),
      says: /Skipped 1/,
    },
    { button: "Redrive all", says: /Redrove 0 records/ },
    { button: "Redrive all with this reason", prepare: byReason, says: /Redrove 0 records/ },
    { button: "Purge all", name: "jobs", says: /Purged 0 records/ },
    { button: "Purge all with this reason", prepare: byReason, name: "jobs", says: /Purged 0 records/ },
    { button: "Drop 0/0", name: "jobs", says: /nothing was dropped/ },
  ];
  for (const { button, prepare, name, says } of actions) {
    await test.step(button, async () => {
      await page.goto(`${cluster.url}#/queues`);
      await page.goto(`${cluster.url}#/queues/jobs/workers`);
      await prepare?.();
      await confirmAfter(page, button, dieAgain, name);
      await expect(page.locator(".toast, dialog [role=alert]")).toHaveText(says);
      expect(cluster.json("queue describe jobs workers")).toMatchObject({ ready_count: 0, dead_count: 1 });
    });
  }
});
