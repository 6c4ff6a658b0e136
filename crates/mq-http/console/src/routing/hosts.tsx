// Virtual hosts and their policies.

import type { VNode } from "preact";
import { api } from "../api";
import { flag, mqctl } from "../command";
import { counted } from "../format";
import type { Policy, SetPolicyResponse } from "../gen/mq/v1/exchange_service_pb";
import { setParams } from "../router";
import { Action, propose } from "../ui/change";
import { Card } from "../ui/layout";
import { Empty, Notice } from "../ui/states";
import { type Column, PagedTable } from "../ui/table";
import { hostFlag } from "./changes";

const TARGETS = ["all", "queues", "exchanges", "classic_queues", "quorum_queues", "streams"];

export function createHost(): void {
  propose({
    title: "New virtual host",
    action: "Create",
    fields: {
      name: { label: "Name", isRequired: true },
      description: { label: "Description" },
      type: { label: "Default queue type", options: ["classic", "quorum", "stream"] },
    },
    command: ({ name, description, type }) =>
      mqctl(
        "vhost create",
        name,
        flag("--description", description),
        flag("--default-queue-type", type),
        flag("--create-only", true),
      ),
    run: async ({ name, description, type }, validateOnly) => {
      const virtualHost = { name, description, defaultQueueType: type };
      await api.exchange.setVirtualHost({ virtualHost, validateOnly, createOnly: true });
      return name;
    },
    done: (name) => `Created the virtual host ${name}.`,
    after: (name) => setParams({ host: name, exchange: "" }),
  });
}

export function deleteHost(virtualHost: string): void {
  propose({
    title: `Delete ${virtualHost}`,
    action: "Delete",
    confirmName: virtualHost,
    command: () => mqctl("vhost delete", virtualHost),
    run: (_, validateOnly) => api.exchange.deleteVirtualHost({ virtualHost, validateOnly }),
    preview: ({ queueCount }) => (
      <Notice tone="warn">
        This deletes {counted(queueCount, "queue")} with all messages, and closes its connections.
      </Notice>
    ),
    done: () => `Deleted the virtual host ${virtualHost}.`,
    after: () => setParams({ host: "", exchange: "" }),
  });
}

function deletionsWarning(deletions: string[]): VNode | undefined {
  return deletions.length > 0 ? <Notice tone="warn">Warning: {deletions.join("; ")}.</Notice> : undefined;
}

/** Creates a policy, or with `known` changes one. That one keeps its name, since another could belong to a second policy. */
function setPolicy(virtualHost: string, known?: Policy): void {
  const createOnly = known === undefined;
  propose<string, SetPolicyResponse>({
    title: known ? `Change ${known.name}` : "New policy",
    action: "Set",
    text: "The policy applies immediately. Messages that already exceed a limit are dropped or dead-lettered.",
    fields: {
      ...(createOnly && { name: { label: "Name", isRequired: true } }),
      pattern: { label: "Pattern", hint: "A regular expression, such as ^orders", value: known?.pattern },
      applyTo: { label: "Applies to", options: TARGETS, value: known?.applyTo },
      priority: { label: "Priority", value: String(known?.priority ?? 0), isRequired: true },
      definition: {
        label: "Definition",
        kind: "lines",
        isRequired: true,
        hint: 'JSON, such as {"dead-letter-exchange": "dlx"}',
        value: known?.definition,
      },
    },
    command: ({ name = "", pattern = "", applyTo, priority, definition = "" }) =>
      mqctl("policy set", known?.name ?? name, pattern, definition, [
        flag("--apply-to", applyTo),
        flag("--priority", priority),
        flag("--create-only", createOnly),
        hostFlag(virtualHost),
      ]),
    run: async ({ priority = "", ...texts }, validateOnly) => {
      if (!/^-?\d+$/.test(priority)) throw new Error("The priority must be a whole number.");
      const policy = { name: known?.name, ...texts, virtualHost, priority: BigInt(priority) };
      // The dialog applies a change only after it has shown the dry run, with its deletions.
      return api.exchange.setPolicy({ policy, validateOnly, allowDeletions: true, createOnly });
    },
    preview: ({ queueCount, deletions }) => (
      <>
        <Notice tone="good">The policy would apply to {counted(queueCount, "queue")}.</Notice>
        {deletionsWarning(deletions)}
      </>
    ),
    done: ({ queueCount }) => `Set the policy. It currently applies to ${counted(queueCount, "queue")}.`,
  });
}

function deletePolicy({ virtualHost, name }: Policy): void {
  propose({
    title: `Delete ${name}`,
    action: "Delete",
    text: "Its queues and exchanges fall back to the next matching policy, or to their own arguments if there is none.",
    command: () => mqctl("policy delete", name, hostFlag(virtualHost)),
    run: (_, validateOnly) => api.exchange.deletePolicy({ virtualHost, name, validateOnly, allowDeletions: true }),
    preview: ({ deletions }) => deletionsWarning(deletions),
    done: () => `Deleted the policy ${name}.`,
  });
}

const COLUMNS: Column<Policy>[] = [
  { title: "Policy", cell: (it) => it.name },
  { title: "Pattern", style: "mono", cell: (it) => it.pattern },
  { title: "Applies to", style: "minor", cell: (it) => it.applyTo },
  { title: "Priority", style: "number minor", cell: (it) => String(it.priority) },
  { title: "Definition", style: "mono fill", cell: (it) => it.definition },
  {
    title: "",
    cell: (it) => (
      <>
        <Action label="Change" subject={it.name} onClick={() => setPolicy(it.virtualHost, it)} />
        <Action label="Delete" subject={it.name} onClick={() => deletePolicy(it)} />
      </>
    ),
  },
];

export function Policies({ host }: { host: string }): VNode {
  return (
    <Card title="Policies" actions={<Action label="New policy" onClick={() => setPolicy(host)} />}>
      <PagedTable
        columns={COLUMNS}
        rowKey={(it) => it.name}
        empty={
          <Empty title="No policies yet">A policy applies arguments to all queues whose names match its pattern.</Empty>
        }
        load={(page, options) =>
          api.exchange
            .listPolicies({ ...page, virtualHost: host }, options)
            .then((it) => ({ ...it, rows: it.policies }))
        }
      />
    </Card>
  );
}
