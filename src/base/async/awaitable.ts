/**
 * A value or a promise of one. A promise costs about as much as most of our operations, and as much again to collect,
 * so hot paths return a value directly when they need not wait. `await` accepts both. A function that returns an
 * `Awaitable` may throw instead of rejecting.
 */
export type Awaitable<T> = T | Promise<T>;

/** Calls `use` with the value, synchronously unless it is a promise. */
export function when<T, U>(value: Awaitable<T>, use: (value: T) => Awaitable<U>): Awaitable<U> {
  return value instanceof Promise ? value.then(use) : use(value);
}

/** Runs `step` until it returns false. */
export function repeat(step: () => Awaitable<boolean>): Awaitable<void> {
  for (;;) {
    const more = step();
    if (more instanceof Promise) return more.then((again) => (again ? repeat(step) : undefined));
    if (!more) return;
  }
}

/** Runs `act` for each item in sequence. */
export function each<T>(items: Iterable<T>, act: (item: T) => Awaitable<void>): Awaitable<void> {
  const iterator = items[Symbol.iterator]();
  return repeat(() => {
    const next = iterator.next();
    return next.done !== true && when(act(next.value), () => true);
  });
}

/** Works like try/finally: it runs `end` after `action`, whether that succeeds or fails. */
export function withFinally<T>(action: () => Promise<T>, end: () => void): Promise<T>;
export function withFinally<T>(action: () => Awaitable<T>, end: () => void): Awaitable<T>;
export function withFinally<T>(action: () => Awaitable<T>, end: () => void): Awaitable<T> {
  let result: Awaitable<T>;
  try {
    result = action();
  } catch (error) {
    end();
    throw error;
  }
  if (result instanceof Promise) {
    return result.then(
      (value) => {
        end();
        return value;
      },
      (error: unknown) => {
        end();
        throw error;
      },
    );
  }
  end();
  return result;
}

/** Runs `undo` if `action` fails, and passes the error on. */
export function withRollback<T>(action: () => Awaitable<T>, undo: () => void): Awaitable<T> {
  let result: Awaitable<T>;
  try {
    result = action();
  } catch (error) {
    undo();
    throw error;
  }
  if (!(result instanceof Promise)) return result;
  return result.catch((error: unknown) => {
    undo();
    throw error;
  });
}
