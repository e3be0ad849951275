/** Lets `using` close what has a method `close`, but no method to dispose of it. */

interface Closable<Result> {
  close(): Result;
}

/** Returns the resource itself, or undefined for none. Declare it with `await using` if `close` is asynchronous. */
export function autoClose<T extends Closable<Promise<unknown>> | undefined>(
  resource: T,
): T extends object ? T & AsyncDisposable : undefined;
export function autoClose<T extends Closable<void> | undefined>(
  resource: T,
): T extends object ? T & Disposable : undefined;
export function autoClose(resource: Closable<unknown> | undefined): unknown {
  if (resource === undefined) return undefined;
  const close = (): unknown => resource.close();
  return Object.assign(resource, { [Symbol.dispose]: close, [Symbol.asyncDispose]: close });
}
