// The brokers with their memory, disks and replicas; drain and rebalance.

import type { VNode } from "preact";
import { api } from "../api";
import { flag, mqctl } from "../command";
import { bytes, count, counted, word } from "../format";
import { type Broker, type BrokerDisk, BrokerState, Drain } from "../gen/mq/v1/cluster_service_pb";
import { usePoll } from "../poll";
import { href } from "../router";
import { Action, propose } from "../ui/change";
import { Badge, Card, Page } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";
import { Table } from "../ui/table";
import { Memory, useBrokerMemory } from "./broker_memory";
import { Moves, Partitions } from "./partitions";

const LEADERS = "leadership only (for a restart)";

function drain({ brokerId }: Broker): void {
  propose({
    title: `Drain broker ${brokerId}`,
    action: "Drain",
    fields: { what: { label: "What to move", options: [LEADERS, "all replicas"] } },
    command: ({ what }) => mqctl("cluster drain", brokerId, flag("--leaders-only", what === LEADERS)),
    run: ({ what }, validateOnly) => api.cluster.drainBroker({ brokerId, leadersOnly: what === LEADERS, validateOnly }),
    preview: Moves,
    done: () => `Broker ${brokerId} is being drained.`,
  });
}

function undrain({ brokerId }: Broker): void {
  propose({
    title: `Undrain broker ${brokerId}`,
    action: "Undrain",
    text: "The broker can lead partitions and receive new replicas again. To move replicas back to it, rebalance the cluster.",
    command: () => mqctl("cluster undrain", brokerId),
    run: (_, validateOnly) => api.cluster.undrainBroker({ brokerId, validateOnly }),
    done: () => `Broker ${brokerId} is no longer drained.`,
  });
}

function rebalance(): void {
  propose({
    title: "Rebalance the cluster",
    action: "Rebalance",
    text: "Replicas are spread evenly over the brokers, without downtime.",
    command: () => mqctl("cluster rebalance"),
    run: (_, validateOnly) => api.cluster.rebalance({ validateOnly }),
    preview: Moves,
    done: ({ moves }) => `Started ${counted(moves.length, "partition move")}.`,
  });
}

function Disk({ disk }: { disk: BrokerDisk }): VNode {
  return (
    <>
      <progress
        class="gauge"
        aria-label="Disk space used"
        max={Number(disk.totalBytes)}
        value={Number(disk.totalBytes - disk.freeBytes)}
      />
      {bytes(disk.freeBytes)} free {disk.full && <Badge tone="bad">full</Badge>}
    </>
  );
}

export function Brokers(): VNode {
  const polled = usePoll((options) => api.cluster.describeCluster({}, options), []);
  const disks = usePoll((options) => api.cluster.describeDisks({ largestCount: 1 }, options), []).data?.disks;
  const memoryOf = useBrokerMemory();
  return (
    <Page
      title="Brokers"
      detail={polled.data && `Reported by broker ${polled.data.brokerId} · cluster level ${polled.data.level}`}
      actions={<Action label="Rebalance" onClick={rebalance} />}
    >
      <Card>
        <Loaded polled={polled}>
          {({ brokers, controllerLeaderId }) => (
            <Table
              rows={brokers.map((broker) => ({
                ...broker,
                disk: disks?.find((it) => it.brokerId === broker.brokerId),
              }))}
              columns={[
                {
                  title: "Broker",
                  cell: (it) => (
                    <a href={href(["connections"], { broker: it.brokerId })} title="Show its connections">
                      Broker {it.brokerId}
                    </a>
                  ),
                },
                {
                  title: "State",
                  style: "folds",
                  cell: (it) => (
                    <>
                      {it.state === BrokerState.UP ? (
                        <Badge tone="good">up</Badge>
                      ) : (
                        <a href="#/">
                          <Badge tone="bad">down</Badge>
                        </a>
                      )}
                      {it.brokerId === controllerLeaderId && <Badge>controller</Badge>}
                      {it.drain !== Drain.UNSPECIFIED && <Badge tone="warn">drained of {word(Drain[it.drain])}</Badge>}
                    </>
                  ),
                },
                {
                  title: "Address",
                  style: "mono minor fill",
                  cell: (it) => `${it.grpcEndpoint}${it.rack && ` · ${it.rack}`}`,
                },
                { title: "Version", style: "minor muted", cell: (it) => it.version },
                { title: "Replicas", style: "number minor", cell: (it) => count(it.replicaCount) },
                { title: "Memory", style: "folds", cell: (it) => <Memory node={memoryOf(it.brokerId)} /> },
                { title: "Log size", style: "number minor", cell: (it) => bytes(it.disk?.logBytes) },
                { title: "Disk", style: "minor", cell: (it) => (it.disk ? <Disk disk={it.disk} /> : "unknown") },
                {
                  title: "",
                  cell: (it) => (
                    <Action
                      label={it.drain ? "Undrain" : "Drain"}
                      subject={`broker ${it.brokerId}`}
                      onClick={() => (it.drain ? undrain : drain)(it)}
                    />
                  ),
                },
              ]}
            />
          )}
        </Loaded>
      </Card>
      <Card title="Partitions at risk">
        <Partitions
          filter={{ unhealthyOnly: true }}
          empty={
            <Empty title="None">Every partition that you can see has a leader, and all its replicas are in sync.</Empty>
          }
        />
      </Card>
      <Card title="Partition moves">
        <Partitions
          filter={{ movingOnly: true }}
          empty={<Empty title="No moves in progress">A drain or a rebalance shows its progress here.</Empty>}
        />
      </Card>
    </Page>
  );
}
