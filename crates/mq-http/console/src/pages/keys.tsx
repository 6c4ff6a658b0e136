// The access keys with which RocketMQ's clients log in.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { api } from "../api";
import { mqctl } from "../command";
import { ago } from "../format";
import type { CreateAccessKeyResponse, User } from "../gen/mq/v1/access_service_pb";
import { usePoll } from "../poll";
import { Action, propose } from "../ui/change";
import { Card } from "../ui/layout";
import { Empty, Loaded, Notice } from "../ui/states";
import { Table } from "../ui/table";

function createKey(users: User[], after: (created: CreateAccessKeyResponse) => void): void {
  propose({
    title: "Create an access key",
    action: "Create",
    text: "A key has the permissions of its user.",
    fields: { user: { label: "User", options: users.map((user) => user.name), value: users[0]?.name } },
    command: ({ user }) => mqctl("key create", user),
    run: ({ user }, validateOnly) => api.access.createAccessKey({ user, validateOnly }),
    done: () => "Created the key.",
    after,
  });
}

function deleteKey(id: string): void {
  propose({
    title: `Delete the key ${id}`,
    action: "Delete",
    text: "Clients that sign with it are rejected immediately.",
    confirmName: id,
    command: () => mqctl("key delete", id),
    run: (_, validateOnly) => api.access.deleteAccessKey({ id, validateOnly }),
    done: () => "Deleted the key.",
  });
}

export function Keys({ users }: { users: User[] }): VNode {
  const polled = usePoll((options) => api.access.listAccessKeys({}, options), [], 10_000);
  const [created, setCreated] = useState<CreateAccessKeyResponse>();
  return (
    <>
      {created && (
        <Notice tone="good">
          The secret of {created.key?.id} is <code>{created.secret}</code>. Copy it now: it cannot be shown again.
        </Notice>
      )}
      <Card
        title="Access keys"
        actions={<Action label="Create key" isPrimary onClick={() => createKey(users, setCreated)} />}
      >
        <Loaded polled={polled}>
          {({ keys }) => (
            <Table
              rows={keys}
              empty={
                <Empty title="No access keys">
                  RocketMQ clients authenticate with an access key instead of a password.
                </Empty>
              }
              columns={[
                { title: "ID", style: "mono fill", cell: (it) => it.id },
                { title: "User", cell: (it) => it.user },
                { title: "Created", style: "minor muted", cell: (it) => ago(it.createdAt) },
                { title: "", cell: (it) => <Action label="Delete" subject={it.id} onClick={() => deleteKey(it.id)} /> },
              ]}
            />
          )}
        </Loaded>
      </Card>
    </>
  );
}
