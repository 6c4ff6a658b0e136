// The memory usage and limit of each broker. No gRPC call reports them, so they come from the RabbitMQ management API.

import type { VNode } from "preact";
import { getManagement } from "../api";
import { bytes } from "../format";
import { usePoll } from "../poll";
import { Badge } from "../ui/layout";

/** The memory fields are absent if the broker has not responded. */
interface NodeMemory {
  name: string;
  mem_used?: number;
  mem_limit?: number;
  mem_alarm?: boolean;
}

/** Returns a lookup by broker ID. It finds nothing after a failure, so that old values do not look current. */
export function useBrokerMemory(): (brokerId: number) => NodeMemory | undefined {
  const { data, failure } = usePoll(
    (options) => getManagement<NodeMemory[]>("nodes?columns=name,mem_used,mem_limit,mem_alarm", options),
    [],
  );
  return (brokerId) => (failure ? undefined : data?.find((node) => node.name === `mq@${brokerId}`));
}

export function Memory({ node }: { node: NodeMemory | undefined }): VNode {
  if (node?.mem_used === undefined) return <>unknown</>;

  const { mem_used: usedBytes, mem_limit: limitBytes, mem_alarm: hasAlarm } = node;
  return (
    <>
      {limitBytes ? <progress class="gauge" aria-label="Memory used" max={limitBytes} value={usedBytes} /> : null}
      <span class="unbroken">{bytes(usedBytes)}</span> <span class="unbroken">of {bytes(limitBytes || undefined)}</span>{" "}
      {hasAlarm && <Badge tone="bad">alarm</Badge>}
    </>
  );
}
