/** Hooks that load data for a component, or share a value between components. */
import { useEffect, useLayoutEffect, useMemo, useState } from 'preact/hooks';
import { isUserSession } from '../api/client.js';
import { after, browserNowMs } from './clock.js';

export interface LoadedData<Data> {
  /** The last answer for the present inputs. It stays during a reload, and after a reload that failed. */
  readonly data: Data | undefined;
  /** Why the last attempt failed. */
  readonly error: unknown;
  readonly reload: () => void;
}

/** The interval for an answer that cannot change, or whose request has an effect or a line in the audit log. */
export const ONCE = Infinity;
/** How soon a page shows what somebody else has changed. */
const FOLLOW_MS = 4000;
/** The audit log has a line for each request of an S3 user. */
const USER_FOLLOW_MS = 30_000;
/** A costly answer, such as the space of a large tree, keeps the daemon busy for at most this share of the time. */
const BUSY_SHARE = 0.05;

const changes = new EventTarget();

/** Makes everything on the page load again, because the user has changed the pool. */
export function announceChange(): void {
  changes.dispatchEvent(new Event('change'));
}

/** Calls `run` again after each pause, and after an event of `sources`. A call never overtakes another. */
async function repeat(
  run: () => Promise<void>,
  everyMs: number | undefined,
  sources: readonly EventTarget[],
  signal: AbortSignal,
): Promise<void> {
  let outdated = Promise.withResolvers<void>();
  const outdate = () => outdated.resolve();
  const outdateIfVisible = () => {
    if (document.hidden) document.addEventListener('visibilitychange', outdate, { once: true, signal });
    else outdate();
  };
  for (const source of sources) source.addEventListener('change', outdate, { signal });
  signal.addEventListener('abort', outdate);
  while (!signal.aborted) {
    const startMs = browserNowMs();
    await run();
    const followMs = isUserSession() ? USER_FOLLOW_MS : FOLLOW_MS;
    const pauseMs = everyMs ?? Math.max(followMs, (browserNowMs() - startMs) / BUSY_SHARE);
    const cancel = pauseMs === ONCE ? undefined : after(pauseMs, outdateIfVisible);
    await outdated.promise;
    cancel?.();
    outdated = Promise.withResolvers();
  }
}

/**
 * Calls `load` at first and whenever one of `inputs` changes. The data then follows the pool: it is loaded again after
 * each action of the user and every few seconds, except while the tab is hidden.
 * @param everyMs another pause between two loads, or ONCE
 */
export function useLoad<Data>(
  load: (signal: AbortSignal) => Promise<Data>,
  inputs: readonly unknown[],
  everyMs?: number,
): LoadedData<Data> {
  const subject = useMemo(() => ({}), inputs);
  const [result, setResult] = useState<{ subject?: object; data?: Data | undefined; error?: unknown }>({});
  const [own] = useState(() => {
    const reloads = new EventTarget();
    return { reloads, reload: () => void reloads.dispatchEvent(new Event('change')) };
  });
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    let shown: string | undefined;
    const run = async () => {
      try {
        const data = await load(signal);
        // An equal answer must not render thousands of rows again.
        const json = everyMs === ONCE ? undefined : JSON.stringify(data);
        if (!signal.aborted && (json === undefined || json !== shown)) setResult({ subject, data });
        shown = json;
      } catch (error) {
        shown = undefined;
        if (signal.aborted) return;
        setResult((last) => ({ subject, data: last.subject === subject ? last.data : undefined, error }));
      }
    };
    void repeat(run, everyMs, everyMs === ONCE ? [own.reloads] : [own.reloads, changes], signal);
    return () => controller.abort();
  }, [subject, everyMs]);
  const { reload } = own;
  return result.subject === subject
    ? { data: result.data, error: result.error, reload }
    : { data: undefined, error: undefined, reload };
}

/** A value that code outside components can change. A component reads it with `useStore`. */
export class ObservableValue<Value> {
  readonly listeners = new Set<(value: Value) => void>();

  constructor(public value: Value) {}

  set(value: Value): void {
    this.value = value;
    for (const listener of this.listeners) listener(value);
  }
}

export function useStore<Value>(store: ObservableValue<Value>): Value {
  const [value, setValue] = useState(store.value);
  useLayoutEffect(() => {
    store.listeners.add(setValue);
    setValue(store.value);
    return () => {
      store.listeners.delete(setValue);
    };
  }, [store]);
  return value;
}
