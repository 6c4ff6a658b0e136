// Rules, and which of them decides a request. Resources are written as mqctl writes them.

import { create } from "@bufbuild/protobuf";
import type { VNode } from "preact";
import { api } from "../api";
import { flag, mqctl } from "../command";
import { word } from "../format";
import {
  Operation,
  OperationSchema,
  type Resource,
  ResourceSchema,
  ResourceType,
  ResourceTypeSchema,
  type Rule,
  type User,
} from "../gen/mq/v1/access_service_pb";
import { usePoll } from "../poll";
import { param, setParams } from "../router";
import { Action, propose } from "../ui/change";
import { onSubmit, ParamInput, ParamSelect } from "../ui/controls";
import { Badge, Card } from "../ui/layout";
import { Empty, Loaded, Notice } from "../ui/states";
import { type Column, Table } from "../ui/table";

const RESOURCES = "topic:orders, group:shop-*, transaction:*, or cluster";
const OPERATIONS = new Map(OperationSchema.values.slice(1).map((it) => [word(it.localName), it.number]));

function parseResource(text: string): Resource {
  const [, kind, name = "", star] = text.trim().match(/^(\w+)(?::(.*?)(\*)?)?$/) ?? [];
  const type = ResourceTypeSchema.values.find((it) => word(it.localName) === kind)?.number;
  if (!type) throw new Error(`Enter a resource such as ${RESOURCES}.`);
  return create(ResourceSchema, { type, name, prefix: star !== undefined });
}

function resourceText({ resource }: Rule): string {
  return !resource || resource.type === ResourceType.CLUSTER
    ? "cluster"
    : `${word(ResourceType[resource.type])}:${resource.name}${resource.prefix ? "*" : ""}`;
}

function ruleWords(rule: Rule): string[] {
  return [rule.deny ? "deny" : "allow", rule.subject, word(Operation[rule.operation]), resourceText(rule)];
}

function addRule(): void {
  propose({
    title: "Add a rule",
    action: "Add",
    text: "Access is denied unless an ACL rule allows it, and deny rules override allow rules.",
    fields: {
      subject: { label: "Principal", hint: "A user, role:NAME, or * for all authenticated users.", isRequired: true },
      effect: { label: "Effect", options: ["allow", "deny"] },
      operation: { label: "Operation", options: [...OPERATIONS.keys()], value: "read" },
      resource: { label: "Resource", hint: RESOURCES, isRequired: true },
      host: {
        label: "Source address",
        hint: "An IP address or a network, such as 10.0.0.0/8. Leave empty to match any address.",
      },
    },
    command: (it) => mqctl("acl", it.effect, it.subject, it.operation, it.resource, flag("--host", it.host)),
    run: ({ subject, effect, operation, resource, host }, validateOnly) =>
      api.access.addRules({
        rules: [
          {
            subject,
            host,
            deny: effect === "deny",
            operation: OPERATIONS.get(operation),
            resource: parseResource(resource),
          },
        ],
        validateOnly,
      }),
    done: () => "Added the rule.",
  });
}

function removeRule(rule: Rule): void {
  propose({
    title: "Remove a rule",
    action: "Remove",
    text: "This takes effect immediately, including on open streams.",
    command: () => mqctl("acl remove", ruleWords(rule), flag("--host", rule.host)),
    run: (_, validateOnly) => api.access.removeRules({ rules: [rule], validateOnly }),
    done: () => "Removed the rule.",
  });
}

const COLUMNS: Column<Rule>[] = [
  { title: "Principal", cell: (it) => it.subject },
  {
    title: "Operation",
    style: "folds",
    cell: (it) => (
      <>
        <Badge tone={it.deny ? "bad" : "good"}>{it.deny ? "deny" : "allow"}</Badge> {word(Operation[it.operation])}
      </>
    ),
  },
  { title: "Resource", style: "mono wrap", cell: (it) => `${resourceText(it)}${it.host && ` from ${it.host}`}` },
  {
    title: "",
    cell: (it) =>
      it.builtIn ? (
        <Badge>built in</Badge>
      ) : (
        <Action label="Remove" subject={ruleWords(it).join(" ")} onClick={() => removeRule(it)} />
      ),
  },
];

export function Rules({ rules }: { rules: Rule[] }): VNode {
  const rows = rules
    .filter((rule) => ruleWords(rule).join(" ").includes(param("q").trim()))
    .sort((one, other) => Number(one.builtIn) - Number(other.builtIn));
  return (
    <Card>
      <div class="bar">
        <ParamInput name="q" label="Filter rules" isInstant />
        <div class="actions">
          <Action label="Add rule" isPrimary onClick={addRule} />
        </div>
      </div>
      <Table
        rows={rows}
        rowKey={(it) => JSON.stringify([...ruleWords(it), it.host])}
        columns={COLUMNS}
        empty={
          <Empty title="No rules match">
            A user inherits the rules of its roles. The Check tab shows which one applies.
          </Empty>
        }
      />
    </Card>
  );
}

export function Check({ users }: { users: User[] }): VNode {
  const [user, operation, resource, host] = [
    param("user") || users[0]?.name,
    param("operation") || "read",
    param("resource"),
    param("from"),
  ];
  const polled = usePoll(
    async (options) =>
      resource
        ? api.access.explainAccess(
            { user, operation: OPERATIONS.get(operation), resource: parseResource(resource), host },
            options,
          )
        : null,
    [user, operation, resource, host],
  );
  return (
    <Card>
      <form
        class="bar"
        onSubmit={onSubmit((field) => setParams({ resource: field("resource"), from: field("from").trim() }))}
      >
        Check access for
        <ParamSelect name="user" label="User" value={user} options={users.map(({ name }) => [name, name])} />
        <ParamSelect
          name="operation"
          label="Operation"
          value={operation}
          options={[...OPERATIONS.keys()].map((name) => [name, name])}
        />
        <ParamInput name="resource" label="Resource" class="grows mono" placeholder="topic:orders" />
        <ParamInput name="from" label="Source IP address" />
        <button type="submit" class="primary">
          Check
        </button>
      </form>
      <Loaded polled={polled}>
        {(answer) =>
          answer ? (
            <>
              <Notice tone={answer.allowed ? "good" : "warn"}>
                {answer.allowed ? "Allowed" : "Denied"}
                {answer.rule ? " by this rule:" : ": no rule matches the request."}
              </Notice>
              {answer.rule && <Table rows={[answer.rule]} columns={COLUMNS} />}
            </>
          ) : (
            <Empty title="Check which rule applies to a request">Enter a resource such as {RESOURCES}.</Empty>
          )
        }
      </Loaded>
    </Card>
  );
}
