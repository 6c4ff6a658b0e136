// The connections of clients, on all ports and brokers.

import type { VNode } from "preact";
import { api } from "../api";
import { flag, mqctl } from "../command";
import { counted, duration } from "../format";
import type { ClientConnection } from "../gen/mq/v1/cluster_service_pb";
import { numberParam, param } from "../router";
import { Action, propose } from "../ui/change";
import { ParamButtons, ParamInput } from "../ui/controls";
import { Badge, Card, Page } from "../ui/layout";
import { Empty, Unanswered } from "../ui/states";
import { PagedTable } from "../ui/table";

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
  const filter = { protocol: param("protocol"), user: param("user").trim(), brokerId: numberParam("broker") };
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
          key={JSON.stringify(filter)}
          rowKey={(it) => it.connectionId}
          load={(page, options) =>
            api.cluster.listConnections({ ...page, filter }, options).then((it) => ({ ...it, rows: it.connections }))
          }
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
