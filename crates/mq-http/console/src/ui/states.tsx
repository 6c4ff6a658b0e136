// What a view shows while it loads, when it is empty, and when it has failed. Each says what to do.

import { Code } from "@connectrpc/connect";
import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";
import type { Failure } from "../api";
import { visible } from "../format";
import type { UnansweredBroker } from "../gen/mq/v1/cluster_service_pb";
import { type Polled, refresh } from "../poll";
import type { Tone } from "./layout";

export function Notice({ tone, children }: { tone: Tone; children: ComponentChildren }): VNode {
  return (
    <div class={`notice ${tone}`} role={tone === "bad" ? "alert" : "status"}>
      {children}
    </div>
  );
}

export function Empty({
  title,
  command,
  children,
}: {
  title: string;
  command?: string;
  children?: ComponentChildren;
}): VNode {
  return (
    <div class="empty">
      <strong>{title}</strong>
      {children && <p>{children}</p>}
      {command && <Command line={command} />}
    </div>
  );
}

/** A command line. What is copied is what is shown, so that a name cannot command the terminal. */
export function Command({ line }: { line: string }): VNode {
  return (
    <div class="command">
      <code>{line}</code>
      <Copy text={visible(line)} />
    </div>
  );
}

/** Nothing where the browser has no clipboard: without TLS, unless on loopback. */
export function Copy({ text }: { text: string }): VNode | null {
  const [copied, setCopied] = useState<string>();
  if (!isSecureContext) return null;
  return (
    <button type="button" class="quiet" onClick={() => navigator.clipboard.writeText(text).then(() => setCopied(text))}>
      {copied === text ? "Copied" : "Copy"}
    </button>
  );
}

export function Loading(): VNode {
  return (
    <div class="loading" role="status" aria-label="Loading">
      <i />
      <i />
      <i />
    </div>
  );
}

function advice({ code }: Failure): [string, string] {
  if (code === Code.PermissionDenied)
    return ["Permission denied", "An administrator can add an ACL rule on the Access page."];
  if (code === Code.NotFound) return ["Not found", "It may have been deleted, or ACLs may hide it."];
  if (code === Code.InvalidArgument || code === undefined) return ["The request failed", ""];
  return ["The data is currently unavailable", "To find the cause, see the Overview page or run mqctl cluster health."];
}

export function Failed({ failure, onRetry = refresh }: { failure: Failure; onRetry?: () => void }): VNode {
  const [title, remedy] = advice(failure);
  return (
    <div class="empty" role="alert">
      <strong>{title}</strong>
      <p>
        {failure.message}
        <br />
        {remedy}
      </p>
      <button type="button" onClick={onRetry}>
        Try again
      </button>
    </div>
  );
}

export function Loaded<Data>({
  polled: { data, failure, isStale },
  children,
}: {
  polled: Polled<Data>;
  children: (data: Data) => ComponentChildren;
}): VNode {
  if (data === undefined) return failure ? <Failed failure={failure} /> : <Loading />;
  return (
    <div class="loaded" aria-busy={isStale}>
      {failure && <Notice tone="warn">Out of date: {failure.message}</Notice>}
      {children(data)}
    </div>
  );
}

export function Unanswered({ brokers }: { brokers: UnansweredBroker[] | undefined }): VNode | null {
  if (!brokers?.length) return null;
  return (
    <Notice tone="warn">
      {brokers.map(({ brokerId, reason }) => `Data from broker ${brokerId} is missing: ${reason}.`).join(" ")}
    </Notice>
  );
}
