import type { Locator, Page } from "@playwright/test";
import type { Cluster } from "../cluster";
import { expect, expectUsable, follow, press, test } from "../fixtures";

const MARKUP = "<img src=x onerror=alert(1)>";

function fact(page: Page, label: string): Locator {
  return page.locator(`.facts dt:text-is("${label}") + dd`);
}

async function lookUp(page: Page, fields: Record<string, string>): Promise<void> {
  for (const [label, text] of Object.entries(fields)) await page.getByLabel(label, { exact: true }).fill(text);
  await press(page, "Look up");
}

/** Locks the next job, and returns its token. */
function pull(cluster: Cluster): string {
  return cluster.post("v1/queues/images/workers/pull?wait_ms=60000").records[0].lock_token;
}

test("a job is looked up by its ID, and its result and error are shown as text", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create images -p 1");
  cluster.mqctl("queue alter images workers --set lock.ms=10m");
  cluster.post(`v1/topics/images/jobs/${encodeURIComponent("cat/1 #?")}?at=2100-06-15T00:00:00Z`);

  await page.goto(`${cluster.url}#/queues/images/workers`);
  await follow(page, "Look up a job");
  await lookUp(page, { "Job ID": "cat/1 #?" });
  await expect(fact(page, "State")).toHaveText("delayed");
  await expect(fact(page, "Due")).toContainText("2100-06-1");

  cluster.post(`v1/topics/images/jobs/${encodeURIComponent("cat/1 #?")}/reschedule?delay=0`);
  const token = pull(cluster);
  await expect(fact(page, "State")).toHaveText("running");
  cluster.post("v1/queues/images/workers/ack", { accept: [token], result: MARKUP });
  await expect(fact(page, "State")).toHaveText("succeeded");
  await page.reload();
  await expect(page.locator(".value")).toHaveText(MARKUP);
  await expectUsable(page);

  cluster.post("v1/topics/images/jobs/dog");
  cluster.reject("images/workers", `${MARKUP}\u202e${"x".repeat(150)}`);
  await page.setViewportSize({ width: 400, height: 800 });
  await lookUp(page, { "Job ID": "dog", Queue: "" });
  await expect(fact(page, "State")).toHaveText("dead");
  await expect(fact(page, "Error")).toContainText(`${MARKUP}\\u{202e}x`);
  await expect(page.locator("main img, .value")).toHaveCount(0);
  await expectUsable(page);

  await lookUp(page, { "Job ID": "bird" });
  await expect(page.getByText("Unknown job")).toBeVisible();

  cluster.mqctl("queue alter images auditors --set lock.ms=10m");
  await lookUp(page, { "Job ID": "dog" });
  await expect(page.getByRole("alert")).toContainText("group");
  await lookUp(page, { Queue: "workers" });
  await fact(page, "Record").getByRole("link").click();
  await expect(page.getByRole("dialog")).toContainText("mq-job-id");
});
