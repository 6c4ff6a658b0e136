import { change, expect, expectUsable, press, search, test } from "../fixtures";

const MARKUP = "<img src=x onerror=alert(1)>";

test("dead letters are searched, and redriven by selection, by search and all at once", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create jobs -p 2");
  cluster.produce("jobs", [
    { partition: 0, value: `${"padding ".repeat(1000)}Needle` },
    { partition: 0, key: "needle", value: "by key" },
    { partition: 0, value: String.raw`{"name":"M\u00fcller"}` },
    { partition: 1, value: "by header", headers: [{ key: "h", value: "NEEDLE" }] },
    { partition: 1, value: MARKUP },
    { partition: 1, value: "other" },
    { partition: 1, value: "last" },
  ]);
  cluster.rejectAll("jobs", "workers", 7, "mailbox full");
  const places = page.locator("button.opens");
  const toast = page.locator(".toast");
  await page.goto(`${cluster.url}#/queues/jobs/workers`);

  await search(page, { "Search dead letters": "mailbox" });
  await expect(page.getByText("Search complete: scanned 7 of 7 dead letters · 7 matching")).toBeVisible();
  await search(page, { "Search dead letters": "müller" });
  await expect(places).toHaveText(["0/2"]);

  await search(page, { "Search dead letters": MARKUP });
  await expect(page.locator("td.fill")).toHaveText([MARKUP]);
  await press(page, "Redrive 1 matching");
  await expect(page.getByRole("dialog")).toContainText(`“${MARKUP}”`);
  await expect(page.locator("main img, dialog img")).toHaveCount(0);
  await press(page, "Cancel");

  await search(page, { "Search dead letters": "needle" });
  await expect(places).toHaveText(["0/0", "0/1", "1/0"]);
  await press(page, "0/0");
  await expect(page.locator(".value")).toContainText("Needle");
  await press(page, "Close");
  await change(page, "Redrive 3 matching");
  await expect(toast).toHaveText("Redrove 3 records.");

  await search(page, { "Search dead letters": "" });
  await expect(places).toHaveText(["0/2", "1/1", "1/2", "1/3"]);
  await page.getByLabel("Select all on this page").check();
  await page.getByLabel("Select 1/1").uncheck();
  await page.getByLabel("Select 1/3").uncheck();
  await page.setViewportSize({ width: 400, height: 800 });
  await expectUsable(page);
  await change(page, "Redrive 2 selected");
  await expect(toast).toHaveText("Redrove 2 records.");
  await expect(places).toHaveText(["1/1", "1/3"]);

  await change(page, "Redrive all");
  await expect(page.getByText("No dead records")).toBeVisible();
  expect(cluster.json("queue describe jobs workers")).toMatchObject({ ready_count: 7, dead_count: 0 });
});
