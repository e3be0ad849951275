/** Hooks that load data for a component, or share a value between components. */
import { useCallback, useEffect, useLayoutEffect, useMemo, useState } from 'preact/hooks';
import { after } from './clock.js';

export interface LoadedData<Data> {
  /** The last answer for the present inputs. It stays during a reload, and after a reload that failed. */
  readonly data: Data | undefined;
  /** Why the last attempt failed. */
  readonly error: unknown;
  readonly reload: () => void;
}

/**
 * Calls `load` at first and whenever one of `inputs` changes. With `everyMs` it calls again that long after each
 * answer, except while the tab is hidden.
 */
export function useLoad<Data>(
  load: (signal: AbortSignal) => Promise<Data>,
  inputs: readonly unknown[],
  everyMs?: number,
): LoadedData<Data> {
  const subject = useMemo(() => ({}), inputs);
  const [result, setResult] = useState<{ subject?: object; data?: Data | undefined; error?: unknown }>({});
  const [round, setRound] = useState(0);
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    let cancelTimer: (() => void) | undefined;
    const poll = () => {
      if (document.hidden) document.addEventListener('visibilitychange', poll, { once: true, signal });
      else void run();
    };
    const run = async () => {
      try {
        const data = await load(signal);
        if (!signal.aborted) setResult({ subject, data });
      } catch (error) {
        if (!signal.aborted) {
          setResult((last) => ({ subject, data: last.subject === subject ? last.data : undefined, error }));
        }
      }
      if (everyMs !== undefined && !signal.aborted) cancelTimer = after(everyMs, poll);
    };
    void run();
    return () => {
      controller.abort();
      cancelTimer?.();
    };
  }, [subject, round, everyMs]);
  const reload = useCallback(() => {
    setRound((last) => last + 1);
  }, []);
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
