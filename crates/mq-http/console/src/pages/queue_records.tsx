// The records of a queue by their state, shown without taking them.

import type { VNode } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";
import type { QueuePartition } from "../gen/mq/v1/queue_service_pb";
import { type QueueName, type State, sumOf } from "../records/peek";
import { param, setParams } from "../router";
import { Action } from "../ui/change";
import { ParamButtons } from "../ui/controls";
import { Card } from "../ui/layout";
import { DeadLetters } from "./dead_letters";
import { purgeWaiting, releaseAll } from "./queue_changes";
import { QueueTable, STATES } from "./queue_table";

export function QueueRecords({ queue, partitions }: { queue: QueueName; partitions: QueuePartition[] }): VNode {
  const [firstState] = useState<State>(
    param("search") || param("reason") || partitions.some((it) => it.deadCount > 0n) ? "dead" : "ready",
  );
  const state = Object.hasOwn(STATES, param("state")) ? (param("state") as State) : firstState;
  // The first state depends on the counts, so a URL without it could show a colleague another list.
  useLayoutEffect(() => {
    if (param("state") !== state) setParams({ state });
  });

  const [isDead, hasAny] = [state === "dead", sumOf(partitions, state) !== 0n];
  const isLocked = state === "locked";
  return (
    <Card>
      <div class="bar">
        <ParamButtons
          name="state"
          label="State"
          value={state}
          options={Object.entries(STATES).map(([name, { label }]) => [name, label])}
        />
        <div class="actions">
          {hasAny && !isLocked && !isDead && <Action label="Purge" onClick={() => purgeWaiting(queue)} />}
          {hasAny && isLocked && <Action label="Release all" onClick={() => releaseAll(queue, partitions)} />}
        </div>
      </div>
      {isDead ? (
        <DeadLetters queue={queue} partitions={partitions} />
      ) : (
        <QueueTable queue={queue} partitions={partitions} state={state} />
      )}
    </Card>
  );
}
