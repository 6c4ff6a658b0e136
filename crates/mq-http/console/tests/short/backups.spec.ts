import { renameSync } from "node:fs";
import { end } from "../cluster";
import { expect, expectUsable, test } from "../fixtures";

test("the overview shows the last backup, what waits for upload, and a store that fails", async ({ page, cluster }) => {
  await cluster.start({ environment: { MQ__STORE__URL: "store" } });
  for (const line of ["topic create t -p 1", "backup create", "backup enable", "produce t one"]) cluster.mqctl(line);
  await page.goto(cluster.url);
  await expect(page.locator("main")).toContainText(/Last backup\s*\d.* ago.*Waiting for upload\s*[1-9]/);
  await expect(page.getByText("on the broker’s disk")).toBeVisible();
  renameSync(`${cluster.directory}/store`, `${cluster.directory}/unmounted`);
  await expect(page.getByText("has problems")).toBeVisible({ timeout: 60_000 });
  await expect(page.getByText("STORE_FAILING")).toBeVisible();
  await expectUsable(page);
});

test("the overview shows the lag of a standby until it is promoted", async ({ page, cluster }) => {
  await cluster.start({ environment: { MQ__STORE__URL: "store" } });
  for (const line of ["topic create t -p 1", "produce t one", "backup create"]) cluster.mqctl(line);
  await end(cluster.brokers[0].child);
  renameSync(`${cluster.directory}/1`, `${cluster.directory}/primary`);
  await cluster.startBroker(1);
  cluster.mqctl("standby start");

  await page.goto(cluster.url);
  await expect(page.locator("main")).toContainText(/following\s*Lag behind the primary\s*\d/);
  await expect(page.locator("main")).toContainText(`Applied backup${cluster.json("standby status").applied.number}`);
  await expectUsable(page);
  cluster.mqctl("standby promote --fence");
  await expect(page.getByText("Lag behind the primary")).toBeHidden();
});
