/**
 * Programmer errors: how they are recognised, and how they end the process.
 *
 * A failed assertion is reported here when it is made, so no `catch` can hide it. Other programmer errors are reported
 * by the first handler that sees them (`crashOnBug` in errors.ts). The first report is final: the index refuses every
 * later commit, and the process ends before the event loop runs again. The short delay lets the error reach the request
 * that caused it. That request must be answered, or the kernel would send it to the next daemon too.
 */

/**
 * Names rather than classes are compared, because an error from a worker thread loses its class. A SyntaxError comes
 * from parsing input.
 */
const BUG_NAMES = new Set(['AssertionError', 'TypeError', 'RangeError', 'ReferenceError', 'EvalError', 'URIError']);

/** Node reports exhausted memory and oversized input files as RangeErrors. */
const RESOURCE_CODES = new Set<unknown>(['ERR_MEMORY_ALLOCATION_FAILED', 'ERR_FS_FILE_TOO_LARGE']);

/** V8 gives a failed allocation no code, so only the message tells it from other RangeErrors. */
function isFailedAllocation(error: Error): boolean {
  return error.message === 'Array buffer allocation failed';
}

/** Returns true if `thrown` shows a fault in this program rather than in its input or environment. */
export function isBug(thrown: unknown): thrown is Error {
  if (!(thrown instanceof Error)) return false;
  const { code } = thrown as { code?: unknown };
  if (code === 'ERR_NATIVE') return true;
  return BUG_NAMES.has(thrown.name) && !RESOURCE_CODES.has(code) && !isFailedAllocation(thrown);
}

let endProcess: ((bug: Error) => void) | undefined;
let first: Error | undefined;

/** Sets how this process ends after a programmer error. Until it is set, such errors only propagate as exceptions. */
export function onBug(end: ((bug: Error) => void) | undefined): void {
  endProcess = end;
  first = undefined;
}

/**
 * Works like `onBug`, and also ends the process after an exception that nothing has caught. `end` gets the stack trace.
 */
export function onAnyBug(end: (trace: string | undefined) => never): void {
  const crash = (thrown: unknown): never => end(thrown instanceof Error ? thrown.stack : String(thrown));
  onBug(crash);
  for (const event of ['uncaughtException', 'unhandledRejection'] as const) process.on(event, crash);
}

/**
 * Ends the process if `thrown` is a programmer error, as soon as the pending promise callbacks have run. It never
 * throws.
 */
export function reportIfBug(thrown: unknown): void {
  const end = endProcess;
  if (end === undefined || first !== undefined || !isBug(thrown)) return;
  first = thrown;
  // A tick that is queued from a microtask runs when no microtask is left.
  queueMicrotask(() => {
    process.nextTick(end, thrown);
  });
}

/** Returns the programmer error because of which the process is about to end, if there is one. */
export function reportedBug(): Error | undefined {
  return first;
}
