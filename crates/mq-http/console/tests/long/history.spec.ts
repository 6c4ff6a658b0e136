import { end } from "../cluster";
import { expect, test } from "../fixtures";

test("the history outlasts a restart", async ({ cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create t");
  cluster.mqctl("produce t a b c");
  const written = () => cluster.json("stats history records-in --topic t --last 1h").samples.filter((it) => it.value);
  await expect.poll(written, { timeout: 60_000 }).toHaveLength(1);
  const before = written();
  await end(cluster.brokers[0].child, "SIGTERM");
  await cluster.startBroker(1);
  expect(written()).toEqual(before);
});
