// Loads what a view shows, again and again while the tab is visible. Without TLS a browser has six connections to a
// broker, so nothing but records is streamed.

import { type CallOptions, Code } from "@connectrpc/connect";
import { signal } from "@preact/signals";
import { useEffect, useRef, useState } from "preact/hooks";
import { type Failure, failureOf } from "./api";

const INTERVAL_MS = 3_000;
/** The pause is this many times as long as a slow call, so that an open tab takes little of a broker. */
const PAUSE_FACTOR = 10;
const PAUSE_MS_MAX = 10_000;

export const isVisible = signal(!document.hidden);
document.addEventListener("visibilitychange", () => {
  isVisible.value = !document.hidden;
});

const generation = signal(0);

/** Lets every view load anew, after a change. */
export function refresh(): void {
  generation.value += 1;
}

/** With both, the data is from before the failure. */
export interface Polled<Data> {
  data?: Data;
  failure?: Failure;
  /** The data is that of the inputs before. */
  isStale?: boolean;
}

/** `inputs` has all that `load` depends on. */
export function usePoll<Data>(
  load: (options: CallOptions) => Promise<Data>,
  inputs: unknown[],
  intervalMs = INTERVAL_MS,
): Polled<Data> {
  const key = JSON.stringify(inputs);
  const [state, setState] = useState<Polled<Data> & { key?: string }>({});
  const latest = useRef(load);
  latest.current = load;
  useEffect(() => {
    if (!isVisible.value) return;
    const abort = new AbortController();
    let timer = 0;
    const poll = async (): Promise<void> => {
      const begun = performance.now();
      try {
        const data = await latest.current({ signal: abort.signal });
        if (abort.signal.aborted) return;
        setState({ key, data });
      } catch (error) {
        if (abort.signal.aborted) return;
        const failure = failureOf(error);
        const isRefused = failure.code === Code.PermissionDenied || failure.code === Code.Unauthenticated;
        const isGone = isRefused || failure.code === Code.NotFound;
        setState((before) => ({ key, failure, data: before.key === key && !isGone ? before.data : undefined }));
        if (isRefused) return; // each refusal is audited
      }
      timer = window.setTimeout(
        poll,
        Math.max(intervalMs, Math.min(PAUSE_FACTOR * (performance.now() - begun), PAUSE_MS_MAX)),
      );
    };
    void poll();
    return () => {
      abort.abort();
      clearTimeout(timer);
    };
  }, [key, intervalMs, generation.value, isVisible.value]);
  return state.key === key ? state : { data: state.data, isStale: true };
}
