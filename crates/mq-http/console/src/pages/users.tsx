// Users with their quotas, and roles.

import type { VNode } from "preact";
import { api } from "../api";
import { flag, mqctl } from "../command";
import { byteRate, count } from "../format";
import type { DescribeAccessResponse, Quota, User } from "../gen/mq/v1/access_service_pb";
import { href, param } from "../router";
import { Action, type Field, propose } from "../ui/change";
import { ParamInput } from "../ui/controls";
import { Badge, Card } from "../ui/layout";
import { Empty } from "../ui/states";
import { Table } from "../ui/table";

function names(text: string): string[] {
  return text.split(/[\s,]+/).filter(Boolean);
}

function createUser(hint: string): void {
  propose({
    title: "Create a user",
    action: "Create",
    fields: {
      name: { label: "Name", isRequired: true },
      password: {
        label: "Password",
        kind: "password",
        hint: "At least 8 characters. Leave empty if the user authenticates with a certificate or a token.",
      },
      roles: { label: "Roles", hint },
    },
    command: ({ name, password, roles }) =>
      mqctl(
        "user create",
        name,
        names(roles).map((role) => flag("--role", role)),
        flag("--no-password", !password),
      ),
    run: ({ name, password, roles }, validateOnly) =>
      api.access.createUser({ name, password: password || undefined, roles: names(roles), validateOnly }),
    done: () => "Created the user.",
  });
}

function editUser({ name, roles: before }: User, hint: string): void {
  const granted = (roles: string): string[] => names(roles).filter((role) => !before.includes(role));
  const revoked = (roles: string): string[] => before.filter((role) => !names(roles).includes(role));
  propose({
    title: `Change ${name}`,
    action: "Change",
    fields: {
      roles: { label: "Roles", value: before.join(", "), hint },
      password: {
        label: "New password",
        kind: "password",
        hint: "A new password ends the user’s sessions. Leave empty to keep the current one.",
      },
    },
    command: ({ roles, password }) =>
      mqctl(
        "user alter",
        name,
        granted(roles).map((role) => flag("--grant", role)),
        revoked(roles).map((role) => flag("--revoke", role)),
        flag("--ask-password", password !== ""),
      ),
    run: ({ roles, password }, validateOnly) =>
      api.access.alterUser({
        name,
        password: password || undefined,
        grantRoles: granted(roles),
        revokeRoles: revoked(roles),
        validateOnly,
      }),
    done: () => `Changed ${name}.`,
  });
}

function remove(kind: "user" | "role", name: string): void {
  propose({
    title: `Delete the ${kind} ${name}`,
    action: "Delete",
    text: "Its rules are deleted with it.",
    confirmName: name,
    command: () => mqctl(`${kind} delete`, name),
    run: async (_, validateOnly) =>
      (kind === "user" ? api.access.deleteUser : api.access.deleteRole)({ name, validateOnly }),
    done: () => `Deleted ${name}.`,
  });
}

/** Without a user, the default quota. */
function setQuota(user: string, quota: Quota | undefined): void {
  const field = (label: string, kind: "size" | "number", value: bigint | undefined): Field => ({
    label,
    kind,
    hint: kind === "size" ? "Such as 500kB or 10MiB" : undefined,
    value: String(value ?? ""),
  });
  const isRemoved = (values: Record<string, string>): boolean => Object.values(values).every((value) => !value);
  propose({
    title: user ? `Quota for ${user}` : "Default quota",
    action: "Set",
    text: "Limits apply per second and per broker; 0 means unlimited. Leave all fields empty to remove the quota.",
    fields: {
      "bytes-in": field("Bytes in", "size", quota?.bytesInPerSecond),
      "bytes-out": field("Bytes out", "size", quota?.bytesOutPerSecond),
      requests: field("Requests", "number", quota?.requestsPerSecond),
      connections: field("New connections", "number", quota?.connectionsPerSecond),
    },
    command: (values) =>
      mqctl(
        isRemoved(values) ? "quota remove" : "quota set",
        user || "*",
        Object.entries(values).map(([name, value]) => flag(`--${name}`, value)),
      ),
    run: (it, validateOnly) => {
      const quota = {
        bytesInPerSecond: BigInt(it["bytes-in"]),
        bytesOutPerSecond: BigInt(it["bytes-out"]),
        requestsPerSecond: BigInt(it.requests),
        connectionsPerSecond: BigInt(it.connections),
      };
      return api.access.setQuota({ user, quota: isRemoved(it) ? undefined : quota, validateOnly });
    },
    done: () => "Changed the quota.",
  });
}

function quotaText(quota: Quota | undefined): string {
  const parts = quota && [
    quota.bytesInPerSecond && `${byteRate(quota.bytesInPerSecond)} in`,
    quota.bytesOutPerSecond && `${byteRate(quota.bytesOutPerSecond)} out`,
    quota.requestsPerSecond && `${count(quota.requestsPerSecond)} requests/s`,
    quota.connectionsPerSecond && `${count(quota.connectionsPerSecond)} connections/s`,
  ];
  return parts?.filter(Boolean).join(", ") || "no limit";
}

function rulesOf(subject: string): string {
  return href(["access"], { tab: "rules", q: subject });
}

export function Users({ access: { users, roles, defaultQuota } }: { access: DescribeAccessResponse }): VNode {
  const hint = `A comma-separated list, such as ${roles
    .slice(0, 8)
    .map((it) => it.name)
    .join(", ")}.`;
  return (
    <Card>
      <div class="bar">
        <ParamInput name="q" label="Filter users" isInstant />
        <div class="actions">
          <Action label="Default quota" onClick={() => setQuota("", defaultQuota)} />
          <Action label="Create user" isPrimary onClick={() => createUser(hint)} />
        </div>
      </div>
      <Table
        rows={users.filter((it) => it.name.includes(param("q").trim()))}
        rowKey={(it) => it.name}
        empty={<Empty title="No users match">Try a shorter part of the name, or create the user.</Empty>}
        columns={[
          {
            title: "User",
            style: "fill",
            cell: (it) => (
              <a href={rulesOf(it.name)} title="Show its rules">
                {it.name}
              </a>
            ),
          },
          { title: "Roles", cell: (it) => it.roles.map((role) => <Badge key={role}>{role}</Badge>) },
          {
            title: "Authentication",
            style: "minor muted",
            cell: (it) => (it.hasPassword ? "password" : "certificate or token"),
          },
          { title: "Quota", style: "minor muted", cell: (it) => quotaText(it.quota ?? defaultQuota) },
          {
            title: "",
            cell: (it) => (
              <>
                <Action label="Edit" subject={it.name} onClick={() => editUser(it, hint)} />
                <Action label="Quota" subject={it.name} onClick={() => setQuota(it.name, it.quota)} />
                <Action label="Delete" subject={it.name} onClick={() => remove("user", it.name)} />
              </>
            ),
          },
        ]}
      />
    </Card>
  );
}

function createRole(): void {
  propose({
    title: "Create a role",
    action: "Create",
    text: "Then add ACL rules to it, and grant it to users.",
    fields: { name: { label: "Name", isRequired: true } },
    command: ({ name }) => mqctl("role create", name),
    run: ({ name }, validateOnly) => api.access.createRole({ name, validateOnly }),
    done: () => "Created the role.",
  });
}

export function Roles({ access: { users, roles, rules } }: { access: DescribeAccessResponse }): VNode {
  return (
    <Card title="Roles" actions={<Action label="Create role" isPrimary onClick={createRole} />}>
      <Table
        rows={roles}
        rowKey={(it) => it.name}
        columns={[
          {
            title: "Role",
            style: "fill",
            cell: (it) => (
              <a href={rulesOf(`role:${it.name}`)} title="Show its rules">
                {it.name}
              </a>
            ),
          },
          {
            title: "Users",
            style: "number",
            cell: (it) => count(users.filter((user) => user.roles.includes(it.name)).length),
          },
          {
            title: "Rules",
            style: "number",
            cell: (it) => count(rules.filter((rule) => rule.subject === `role:${it.name}`).length),
          },
          {
            title: "",
            cell: (it) =>
              it.builtIn ? (
                <Badge>built in</Badge>
              ) : (
                <Action label="Delete" subject={it.name} onClick={() => remove("role", it.name)} />
              ),
          },
        ]}
      />
    </Card>
  );
}
