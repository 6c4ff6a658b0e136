import type { Locator, Page } from "@playwright/test";
import type { Cluster } from "../cluster";
import { expect, expectUsable, follow, logIn, press, test, tile } from "../fixtures";

const CHANGED = "offsets have changed since they were shown";

function offsets(cluster: Cluster): (number | null)[] {
  return cluster.json("group describe g").partitions.map((it) => it.committed_offset);
}

function legend(page: Page, title: string): Locator {
  return page.locator("figcaption", { hasText: title }).locator("b");
}

test("a seek, its undo and a deletion apply to the offsets that were shown", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create t -p 2");
  cluster.mqctl("produce t -p 0 a b c");
  cluster.mqctl("produce t -p 1 a b c d e");
  cluster.mqctl("topic trim t -p 1 --to 1 --yes");
  cluster.mqctl("group seek g -t t -p 0 --to 1");
  await page.goto(`${cluster.url}#/groups/g`);
  const dialog = page.getByRole("dialog");
  const submit = dialog.locator("[type=submit]");

  await test.step("a seek is no sign of a consumer", async () => {
    await expect(page.locator("main")).toContainText("no consumer is running");
    await expect(page.locator("main")).not.toContainText("a client commits");
  });

  await test.step("a seek to the end shows the backlog of a partition without a commit, and skips no more", async () => {
    await press(page, "Seek");
    await dialog.getByLabel("Position").fill("end");
    await expect(dialog.getByRole("row", { name: /t\/1/ })).toContainText(/none\s*5\s*skips 4/);
    cluster.mqctl("produce t -p 1 late");
    await submit.click();
    await expect(dialog).toBeHidden();
    expect(offsets(cluster)).toEqual([3, 5]);
  });

  await test.step("the notice of a seek does not undo a later one", async () => {
    await press(page, "Undo");
    await expect(dialog).toContainText("rereads 4");
    cluster.mqctl("group seek g -t t -p 0 --to 2");
    await submit.click();
    await expect(dialog).toContainText(CHANGED);
    await press(page, "Cancel");
  });

  await test.step("an undo is refused after another seek", async () => {
    await press(page, "Undo seek");
    await expect(dialog).toContainText("skips 1");
    cluster.mqctl("group seek g -t t -p 0 --to 0");
    await submit.click();
    await expect(dialog).toContainText(CHANGED);
    expect(offsets(cluster)).toEqual([0, 5]);
    await press(page, "Cancel");
  });

  await test.step("the lag leaves out trimmed records", async () => {
    await expect(tile(page, "Records behind")).toHaveText("4");
    cluster.mqctl("topic trim t -p 0 --to 2 --yes");
    await expect(tile(page, "Records behind")).toHaveText("2");
  });

  await test.step("a group that was created again is not deleted", async () => {
    await press(page, "Delete");
    await dialog.getByLabel("cannot be undone").fill("g");
    await expect(submit).toBeEnabled();
    cluster.mqctl("group delete g --yes");
    cluster.mqctl("group seek g -t t --to end");
    await submit.click();
    await expect(dialog).toContainText(CHANGED);
    expect(offsets(cluster)).toEqual([3, 6]);
  });
});

test("a low rate is not rounded up, and an unknown lag is a gap", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create t -p 1");
  cluster.mqctl("group seek g -t t --to start");
  cluster.post("v1/queues/t/workers/pull?wait_ms=0");
  await page.goto(cluster.url);

  // One record in a sample of five seconds is a rate of 0.2.
  const produce = setInterval(() => cluster.mqctl("produce t x"), 2_500);
  try {
    cluster.mqctl("produce t x");
    const fraction = /^0\.\d+(\/s)?$/;
    await expect(page.getByRole("row", { name: /^t / }).getByRole("cell", { name: fraction })).toBeVisible();
    await follow(page, "Queues");
    await expect(page.getByRole("cell", { name: fraction })).toBeVisible();
    await follow(page, "t / workers");
    await expect(tile(page, "Published")).toHaveText(fraction);
  } finally {
    clearInterval(produce);
  }

  await follow(page, "Overview");
  await expect(legend(page, "Lag")).toHaveText(/^[1-9]/);
  const beyondLog = { topicPartition: { topic: "t" }, nextOffset: 1_000 };
  cluster.post("mq.v1.GroupService/CommitOffsets", { group: "g", offsets: [beyondLog] });
  await expect(legend(page, "Lag")).toHaveText("–");
});

test("the charts of a group are not shown if it reads a hidden topic", async ({ page, cluster }) => {
  await cluster.start({ enforced: true });
  cluster.mqctl("topic create open secret");
  cluster.mqctl("group seek plain -t open --to start");
  cluster.mqctl("group seek mixed -t open,secret --to start");
  cluster.mqctl("user create u --new-password-file password");
  cluster.mqctl("acl allow u describe topic:open group:plain group:mixed");
  await page.goto(`${cluster.url}#/groups/plain`);
  await logIn(page, "u");
  await expect(page.locator("figure")).toHaveCount(2);

  await page.goto(`${cluster.url}#/groups/mixed`);
  await expect(page.getByRole("heading", { name: "mixed" })).toBeVisible();
  await expect(page.getByRole("link", { name: "open/0" })).toBeVisible();
  await expectUsable(page);
  await expect(page.locator("figure")).toHaveCount(0);
});
