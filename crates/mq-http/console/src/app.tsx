// The frame around every page: the login, the navigation, and which page a URL means.

import { Code } from "@connectrpc/connect";
import { Fragment, type VNode } from "preact";
import { useErrorBoundary, useState } from "preact/hooks";
import { api, setToken, token } from "./api";
import { type DescribeSessionResponse, Mode } from "./gen/mq/v1/access_service_pb";
import { isReturning } from "./oidc";
import { Access } from "./pages/access";
import { Brokers } from "./pages/brokers";
import { Connections } from "./pages/connections";
import { Group } from "./pages/group";
import { Groups } from "./pages/groups";
import { Jobs } from "./pages/jobs";
import { Login } from "./pages/login";
import { Overview } from "./pages/overview";
import { Queue } from "./pages/queue";
import { Queues } from "./pages/queues";
import { Routing } from "./pages/routing";
import { Schedules } from "./pages/schedules";
import { Topic } from "./pages/topic";
import { Topics } from "./pages/topics";
import { Transactions } from "./pages/transactions";
import { usePoll } from "./poll";
import { href, route } from "./router";
import { Changes } from "./ui/change";
import { Icon } from "./ui/icon";
import { Page } from "./ui/layout";
import { Empty, Loaded, Notice } from "./ui/states";
import { toggleTheme } from "./ui/theme";

const SECTIONS = [
  "Overview",
  "Topics",
  "Groups",
  "Queues",
  "Jobs",
  "Schedules",
  "Routing",
  "Transactions",
  "Brokers",
  "Connections",
  "Access",
] as const;

/** Nothing that one login has loaded is shown to the next. */
export function App(): VNode {
  return <Session key={token.value} />;
}

function Session(): VNode {
  const session = usePoll((options) => api.access.describeSession({}, options), []);
  const [wantsLogin, setWantsLogin] = useState(isReturning);
  const { failure, data } = session;
  const refusal = failure?.code === Code.Unauthenticated ? failure.message : data?.loginError;
  if (refusal || wantsLogin) {
    const skip = (): void => {
      setToken(null);
      setWantsLogin(false);
    };
    return <Login why={token.value || refusal?.includes("no users") ? refusal : undefined} onSkip={data && skip} />;
  }
  return (
    <Loaded polled={data ? { data } : session}>
      {(session) => (
        <div class="shell">
          <Sidebar session={session} onLogin={() => setWantsLogin(true)} />
          <main>
            {failure && (
              <Notice tone="bad">
                {failure.message} This page is out of date. The console is retrying; you can also open it on another
                broker.
              </Notice>
            )}
            <Fragment key={href(route.value.path)}>
              <View session={session} />
            </Fragment>
          </main>
          <Changes />
        </div>
      )}
    </Loaded>
  );
}

function Sidebar({ session, onLogin }: { session: DescribeSessionResponse; onLogin: () => void }): VNode {
  const current = route.value.path[0] ?? "overview";
  return (
    <header class="sidebar">
      <a class="brand" href="#/">
        <img src="console/icon.svg" alt="" width="26" height="26" />
        mq<small>{location.host}</small>
      </a>
      <nav aria-label="Sections">
        {SECTIONS.map((name) => (
          <a
            key={name}
            href={href([name.toLowerCase()])}
            aria-current={name.toLowerCase() === current ? "page" : undefined}
          >
            <Icon name={name} />
            {name}
          </a>
        ))}
      </nav>
      <div class="account">
        <span class="clipped">{session.user || (session.mode === Mode.OPEN ? "Open access" : "Guest")}</span>
        {token.value && (
          <button type="button" class="quiet" onClick={() => setToken(null)}>
            Log out
          </button>
        )}
        {!session.user && (
          <button type="button" class="quiet" onClick={onLogin}>
            Log in
          </button>
        )}
        <button type="button" class="quiet" aria-label="Switch between the light and dark themes" onClick={toggleTheme}>
          <Icon name="Theme" />
        </button>
      </div>
    </header>
  );
}

function View({ session }: { session: DescribeSessionResponse }): VNode {
  const [error] = useErrorBoundary(reportError);
  const [section = "overview", name, group] = route.value.path;
  if (error)
    return (
      <Notice tone="bad">This view cannot be shown: {String(error)}. Choose another one, or reload the page.</Notice>
    );
  switch (section) {
    case "overview":
      return <Overview />;
    case "topics":
      return name ? <Topic name={name} /> : <Topics />;
    case "groups":
      return name ? <Group group={name} /> : <Groups />;
    case "queues":
      return name && group ? <Queue topic={name} group={group} /> : <Queues />;
    case "jobs":
      return <Jobs />;
    case "schedules":
      return <Schedules />;
    case "routing":
      return <Routing />;
    case "transactions":
      return <Transactions />;
    case "brokers":
      return <Brokers />;
    case "connections":
      return <Connections />;
    case "access":
      return <Access session={session} />;
    default:
      return (
        <Page title="Page not found">
          <Empty title="The console has no page at this URL">
            <a href="#/">Go to the overview</a>
          </Empty>
        </Page>
      );
  }
}
