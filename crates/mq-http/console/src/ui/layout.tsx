// What pages are made of: a heading, cards, tiles, tabs and dialogs.

import type { ComponentChildren, VNode } from "preact";
import { useEffect, useLayoutEffect, useRef } from "preact/hooks";
import { visible } from "../format";
import { href, param, route } from "../router";
import { Icon } from "./icon";

export type Tone = "good" | "warn" | "bad" | "plain";

interface Framed {
  title?: string;
  actions?: ComponentChildren;
  children: ComponentChildren;
}

export function Page({
  title = "",
  section,
  detail,
  actions,
  children,
}: Framed & { section?: string; detail?: ComponentChildren }): VNode {
  const heading = useRef<HTMLHeadingElement>(null);
  useLayoutEffect(() => {
    document.title = `${visible(title)} · mq`;
    heading.current?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [title]);
  return (
    <>
      <div class="page-head">
        {section && (
          <a class="crumb" href={href([section.toLowerCase()])}>
            {section}
          </a>
        )}
        <h1 ref={heading} tabIndex={-1}>
          {title}
        </h1>
        {detail && <span class="muted">{detail}</span>}
        <div class="actions">{actions}</div>
      </div>
      {children}
    </>
  );
}

export function Card({ title, actions, children }: Framed): VNode {
  return (
    <section class="card" aria-label={title}>
      {title && (
        <div class="bar">
          <h2>{title}</h2>
          <div class="actions">{actions}</div>
        </div>
      )}
      {children}
    </section>
  );
}

/** Figures by their labels. One that is undefined is still loading. */
export function Tiles({ tiles }: { tiles: Record<string, ComponentChildren> }): VNode {
  return (
    <dl class="card tiles">
      {Object.entries(tiles).map(([label, value]) => (
        <div key={label}>
          <dt>{label}</dt>
          <dd>{value ?? <span class="muted">–</span>}</dd>
        </div>
      ))}
    </dl>
  );
}

/** Shows the tab that the URL names, or else the first. */
export function Tabs({ tabs }: { tabs: Record<string, VNode> }): VNode {
  const names = Object.keys(tabs);
  const current = names.find((name) => name.toLowerCase() === param("tab")) ?? names[0] ?? "";
  return (
    <>
      <nav class="tabs" aria-label="Tabs">
        {names.map((name) => (
          <a
            key={name}
            href={href(route.value.path, { tab: name.toLowerCase() })}
            aria-current={name === current ? "page" : undefined}
          >
            {name}
          </a>
        ))}
      </nav>
      {tabs[current]}
    </>
  );
}

export function Badge({ tone = "plain", children }: { tone?: Tone; children: ComponentChildren }): VNode {
  return <span class={`badge ${tone}`}>{children}</span>;
}

export function Dialog({
  title,
  isDrawer,
  onClose,
  children,
}: Framed & { isDrawer?: boolean; onClose: () => void }): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const opener = document.activeElement;
    dialog.current?.showModal();
    dialog.current?.querySelector<HTMLElement>("input, textarea, select")?.focus();
    return () => queueMicrotask(() => opener instanceof HTMLElement && opener.focus());
  }, []);
  useEffect(() => {
    addEventListener("hashchange", onClose);
    return () => removeEventListener("hashchange", onClose);
  }, [onClose]);
  return (
    <dialog ref={dialog} class={isDrawer ? "drawer" : undefined} aria-label={title} onClose={onClose}>
      <div class="bar">
        <h2>{title}</h2>
        <button type="button" class="quiet" aria-label="Close" onClick={onClose}>
          <Icon name="Close" />
        </button>
      </div>
      {children}
    </dialog>
  );
}
