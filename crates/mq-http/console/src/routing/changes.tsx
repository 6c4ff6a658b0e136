// The changes that an AMQP client can make too: exchanges, queues, bindings and messages.

import { api } from "../api";
import { flag, mqctl } from "../command";
import type { Binding } from "../gen/mq/v1/exchange_service_pb";
import { setParams } from "../router";
import { type Field, propose } from "../ui/change";
import { Notice } from "../ui/states";

const TYPES = ["direct", "fanout", "topic", "headers", "x-consistent-hash", "x-delayed-message"];

/** The option that names a virtual host, unless it is the default. */
export function hostFlag(host: string): ReturnType<typeof flag> {
  return flag("--vhost", host === "/" ? undefined : host);
}

function argumentsField(example: string): Field {
  return { label: "Arguments", kind: "lines", hint: `JSON, such as ${example}` };
}

export function createExchange(virtualHost: string): void {
  propose({
    title: "New exchange",
    action: "Create",
    fields: {
      name: { label: "Name", isRequired: true },
      type: { label: "Type", options: TYPES },
      args: argumentsField('{"alternate-exchange": "rest"}'),
    },
    command: ({ name, type, args }) =>
      mqctl("exchange create", name, flag("--type", type), flag("--arguments", args), hostFlag(virtualHost)),
    run: async ({ name, type, args }, validateOnly) => {
      const request = { virtualHost, exchange: name, type, arguments: args, validateOnly };
      const { created } = await api.exchange.declareExchange(request);
      if (!created) throw new Error(`The exchange ${name} already exists.`);
      return name;
    },
    done: (name) => `Created the exchange ${name}.`,
    after: (name) => setParams({ exchange: name }),
  });
}

export function deleteExchange(virtualHost: string, exchange: string): void {
  propose({
    title: `Delete ${exchange}`,
    action: "Delete",
    text: "Its bindings are deleted with it. The bound queues are not deleted.",
    confirmName: exchange,
    lacksDryRun: true,
    command: () => mqctl("exchange delete", exchange, hostFlag(virtualHost)),
    run: () => api.exchange.deleteExchange({ virtualHost, exchange }),
    done: () => `Deleted the exchange ${exchange}.`,
    after: () => setParams({ exchange: "" }),
  });
}

export function declareQueue(virtualHost: string): void {
  propose({
    title: "New queue",
    action: "Create",
    fields: { name: { label: "Name", isRequired: true }, args: argumentsField('{"x-queue-type": "quorum"}') },
    command: ({ name, args }) => mqctl("queue declare", name, flag("--arguments", args), hostFlag(virtualHost)),
    run: async ({ name, args }, validateOnly) => {
      const request = { virtualHost, queue: name, arguments: args, validateOnly };
      const { created, adoptedTopic } = await api.exchange.declareQueue(request);
      if (!created) throw new Error(`The queue ${name} already exists.`);
      return { name, adoptedTopic };
    },
    preview: ({ name, adoptedTopic }) =>
      adoptedTopic ? (
        <Notice tone="warn">The topic {name} exists, and the queue will deliver its records.</Notice>
      ) : undefined,
    done: ({ name }) => `Created the queue ${name}.`,
  });
}

/** Adds a binding, or with `known` removes one. Its arguments must be typed, since lists show them shortened. */
export function setBinding(virtualHost: string, source: string, known?: Binding): void {
  const remove = known !== undefined;
  propose({
    title: remove ? `Unbind from ${source}` : `Bind to ${source}`,
    action: remove ? "Unbind" : "Bind",
    text: known?.arguments
      ? `Enter the binding’s arguments as JSON. Its current arguments are ${known.arguments}`
      : undefined,
    fields: {
      kind: {
        label: "Destination type",
        options: ["queue", "exchange"],
        value: known?.toExchange ? "exchange" : "queue",
      },
      destination: { label: "Name", isRequired: true, value: known?.destination },
      key: { label: "Routing key", kind: "verbatim", value: known?.routingKey },
      args: { ...argumentsField('{"format": "pdf"}'), isRequired: Boolean(known?.arguments) },
    },
    lacksDryRun: true,
    command: ({ kind, destination, key, args }) =>
      mqctl(remove ? "exchange unbind" : "exchange bind", source, destination, [
        flag("--to-exchange", kind === "exchange"),
        flag("--key", key),
        flag("--arguments", args),
        hostFlag(virtualHost),
      ]),
    run: async ({ kind, destination, key, args }) => {
      const toExchange = kind === "exchange";
      const request = { virtualHost, source, destination, toExchange, routingKey: key, arguments: args, remove };
      const { existed } = await api.exchange.setBinding(request);
      if (remove && !existed) throw new Error("There is no binding with this key and these arguments.");
      return destination;
    },
    done: (destination) => (remove ? `Unbound ${destination}.` : `Bound ${destination}.`),
  });
}

export function publish(virtualHost: string, exchange: string, routingKey: string, properties: string): void {
  propose({
    title: `Publish to ${exchange}`,
    action: "Publish",
    fields: {
      key: { label: "Routing key", kind: "verbatim", value: routingKey },
      body: { label: "Body", kind: "lines" },
      properties: {
        label: "Properties",
        kind: "lines",
        value: properties,
        hint: 'JSON, such as {"headers": {"region": "eu"}}',
      },
    },
    lacksDryRun: true,
    command: ({ key, body, properties }) =>
      mqctl("exchange publish", exchange, body, [
        flag("--key", key),
        flag("--properties", properties),
        hostFlag(virtualHost),
      ]),
    run: async ({ key, body, properties }) => {
      const request = { virtualHost, exchange, routingKey: key, body: new TextEncoder().encode(body), properties };
      const { routed } = await api.exchange.publish(request);
      if (!routed) throw new Error("No queue received the message.");
    },
    done: () => "Published the message.",
  });
}
