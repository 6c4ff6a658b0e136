// Measures how soon pages are usable in a large cluster, and how a tail keeps up. A missed target is printed, and is no
// failure. benches/README.md explains the figures.

import { setTimeout } from "node:timers/promises";
import { expect, test } from "./fixtures";

const [ROUNDS, GROUP_COUNT, TOPIC_COUNT, PARTITION_COUNT] = [5, 10_000, 1_000, 10];

function median(samples: number[]) {
  return samples.toSorted((one, other) => one - other)[samples.length >> 1];
}

function report(name: string, samples: number[], [baseName, base]: [string, number[]], targetMs: number) {
  const [middle, longest] = [median(samples), Math.max(...samples)].map(Math.round);
  console.log(
    `${name}: median ${middle} ms, longest ${longest} ms, ${(median(samples) / median(base)).toFixed(1)} times ${baseName}; at most ${targetMs} ms: ${middle <= targetMs ? "ok" : "short"}`,
  );
}

/** Runs `work` for the numbers from `from` to before `to`, 16 at a time. */
async function inParallel(from: number, to: number, work: (number: number) => Promise<unknown>) {
  let next = from;
  await Promise.all(
    Array.from({ length: 16 }, async () => {
      while (next < to) await work(next++);
    }),
  );
}

test("pages", async ({ browser, cluster }) => {
  await cluster.start({ count: 3 });
  const post = async (path: string, body: string) => {
    for (let attempt = 0; ; attempt++) {
      const response = await fetch(cluster.url + path, {
        method: "POST",
        headers: { "content-type": "application/json" },
        body,
      });
      const text = await response.text();
      if (response.ok) return;
      if (!response.headers.has("retry-after") || attempt === 60) throw new Error(text);
      await setTimeout(1_000);
    }
  };
  const partitions = [...Array(PARTITION_COUNT).keys()];
  const addTopic = async (number: number) => {
    await post(
      "mq.v1.AdminService/CreateTopic",
      JSON.stringify({ topic: `t${number}`, partitionCount: PARTITION_COUNT }),
    );
    await post(
      `v1/topics/t${number}/batch`,
      partitions.map((partition) => `{"partition":${partition},"value":"x"}\n`).join(""),
    );
  };
  const addGroup = (number: number) =>
    post(
      "mq.v1.GroupService/CommitOffsets",
      JSON.stringify({
        group: `g${number}`,
        offsets: partitions.map((partition) => ({ topicPartition: { topic: `t${number % TOPIC_COUNT}`, partition } })),
      }),
    );
  const views = ["overview", "topics", "topics/t0", "groups", "groups/g0", "brokers"];
  /** From the navigation, with an empty cache, until all of the view is there. */
  const measure = async (view: string) => {
    const samples = [];
    for (let round = 0; round < ROUNDS; round++) {
      const page = await browser.newPage();
      await setTimeout(500);
      await page.goto(`${cluster.url}#/${view}`, { waitUntil: "commit" });
      const shown = await page.waitForFunction(
        () =>
          document.querySelector("tbody tr") && !document.querySelector(".loading, .notice.plain") && performance.now(),
      );
      samples.push(await shown.jsonValue());
      await expect(page.getByRole("alert")).toHaveCount(0);
      await page.close();
    }
    return samples;
  };
  await addTopic(0);
  await addGroup(0);
  const small = [];
  for (const view of views) small.push(await measure(view));
  await inParallel(1, TOPIC_COUNT, addTopic);
  await inParallel(1, GROUP_COUNT, addGroup);
  await setTimeout(10_000);
  expect(cluster.json("stats groups").total).toMatchObject({ lag_records: GROUP_COUNT * PARTITION_COUNT });
  for (const [index, view] of views.entries())
    report(view, await measure(view), ["that with one topic", small[index]], 1_000);
});

test("tail", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create t --partitions 3");
  await page.goto(`${cluster.url}#/topics/t?live=1`);
  /** For each new first row, the time from its timestamp to the next frame; and the times between frames. */
  const watch = () =>
    page.evaluate(async () => {
      const [ages, frames] = [[], []];
      const newest = () => document.querySelector("tbody td:nth-child(2)")?.textContent;
      for (let [shown, before, end] = [newest(), Date.now(), Date.now() + 10_000]; before < end; before = Date.now()) {
        await new Promise(requestAnimationFrame);
        frames.push(Date.now() - before);
        if (newest() !== shown) ages.push(Date.now() - Date.parse(`${new Date().toDateString()} ${newest()}`));
        shown = newest();
      }
      return { ages, frames };
    });
  const slow = setInterval(
    () => fetch(`${cluster.url}v1/topics/t/records`, { method: "POST", body: "x" }).then((it) => it.text()),
    330,
  );
  const calm = await watch();
  clearInterval(slow);
  cluster.spawnMqctl("bench produce t --rate 100000 --record-size 100B --for 30s");
  await setTimeout(3_000);
  const busy = await watch();
  console.log(
    `the topic has got ${cluster.json("stats topics").total.records_in_per_second} records/s, and the table was drawn ${busy.ages.length / 10} times a second`,
  );
  report("a record is shown, 3 a second", calm.ages, ["a frame", calm.frames], 200);
  report("a record is shown, under load", busy.ages, ["that of 3 a second", calm.ages], 200);
  report("between frames, under load", busy.frames, ["that of 3 a second", calm.frames], 100);
});
