// The one dialog through which every change goes. It shows the dry run where the call has one and the same command for
// mqctl, and asks for the name if the change cannot be undone.

import { signal } from "@preact/signals";
import type { ComponentChildren, JSX, VNode } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { failureOf } from "../api";
import { visible } from "../format";
import { refresh } from "../poll";
import { onSubmit } from "./controls";
import { type Field, Input, readFields, textOf, type Values } from "./field";
import { Dialog } from "./layout";
import { Command, Notice } from "./states";
import { IsInDialog } from "./table";

export type { Field };

const TYPING_PAUSE_MS = 200;
const TOAST_MS = 10_000;

export interface Change<Name extends string = string, Result = unknown> {
  title: string;
  /** The word on the button. */
  action: string;
  text?: string;
  fields?: Record<Name, Field>;
  /** The change cannot be undone, and this must be typed. */
  confirmName?: string;
  /** What cannot be undone, if that is not the change itself. */
  lasting?: string;
  /** The call has no `validateOnly`, so `run` is called only once. */
  lacksDryRun?: boolean;
  command(values: Record<Name, string>): string;
  run(values: Record<Name, string>, validateOnly: boolean): Promise<Result>;
  preview?(result: Result): ComponentChildren;
  /** Says what has happened. */
  done(result: Result): string;
  after?(result: Result): void;
  undo?(): void;
}

const open = signal<Change | undefined>(undefined);
const toast = signal<{ text: string; undo?: () => void } | undefined>(undefined);

/** Opens the dialog for a change. */
export function propose<Name extends string, Result>(change: Change<Name, Result>): void {
  toast.value = undefined;
  open.value = change;
}

export function tell(text: string): void {
  toast.value = { text };
}

function close(): void {
  open.value = undefined;
}

export function Changes(): VNode {
  const shown = toast.value;
  useEffect(() => close, []);
  useLayoutEffect(() => {
    const timer = setTimeout(() => {
      toast.value = undefined;
    }, TOAST_MS);
    return () => clearTimeout(timer);
  }, [shown]);
  return (
    <>
      <IsInDialog.Provider value={true}>
        {open.value && <ChangeDialog key={open.value} change={open.value} />}
      </IsInDialog.Provider>
      <output>
        {shown && (
          <div class="toast">
            {shown.text}
            {shown.undo && (
              <button type="button" onClick={shown.undo}>
                Undo
              </button>
            )}
          </div>
        )}
      </output>
    </>
  );
}

/** What is known about a change with these typed texts. */
interface Checked {
  typed: Values;
  /** What the dry run was made with, and so what is applied. Absent if there is a problem. */
  values?: Values;
  command?: string;
  preview?: ComponentChildren;
  problem?: string;
}

async function check(change: Change, typed: Values): Promise<Checked> {
  try {
    const values = await readFields(change.fields ?? {}, typed);
    const command = change.command(values);
    if (change.lacksDryRun) return { typed, values, command };
    const result = await change.run(values, true);
    return {
      typed,
      values,
      command,
      preview: change.preview?.(result) ?? <Notice tone="good">The dry run succeeded.</Notice>,
    };
  } catch (error) {
    return { typed, problem: failureOf(error).message };
  }
}

/** True for Enter, except on a button or a link. In a multi-line field, it needs Ctrl or Cmd. */
function isSubmitKey({ key, target, isComposing, ctrlKey, metaKey }: KeyboardEvent): boolean {
  if (key !== "Enter" || isComposing || !(target instanceof Element)) return false;
  return target.matches("textarea") ? ctrlKey || metaKey : !target.matches("button, a, summary");
}

/**
 * Makes Enter submit the form from any field. The submit button is disabled for a moment after each keystroke, so the
 * key is remembered until the check ends. It is forgotten if the user types on, or if the check shows a warning or a
 * table, which the user must have seen first.
 */
function useEnter(isChecking: boolean): Pick<JSX.IntrinsicElements["form"], "ref" | "onKeyDown" | "onInput"> {
  const form = useRef<HTMLFormElement>(null);
  const isRemembered = useRef(false);
  useLayoutEffect(() => {
    if (isChecking || !isRemembered.current) return;
    isRemembered.current = false;
    if (!form.current?.querySelector(".notice.warn, table")) form.current?.requestSubmit();
  });
  // Without a field, the browser would focus the Close button, and Enter would cancel.
  useLayoutEffect(() => {
    if (!form.current?.querySelector("input, textarea, select")) form.current?.focus();
  }, []);
  return {
    ref: form,
    onInput: () => {
      isRemembered.current = false;
    },
    onKeyDown: (event) => {
      if (!isSubmitKey(event)) return;
      event.preventDefault();
      // The key that has opened the dialog may still be held down.
      if (event.repeat) return;
      if (isChecking) isRemembered.current = true;
      else form.current?.requestSubmit();
    },
  };
}

function ChangeDialog({ change }: { change: Change }): VNode {
  const fields = Object.entries(change.fields ?? {});
  const [typed, setTyped] = useState<Values>(() =>
    Object.fromEntries(fields.map(([name, field]) => [name, field.value ?? field.options?.[0] ?? ""])),
  );
  const [checked, setChecked] = useState<Checked>();
  const [typedName, setTypedName] = useState("");
  const [{ isBusy, problem }, setAttempt] = useState<{ isBusy?: boolean; problem?: string }>({});
  const isComplete = fields.every(([name, field]) => !field.isRequired || textOf(field, typed[name] ?? ""));
  useEffect(() => {
    if (!isComplete) return setChecked(undefined);
    let isCurrent = true;
    const timer = setTimeout(
      () => check(change, typed).then((checked) => isCurrent && setChecked(checked)),
      checked ? TYPING_PAUSE_MS : 0,
    );
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [change, typed, isComplete]);
  const apply = async (values: Values): Promise<void> => {
    setAttempt({ isBusy: true });
    try {
      const result = await change.run(values, false);
      if (open.value === change) close();
      toast.value = { text: change.done(result), undo: change.undo };
      change.after?.(result);
    } catch (error) {
      const { message, isUnanswered } = failureOf(error);
      const problem = isUnanswered ? `${message} The change may have been applied: check before you retry.` : message;
      if (open.value === change) setAttempt({ problem });
      else tell(`${change.title} failed: ${problem}`);
    }
    refresh();
  };
  const name = change.confirmName === undefined ? undefined : visible(change.confirmName).trim();
  const values = checked?.typed === typed ? checked.values : undefined;
  const isReady = values !== undefined && !isBusy && (name === undefined || typedName.trim() === name);
  const enter = useEnter(isComplete && checked?.typed !== typed);
  return (
    <Dialog title={change.title} onClose={close}>
      <form class="stack" tabIndex={-1} onSubmit={onSubmit(() => isReady && apply(values))} {...enter}>
        {change.text && <p>{change.text}</p>}
        {fields.map(([key, field]) => (
          <Input
            key={key}
            name={key}
            field={field}
            value={typed[key] ?? ""}
            onChange={(value) => setTyped({ ...typed, [key]: value })}
          />
        ))}
        {checked?.preview}
        {(checked?.problem ?? problem) && <Notice tone="bad">{checked?.problem ?? problem}</Notice>}
        {checked?.command && <Command line={checked.command} />}
        {name !== undefined && (
          <Input
            name="confirm"
            field={{ label: `${change.lasting ?? "This"} cannot be undone. Type “${name}” to confirm` }}
            value={typedName}
            onChange={setTypedName}
          />
        )}
        <div class="actions">
          {checked?.problem && (
            <button type="button" onClick={() => setTyped({ ...typed })}>
              Check again
            </button>
          )}
          <button type="button" onClick={close}>
            Cancel
          </button>
          <button type="submit" class={name === undefined ? "primary" : "danger"} disabled={!isReady}>
            {isBusy ? "Working…" : change.action}
          </button>
        </div>
      </form>
    </Dialog>
  );
}

/** A button that proposes a change. `subject` tells those of a table apart for screen readers. */
export function Action({
  label,
  subject,
  isPrimary,
  onClick,
}: {
  label: string;
  subject?: string;
  isPrimary?: boolean;
  onClick: () => void;
}): VNode {
  return (
    <button
      type="button"
      class={isPrimary ? "primary" : undefined}
      aria-label={subject && `${label} ${subject}`}
      onClick={onClick}
    >
      {label}
    </button>
  );
}
