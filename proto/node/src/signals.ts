/** Lets many operations wait for one AbortSignal. With a listener for each, Node would warn of a leak from the eleventh on. */

const callbacksOf = new WeakMap<AbortSignal, Set<() => void>>();

/** Calls back when the signal aborts, or at once if it has. Returns a function that unregisters the callback. */
export function onAbort(signal: AbortSignal | undefined, callback: () => void): () => void {
  if (signal?.aborted) callback();
  if (signal === undefined || signal.aborted) return () => {};

  const callbacks = callbacksOf.get(signal) ?? listen(signal);
  callbacks.add(callback);
  return () => callbacks.delete(callback);
}

function listen(signal: AbortSignal): Set<() => void> {
  const callbacks = new Set<() => void>();
  callbacksOf.set(signal, callbacks);
  signal.addEventListener("abort", () => {
    for (const callback of callbacks) callback();
  });
  return callbacks;
}

/** The signal only ends the pause. */
export async function pause(lengthMs: number, signal?: AbortSignal): Promise<void> {
  let timer: NodeJS.Timeout | undefined;
  let unregister = (): void => {};
  await new Promise<void>((resolve) => {
    timer = setTimeout(resolve, lengthMs);
    unregister = onAbort(signal, resolve);
  });
  clearTimeout(timer);
  unregister();
}
