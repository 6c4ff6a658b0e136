// The connections of clients, on all ports and brokers.

import type { VNode } from "preact";
import { api } from "../api";
import { flag, mqctl } from "../command";
import { counted, duration } from "../format";
import type { ClientConnection } from "../gen/mq/v1/cluster_service_pb";
import { param } from "../router";
import { Action, propose } from "../ui/change";
import { ParamButtons, ParamInput } from "../ui/controls";
import { Badge, Card, Page } from "../ui/layout";
import { Empty, Unanswered } from "../ui/states";
import { PagedTable } from "../ui/table";

const BROKER_ID_MAX = 2 ** 31 - 1;

/** Throws for a text that is no broker ID, because the list would otherwise show the connections of all brokers. */
function parseBrokerId(text: string): number | undefined {
  if (!text) return undefined;
  if (/^\d+$/.test(text) && Number(text) >= 1 && Number(text) <= BROKER_ID_MAX) return Number(text);
  throw new Error(`“${text}” is not a broker ID. Enter a whole number, such as 1.`);
}

function disconnect({ connectionId, protocol }: ClientConnection): void {
  const isAmqp = protocol === "amqp";
  propose({
    title: `Disconnect ${connectionId}`,
    action: "Disconnect",
    text: `Most clients reconnect immediately.${isAmqp ? " The exclusive queues of this connection are deleted." : ""}`,
    confirmName: isAmqp ? connectionId : undefined,
    fields: { reason: { label: "Reason", hint: "Logged, and sent to AMQP clients." } },
    command: ({ reason }) => mqctl("connection close", connectionId, flag("--reason", reason)),
    run: ({ reason }, validateOnly) => api.cluster.closeConnections({ filter: { connectionId }, reason, validateOnly }),
    preview: ({ unanswered }) => Unanswered({ brokers: unanswered }),
    done: ({ closedCount }) => `Closed ${counted(closedCount, "connection")}.`,
  });
}

export function Connections(): VNode {
  const typed = { protocol: param("protocol"), user: param("user").trim(), broker: param("broker").trim() };
  return (
    <Page title="Connections">
      <Card>
        <div class="bar">
          <ParamButtons
            name="protocol"
            label="Protocol"
            options={[
              ["", "All"],
              ["grpc", "gRPC and HTTP"],
              ["kafka", "Kafka"],
              ["amqp", "AMQP"],
              ["rocketmq", "RocketMQ"],
              ["zeromq", "ZeroMQ"],
            ]}
          />
          <ParamInput name="user" label="User" isInstant />
          <ParamInput name="broker" label="Broker ID" isInstant />
        </div>
        <PagedTable<ClientConnection>
          key={JSON.stringify(typed)}
          rowKey={(it) => it.connectionId}
          load={async (page, options) => {
            const filter = { protocol: typed.protocol, user: typed.user, brokerId: parseBrokerId(typed.broker) };
            const listed = await api.cluster.listConnections({ ...page, filter }, options);
            return { ...listed, rows: listed.connections };
          }}
          empty={<Empty title="No connections match">Choose another protocol, or enter the full user name.</Empty>}
          columns={[
            { title: "Client", style: "fill", cell: (it) => it.clientName || "–" },
            { title: "User", cell: (it) => it.user },
            { title: "Protocol", style: "minor", cell: (it) => <Badge>{it.protocol}</Badge> },
            { title: "Address", style: "mono minor", cell: (it) => it.clientAddress || "socket" },
            { title: "Broker", style: "number minor", cell: (it) => it.brokerId },
            { title: "Age", style: "number minor", cell: (it) => duration(it.ageMs) },
            {
              title: "",
              cell: (it) => <Action label="Disconnect" subject={it.connectionId} onClick={() => disconnect(it)} />,
            },
          ]}
        />
      </Card>
    </Page>
  );
}
