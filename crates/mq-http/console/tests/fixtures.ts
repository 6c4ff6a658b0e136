// In every test, a script error, a violation of the page's policy, or a request to another host is a failure.

import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import { type DescMessage, type MessageShape, toBinary } from "@bufbuild/protobuf";
import { encodeEnvelope } from "@connectrpc/connect/protocol";
import { test as base, expect, type Locator, type Page, type Route } from "@playwright/test";
import axe from "axe-core";
import { Cluster, PASSWORD, PROGRAMS } from "./cluster";

export { expect };

export const test = base.extend<{ cluster: Cluster }>({
  // biome-ignore lint/correctness/noEmptyPattern: Playwright reads a fixture's needs from this pattern
  cluster: async ({}, use) => {
    const cluster = new Cluster();
    await use(cluster);
    await cluster.stop();
  },
  page: async ({ page }, use) => {
    const faults = [];
    page.on("pageerror", (error) => faults.push(error.stack));
    page.on(
      "console",
      (message) => /Content Security Policy|Trusted/.test(message.text()) && faults.push(message.text()),
    );
    page.on(
      "request",
      (request) => /^(blob:)?https?:\/\/127\.0\.0\.1:/.test(request.url()) || faults.push(request.url()),
    );
    await use(page);
    expect(faults).toEqual([]);
  },
});

/** Serves another origin on loopback, and returns it. */
export async function serve(listener: RequestListener) {
  const server = createServer(listener).listen(0, "127.0.0.1").unref();
  await once(server, "listening");
  return `http://127.0.0.1:${server.address().port}`;
}

/** Answers a gRPC-Web call in place of the broker. */
export function fulfill<Schema extends DescMessage>(
  route: Route,
  schema: Schema,
  message: MessageShape<Schema>,
): Promise<void> {
  const trailer = encodeEnvelope(0x80, Buffer.from("grpc-status: 0\r\n"));
  const body = Buffer.concat([encodeEnvelope(0, toBinary(schema, message)), trailer]);
  return route.fulfill({ contentType: "application/grpc-web+proto", body });
}

/** The value of the tile with this label. */
export function tile(page: Page, label: string): Locator {
  return page.locator(`.tiles dt:text-is("${label}") + dd`);
}

export function press(page: Page, name: string) {
  return page.getByRole("button", { name, exact: true }).click();
}

export function follow(page: Page, name: string) {
  return page.getByRole("link", { name, exact: true }).first().click();
}

export async function logIn(page: Page, user: string, password = PASSWORD) {
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill(password);
  await press(page, "Log in");
}

export async function search(page: Page, fields: Record<string, string>) {
  for (const [label, text] of Object.entries(fields)) await page.getByLabel(label, { exact: true }).fill(text);
  await press(page, "Search");
}

/** Opens a change by its button, fills it in and applies it. With `name`, it must not work until that is typed. */
export async function change(page: Page, button: string, fields: Record<string, string> = {}, name?: string) {
  await press(page, button);
  const dialog = page.getByRole("dialog");
  const submit = dialog.locator("[type=submit]");
  for (const [label, value] of Object.entries(fields)) {
    const field = dialog.getByLabel(label, { exact: true });
    await ((await field.evaluate((it) => it.tagName)) === "SELECT" ? field.selectOption(value) : field.fill(value));
  }
  if (name) {
    await dialog.getByLabel("cannot be undone").fill(`${name}x`);
    await expect(dialog.locator(".command")).toBeVisible();
    await expect(submit).toBeDisabled();
    await dialog.getByLabel("cannot be undone").fill(name);
  }
  await expect(submit).toBeEnabled();
  // mqctl must get as far as looking for a broker with the command that is shown.
  const command = await dialog.locator(".command code").textContent();
  const tried = spawnSync(
    "/bin/sh",
    ["-c", command.replace("mqctl ", "mqctl --local nowhere -X connect.timeout.ms=1 ")],
    {
      env: { PATH: PROGRAMS },
      encoding: "utf8",
    },
  );
  expect(tried.stderr, command).toContain("nowhere/admin.sock");
  await submit.click();
  await expect(dialog).toBeHidden();
}

/** Waits for the view. It must have no serious finding of axe-core, and must not be wider than the window. */
export async function expectUsable(page: Page) {
  await expect(page.locator("h1")).toBeAttached();
  await expect(page.locator(".loading, [aria-busy=true]")).toHaveCount(0);
  if (await page.evaluate(() => !window.axe)) await page.evaluate(axe.source);
  const { violations } = await page.evaluate(() => window.axe.run({ resultTypes: ["violations"] }));
  const serious = violations.filter(({ impact }) => impact === "serious" || impact === "critical");
  expect
    .soft(
      serious.map(({ id, nodes }) => `${id}: ${nodes[0].html}`),
      page.url(),
    )
    .toEqual([]);
  expect
    .soft(await page.evaluate(() => document.documentElement.scrollWidth - innerWidth), page.url())
    .toBeLessThanOrEqual(0);
}
