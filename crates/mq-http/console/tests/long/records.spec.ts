import { readFileSync } from "node:fs";
import { end } from "../cluster";
import { change, expect, logIn, press, search, test } from "../fixtures";

const numbered = (count: number, padding = "") =>
  Array.from({ length: count }, (_, n) => ({
    partition: n % 3,
    timestamp_ms: 1e12 + n * 1000,
    key: padding,
    value: `${n}`,
  }));
const numbers = (from: number, to: number) =>
  Array.from({ length: Math.abs(to - from) + 1 }, (_, n) => `${from + n * Math.sign(to - from)}`);

test("pages go both ways without a gap, from the end and from a jump", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create t --partitions 3");
  cluster.produce("t", numbered(120));
  const shows = (from: number, to: number) => expect(page.locator("td.fill")).toHaveText(numbers(from, to));
  await page.goto(`${cluster.url}#/topics/t`);
  await shows(119, 70);
  for (const [button, from, to] of [
    ["Older", 69, 20],
    ["Older", 19, 0],
    ["Newer", 69, 20],
    ["Newer", 119, 70],
  ]) {
    const resumed = page.waitForRequest((request) => "mq-resume-token" in request.headers());
    await press(page, button);
    await resumed;
    await shows(from, to);
  }
  await search(page, { "Jump to": "20" });
  await shows(60, 109);
  await press(page, "Older");
  await shows(10, 59);
  await search(page, { "Jump to": new Date(1e12 + 100_000).toISOString() });
  await shows(0, 49);
  await page.getByLabel("Timestamp type").selectOption("record");
  await shows(100, 119);
  await page.reload();
  await shows(100, 119);
  await search(page, { "Jump to": "2026-02-31" });
  await expect(page.getByRole("alert")).toContainText("is not a valid position");
  await search(page, { "Jump to": "", Filter: "total>1" });
  await expect(page.getByRole("alert")).toContainText("is not a field");
  await search(page, { Filter: "" });
  await page.locator(".histogram i[style*='100%']").first().click();
  await expect(page.locator(".chip")).toBeVisible();
  await expect(page.locator("td.fill").first()).toBeVisible();
  await page.goto(`${cluster.url}#/topics/t?since=1&until=2000`);
  await expect(page.getByText("No records in this range")).toBeVisible();
});

test("an export and a copy have the bytes of the record", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create t");
  cluster.produce("t", [
    { key: "", value: null, headers: [{ key: "a=b", value: null }] },
    { value: "" },
    { value_hex: "ff00" },
    { value: "\ufeffone\r\ntwo" },
    { value: `{"id":18446744073709551615,"long":"${"é".repeat(5000)}"}` },
  ]);
  await page.goto(`${cluster.url}#/topics/t`);
  await expect(page.locator("td.fill")).toHaveText([
    /^\{"id":18446744073709551615/,
    "\\u{feff}one\\u{d} two",
    "not UTF-8 ff 00",
    "empty",
    "null",
  ]);
  const [download] = await Promise.all([page.waitForEvent("download"), press(page, "Export page")]);
  expect(readFileSync(await download.path(), "utf8")).toBe(cluster.mqctl("consume t -o start:end -f json"));
  await press(page, "0/4");
  await press(page, "Show id as a column");
  await expect(page.getByRole("cell", { name: "18446744073709551615", exact: true })).toBeVisible();
  for (let offset = 0; offset < 5; offset++) {
    await press(page, `0/${offset}`);
    await change(page, "Produce a copy");
  }
  const contents = (range: string) =>
    cluster.mqctl(`consume t -o ${range} -f json`).replace(/"offset":\d+,"timestamp_ms":\d+/g, "");
  expect(contents("5:end")).toBe(contents("0:5"));
});

test("escaped JSON, AMQP's headers and binary values can be read", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create t --set max.message.bytes=10MB");
  const amqp = "0473686f70 a000 0a746578742f706c61696e 0000000d 047461736b 53 00000003637574".replaceAll(" ", "");
  cluster.produce("t", [
    { value: String.raw`{"name":"M\u00fcller\/\u0022"}`, headers: [{ key: "mq-amqp", value_hex: amqp }] },
    { value_hex: "fffffffe" },
    { value_hex: "089601120268691a020801" },
    { value_hex: "ff".repeat(9e6) },
  ]);
  await page.goto(`${cluster.url}#/topics/t`);
  await expect(page.locator("td.fill").last()).toHaveText(String.raw`{"name":"Müller/\u0022"}`);
  await press(page, "0/0");
  await expect(page.locator(".value .string")).toHaveText(String.raw`"Müller/\u0022"`);
  await expect(page.locator(".facts").last().locator("dt, dd")).toHaveText(
    ["task cut", "amqp.exchange shop", "amqp.content_type text/plain"].flatMap((pair) => pair.split(" ")),
  );
  await press(page, "Close");
  await press(page, "0/1");
  await press(page, "Number");
  await expect(page.locator(".value div").first()).toHaveText("big-endian, signed: -2");
  await press(page, "Close");
  await press(page, "0/2");
  await press(page, "Protobuf");
  await expect(page.locator(".value div")).toHaveText(["1: 150", '2: "hi"', "3 {", "1: 1", "}"]);
  await press(page, "Close");
  await press(page, "0/3");
  await expect(page.locator(".value div")).toHaveCount(1025);
  const [download] = await Promise.all([page.waitForEvent("download"), press(page, "Download")]);
  expect(readFileSync(await download.path()).equals(Buffer.alloc(9e6, 0xff))).toBe(true);
});

test("a search that is stopped goes on where it was", async ({ page, cluster }) => {
  await cluster.start({ enforced: true });
  cluster.mqctl("topic create t --partitions 3");
  cluster.produce("t", numbered(3000, " ".repeat(1000)));
  cluster.mqctl("user create ada --role reader --new-password-file password");
  cluster.mqctl("quota set ada --bytes-out 50kB");
  await page.goto(`${cluster.url}#/topics/t?filter=value:99`);
  await logIn(page, "ada");
  await expect(page.locator("td.fill").first()).toHaveText("2999");
  await press(page, "Stop");
  await expect(page.getByRole("progressbar")).toBeVisible();
  cluster.mqctl("quota remove ada");
  await press(page, "Resume");
  await expect(page.locator("td.fill")).toHaveText(
    numbers(2999, 0)
      .filter((it) => it.includes("99"))
      .slice(0, 50),
  );
});

test("a tail says what it skips, has no stream while hidden, and outlasts its broker", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create t");
  const streams = new Set();
  page.on("request", (request) => request.url().endsWith("/Search") && streams.add(request));
  for (const event of ["requestfinished", "requestfailed"]) page.on(event, (request) => streams.delete(request));
  const hide = (value: boolean) =>
    page.evaluate(
      (value) =>
        Object.defineProperty(document, "hidden", { value, configurable: true }).dispatchEvent(
          new Event("visibilitychange"),
        ),
      value,
    );
  await Promise.all([page.waitForResponse("**/Search"), page.goto(`${cluster.url}#/topics/t?live=1`)]);
  cluster.post("mq.v1.ProducerService/Produce", {
    topic: "t",
    records: numbers(0, 299).map((it) => ({ value: btoa(it) })),
  });
  await expect(page.getByText("skipped 250 records")).toBeVisible();
  await expect(page.locator("td.fill")).toHaveText(numbers(299, 250));
  expect(streams.size).toBe(1);
  await hide(true);
  await expect.poll(() => streams.size).toBe(0);
  await hide(false);
  await end(cluster.brokers[0].child);
  await expect(page.getByText("This page is out of date")).toBeVisible();
  await cluster.startBroker(1);
  cluster.mqctl("produce t 300");
  await expect(page.locator("td.fill")).toHaveText(numbers(300, 251));
});
