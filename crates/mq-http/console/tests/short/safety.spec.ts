import amqp from "amqplib";
import { findProgram } from "../cluster";
import { expect, expectUsable, serve, test } from "../fixtures";

const MARKUP = "<img src=x onerror=alert(1)>";

test("what clients have written stays text on every page", async ({ page, cluster }) => {
  await cluster.start();
  const { listen } = cluster.brokers[0];
  const [hostile, shown, name] = [`${MARKUP}\u202e\u001b`, `${MARKUP}\\u{202e}\\u{1b}`, encodeURIComponent(MARKUP)];
  cluster.mqctl("topic create t");
  cluster.produce("t", [
    { key: hostile, value: JSON.stringify({ [MARKUP]: MARKUP }), headers: [{ key: hostile, value: hostile }] },
    { value: hostile },
  ]);
  cluster.reject(`t/${name}`, hostile);
  cluster.spawnMqctl("consume t -g", MARKUP, "-X", `client.id=${MARKUP}`);
  const connection = await amqp.connect(`amqp://${listen.amqp}`, {
    clientProperties: { connection_name: `amqp ${MARKUP}` },
  });
  const channel = await connection.on("error", () => {}).createChannel();
  await channel.assertExchange(MARKUP, "headers", { alternateExchange: "amq.fanout" });
  await channel.assertQueue(`q ${MARKUP}`, { deadLetterExchange: MARKUP });
  await channel.bindQueue(`q ${MARKUP}`, MARKUP, hostile, { [MARKUP]: MARKUP });
  const views = {
    "": MARKUP,
    "topics/t": shown,
    "topics/t?record=0/0": `"${MARKUP}": "${MARKUP}"`,
    [`topics/t?columns=${name}`]: `column ${MARKUP}`,
    [`topics/${name}`]: `There is no topic “${MARKUP}”`,
    groups: MARKUP,
    [`groups/${name}?tab=members`]: `${MARKUP}127.0.0.1`,
    queues: `q ${MARKUP}`,
    [`queues/t/${name}`]: `rejected ${MARKUP}`,
    routing: shown,
    [`routing?exchange=${name}`]: "alternate",
    connections: `amqp ${MARKUP}`,
  };
  if (findProgram("kcat")) {
    cluster.spawn(findProgram("kcat"), ["-P", "-b", listen.kafka, "-t", "t", "-X", `transactional.id=${MARKUP}`]);
    views.transactions = MARKUP;
  } else {
    console.log("transactions: skipped: kcat is not installed");
  }
  await page.goto(cluster.url);
  for (const [view, text] of Object.entries(views)) {
    await page.goto(`${cluster.url}#/${view}`);
    await expect(page.locator("main"), view).toContainText(text);
    await expectUsable(page);
    await expect(page.locator("main img")).toHaveCount(0);
    await expect(page.locator("main")).not.toContainText("\u202e");
  }
  await connection.close();

  const other = await page.context().newPage();
  await other.goto(cluster.url);
  await expect(
    other.evaluate((markup) => {
      document.body.innerHTML = markup;
    }, MARKUP),
  ).rejects.toThrow("TrustedHTML");
});

test("a page of another origin, or under a foreign name, fails on every route", async ({ context, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create t");
  const { paths } = await (await fetch(`${cluster.url}openapi.json`)).json();
  const routes = Object.entries(paths).flatMap(([path, methods]) =>
    Object.keys(methods).map((method) => [method, path.replace(/\{\w+\}/g, "t")]),
  );
  routes.push(...["/", "/openapi.json", "/console/console.js", "/console/login.json"].map((path) => ["get", path]));
  expect(routes.length).toBeGreaterThan(80);
  const page = await context.newPage();
  const statuses = (base: string, mode: RequestMode) =>
    page.evaluate(
      async ([routes, base, mode]) => {
        const all = routes.map(([method, path]) =>
          fetch(base + path, { method, mode, body: method === "post" ? '{"value":"x"}' : undefined }).then(
            (it) => it.status,
            () => "failed",
          ),
        );
        return [...new Set(await Promise.all(all))];
      },
      [routes, base, mode],
    );

  await page.goto(
    await serve((_, response) =>
      response.setHeader("content-type", "text/html").end(`<iframe src="${cluster.url}"></iframe>`),
    ),
  );
  await expect.poll(() => page.frames()[1]?.url()).toContain("chrome-error");
  expect(await statuses(new URL(cluster.url).origin, "cors")).toEqual(["failed"]);
  await statuses(new URL(cluster.url).origin, "no-cors");
  await page.goto(cluster.url.replace("127.0.0.1", "rebound.example"));
  expect(await statuses("", "cors")).toEqual([403]);
  expect([cluster.mqctl("consume t -o start:end"), cluster.json("stats queues").rows]).toEqual(["", []]);
});
