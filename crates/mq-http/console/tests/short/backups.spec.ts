import { renameSync } from "node:fs";
import { expect, expectUsable, test } from "../fixtures";

test("the overview shows the last backup, what waits for upload, and a store that fails", async ({ page, cluster }) => {
  await cluster.start();
  for (const line of ["topic create t -p 1", "backup create", "backup enable", "produce t one"]) cluster.mqctl(line);
  await page.goto(cluster.url);
  await expect(page.locator("main")).toContainText(/Last backup\s*\d.* ago.*Waiting for upload\s*[1-9]/);
  await expect(page.getByText("on the broker’s disk")).toBeVisible();
  renameSync(`${cluster.directory}/1/archive`, `${cluster.directory}/unmounted`);
  await expect(page.getByText("has problems")).toBeVisible({ timeout: 60_000 });
  await expect(page.getByText("STORE_FAILING")).toBeVisible();
  await expectUsable(page);
});
