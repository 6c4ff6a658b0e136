// Shows whether a queue's workers keep up: its publish, delivery and acknowledgement rates, and its oldest record's age.

import type { VNode } from "preact";
import { api } from "../api";
import { rate } from "../format";
import { usePoll } from "../poll";
import type { QueueName } from "../records/peek";
import { Tiles } from "../ui/layout";
import { Notice } from "../ui/states";
import { Lag } from "./groups";

const LISTED_QUEUES_MAX = 1_000;

function perSecond(value: number | undefined): string {
  return value === undefined ? "unknown" : `${rate(value)}/s`;
}

export function QueueRates({ queue: { topic, group } }: { queue: QueueName }): VNode {
  const { data, failure } = usePoll((options) => {
    const page = { nameContains: `${topic}/${group}`, pageSize: LISTED_QUEUES_MAX };
    return api.stats.listQueueStats({ topic, page }, options);
  }, []);

  const traffic = failure ? undefined : data?.queues.find((it) => it.group === group);
  const isLoaded = (data ?? failure) !== undefined || undefined;
  const ageMs = traffic?.oldestAgeMs;
  return (
    <>
      {failure && <Notice tone="warn">The rates could not be loaded: {failure.message}</Notice>}
      <Tiles
        tiles={{
          Published: isLoaded && perSecond(traffic?.recordsInRate),
          Delivered: isLoaded && perSecond(traffic?.deliveredRate),
          Acknowledged: isLoaded && perSecond(traffic?.acceptedRate),
          "Oldest record": isLoaded && (ageMs === 0n ? "none" : <Lag ms={ageMs} />),
        }}
      />
    </>
  );
}
