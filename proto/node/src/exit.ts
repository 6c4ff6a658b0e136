/**
 * Makes the process fail if it has dropped records.
 *
 * A send that nobody awaits is not an unhandled rejection, and `process.exit` abandons the sends in progress. In both cases a
 * script would report success, although its records are not stored.
 */

import { writeSync } from "node:fs";

/** The sends of all clients that are in progress, or have failed without anybody being told. */
let unaccountedCount = 0;
let isWatching = false;

export function addUnaccounted(change: number): void {
  unaccountedCount += change;
  if (isWatching) return;
  isWatching = true;
  process.on("exit", failIfDropped);
}

function failIfDropped(code: number): void {
  if (unaccountedCount === 0 || code !== 0) return;
  process.exitCode = 1;
  const problem = `${unaccountedCount} of the records that were sent have failed or are unconfirmed`;
  // An asynchronous logger would not run any more.
  writeSync(2, `mq-client: exiting with 1, because ${problem}; await each send, flush() or close()\n`);
}
