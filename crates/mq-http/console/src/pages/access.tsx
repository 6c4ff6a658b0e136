// Who may do what: the mode, and the tabs for users, roles, rules and keys.

import type { VNode } from "preact";
import { api } from "../api";
import { mqctl } from "../command";
import { word } from "../format";
import { type DescribeSessionResponse, Mode } from "../gen/mq/v1/access_service_pb";
import { usePoll } from "../poll";
import { Action, propose } from "../ui/change";
import { Badge, Card, Page, Tabs } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";
import { Keys } from "./keys";
import { Check, Rules } from "./rules";
import { Roles, Users } from "./users";

const MODES = [Mode.ENFORCE, Mode.OBSERVE, Mode.OPEN];

function setMode(present: Mode): void {
  propose({
    title: "Change the authorization mode",
    action: "Change",
    text: "With enforce, requests require authentication and an ACL rule. With observe, anonymous requests are allowed too, and the audit log records those that would be denied. With open, they are allowed and not recorded. A user’s wrong password is always refused.",
    fields: { mode: { label: "Mode", options: MODES.map((mode) => word(Mode[mode])), value: word(Mode[present]) } },
    command: ({ mode }) => mqctl("auth", mode),
    run: ({ mode }, validateOnly) =>
      api.access.setMode({ mode: MODES.find((it) => word(Mode[it]) === mode), validateOnly }),
    done: () => "Changed the authorization mode.",
  });
}

function Administration(): VNode {
  const polled = usePoll((options) => api.access.describeAccess({}, options), [], 10_000);
  return (
    <Loaded polled={polled}>
      {(access) => (
        <Tabs
          tabs={{
            Users: <Users access={access} />,
            Roles: <Roles access={access} />,
            Rules: <Rules rules={access.rules} />,
            Keys: <Keys users={access.users} />,
            Check: <Check users={access.users} />,
          }}
        />
      )}
    </Loaded>
  );
}

export function Access({ session: { user, roles, mode, enforced } }: { session: DescribeSessionResponse }): VNode {
  const isAdministrator = roles.includes("admin");
  const outsider = user ? (
    <Empty title="Only administrators can manage access">
      You are logged in as {user}, with {roles.length > 0 ? `the roles ${roles.join(", ")}` : "no role"}. Ask an
      administrator for the permissions that you need.
    </Empty>
  ) : (
    <Empty
      title="This cluster does not require authentication"
      command="mqctl --local mq-data user create admin --role admin --auth-mode enforce"
    >
      Log in as an administrator to change that. If there is none yet, run this on a broker’s machine, with its data
      directory. Every client must then log in:
    </Empty>
  );
  return (
    <Page
      title="Access"
      detail={
        <Badge tone={enforced ? "good" : "warn"}>
          {enforced ? "rules are enforced" : `${word(Mode[mode])}: rules are not enforced`}
        </Badge>
      }
      actions={isAdministrator && <Action label="Change mode" onClick={() => setMode(mode)} />}
    >
      {isAdministrator ? <Administration /> : <Card>{outsider}</Card>}
    </Page>
  );
}
