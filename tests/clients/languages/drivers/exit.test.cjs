// The exit code of a process that has dropped records.
const assert = require("node:assert/strict");
const { spawnSync } = require("node:child_process");
const { test } = require("node:test");
const { Client } = require("mq-client");
const { Broker } = require("mq-client/testing");

// Programs that this file runs in processes of their own, with the exit code of each.
const ENDINGS = {
  unawaited: [0, (client) => void client.send("t", { value: "" })],
  failed: [1, (client) => void client.send("mistyped", { value: "" })],
  abandoned: [1, (client) => void client.send("t", { value: "" }).then(String, String) || process.exit(0)],
  "own code": [3, (client) => void client.send("t", { value: "" }) || process.exit(3)],
  caught: [0, (client) => client.send("mistyped", { value: "" }).catch(String)],
  "caught later": [0, (client) => setImmediate((sent) => sent.catch(String), client.send("t", "no record"))],
  flushed: [0, (client) => [1, 2].map(() => client.send("mistyped", { value: "" })) && client.close().catch(String)],
  overflowed: [1, (client) => [1, 2].map(() => client.send("t", { value: Buffer.alloc(2_000) }))],
  "retried job": [
    0,
    (client) => {
      const stopping = new AbortController();
      client.work({ group: "exits", topics: "t", signal: stopping.signal }, () => {
        client.send("mistyped", { value: "" });
        stopping.abort();
      });
    },
  ],
};
if (process.argv[2]) {
  ENDINGS[process.argv[2]][1](new Client({ bufferBytes: 1_000 }));
} else {
  test("a process that has dropped records does not exit with 0", async (context) => {
    const broker = await Broker.start();
    const client = new Client({ brokers: broker.address });
    context.after(() => client.close().finally(() => broker.close()));
    await client.createTopic("t", { partitions: 1 });

    for (const [name, [code]] of Object.entries(ENDINGS)) {
      const options = { env: { MQ_BROKERS: broker.address }, encoding: "utf8", timeout: 120_000 };
      const { status, stderr } = spawnSync(process.execPath, [__filename, name], options);
      assert.deepEqual([name, status, stderr.includes("exiting with 1")], [name, code, code === 1], stderr);
    }
  });
}
