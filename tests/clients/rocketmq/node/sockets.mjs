// zeromq.js's sockets. The arguments are the ports of the topics node-jobs and node-news.

import assert from "node:assert/strict";
import { Publisher, Pull, Push, Subscriber } from "zeromq";

const [jobs, news] = process.argv.slice(2);

function connected(Kind, address) {
  const socket = new Kind({ plainUsername: "app", plainPassword: process.env.SECRET });
  socket.connect(`tcp://${address}`);
  return socket;
}

const push = connected(Push, jobs);
const sent = Array.from({ length: 3_000 }, (_, number) => ["job", "", String(number)]);
for (const frames of sent) await push.send(frames);
const pull = connected(Pull, jobs);
for (const frames of sent) assert.deepEqual((await pull.receive()).map(String), frames);

const [subscriber, publisher] = [connected(Subscriber, news), connected(Publisher, news)];
subscriber.subscribe("weather.");
setInterval(() => publisher.send(["sports", "draw"]).then(() => publisher.send(["weather.oslo", "-3"])), 50);
for (let count = 0; count < 5; count++) assert.deepEqual((await subscriber.receive()).map(String), ["weather.oslo", "-3"]);
for (const socket of [push, pull, subscriber, publisher]) socket.close();
process.exit(0);
