import { expect, expectUsable, logIn, test } from "../fixtures";

test("a broker shows its memory usage and limit, also in a narrow window", async ({ page, cluster }) => {
  await cluster.start({ enforced: true, environment: { MQ__LIMITS__MEMORY_BYTES_MAX: "900000000" } });
  await page.setViewportSize({ width: 400, height: 800 });
  await page.goto(`${cluster.url}#/brokers`);
  await logIn(page, "admin");
  await expect(page.getByText(/^[1-9][\d.]* MB of 900 MB\s*$/)).toBeVisible();
  await expectUsable(page);
});
