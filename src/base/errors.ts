/**
 * Operating errors are the failures that a disk, the kernel or a user can cause. They carry an errno, the disk and path
 * concerned, and a hint for the operator. Programmer errors end the process instead (bugs.ts), so code that handles an
 * error first passes it to one of the functions at the end of this file. A lint rule checks that.
 */
import { constants } from 'node:os';
import { isBug, reportIfBug } from './bugs.js';
import { abridged } from './printable.js';

/** A text of an error may quote a whole request, and must still fit into an answer and a line of the log. */
const TEXT_CHARS_MAX = 16_384;

/** Symbolic errno names as in errno(3). */
export type ErrnoName = keyof typeof constants.errno | 'ENOTSUP' | 'EDQUOT' | 'ENODATA' | 'ESTALE' | 'ENOKEY';

/** The optional fields of an operating error. */
export interface ErrorDetail {
  /** The disk's directory as given to `init`, or its id where no directory is known. */
  disk?: string | undefined;
  /** File or directory concerned. */
  path?: string | undefined;
  /** One sentence that tells the operator what to do. */
  hint?: string | undefined;
  /** Identifies a refusal that a program must tell from others with the same errno (subcodes.ts). */
  subcode?: string | undefined;
  /** The field of the request that is at fault, such as `counts.daily`. */
  field?: string | undefined;
  /** The message without the name of the disk or the field, for a report that shows the name beside it. */
  brief?: string | undefined;
  cause?: unknown;
}

/** An expected failure, which the program handles or shows to the user. */
export class OperatingError extends Error {
  readonly code: ErrnoName;
  readonly disk: string | undefined;
  readonly path: string | undefined;
  readonly hint: string | undefined;
  readonly subcode: string | undefined;
  readonly field: string | undefined;
  readonly brief: string | undefined;

  constructor(code: ErrnoName, message: string, detail: ErrorDetail = {}) {
    // Half of all lookups end in "not found". The stack trace is most of that error's cost, and of no use.
    const limit = Error.stackTraceLimit;
    if (code === 'ENOENT' || code === 'ENODATA') Error.stackTraceLimit = 0;
    super(abridged(message, TEXT_CHARS_MAX), detail.cause === undefined ? undefined : { cause: detail.cause });
    Error.stackTraceLimit = limit;
    this.name = 'OperatingError';
    this.code = code;
    this.disk = detail.disk && abridged(detail.disk, TEXT_CHARS_MAX);
    this.path = detail.path && abridged(detail.path, TEXT_CHARS_MAX);
    this.hint = detail.hint && abridged(detail.hint, TEXT_CHARS_MAX);
    this.subcode = detail.subcode;
    this.field = detail.field;
    this.brief = detail.brief;
  }

  /** The positive errno(3) number. */
  get errno(): number {
    return errnoNumber(this.code);
  }
}

/** Returns true if `thrown` is an operating error with this code. */
export function isErrno(thrown: unknown, code: ErrnoName): boolean {
  return thrown instanceof OperatingError && thrown.code === code;
}

/** Node lacks ENOKEY. This is its number on all architectures for which Node is built. */
const numbers: Readonly<Record<string, number>> = { ...constants.errno, ENOKEY: 126 };
const names = new Map<number, ErrnoName>();
for (const [name, number] of Object.entries(numbers)) {
  if (!names.has(number)) names.set(number, name as ErrnoName);
}

/** Returns the positive number of an errno name on this system. An unknown name counts as EIO. */
export function errnoNumber(name: ErrnoName): number {
  return numbers[name] ?? numbers.EIO ?? 5;
}

/** Returns the errno name of a positive number. An unknown number counts as EIO. */
export function errnoName(number: number): ErrnoName {
  return names.get(number) ?? 'EIO';
}

/**
 * Ends the process if `thrown` is a programmer error, and throws it again so that the caller does not continue
 * meanwhile.
 */
export function crashOnBug(thrown: unknown): void {
  if (!isBug(thrown)) return;
  reportIfBug(thrown);
  throw thrown;
}

/** Returns a rejection handler that replaces an operating error with `fallback`. */
export function orElse<T>(fallback: T): (thrown: unknown) => T {
  return (thrown) => {
    crashOnBug(thrown);
    return fallback;
  };
}

/** Works like `Promise.allSettled`, but a programmer error in any of the promises ends the process at once. */
export function allSettled<T>(promises: Iterable<Promise<T>>): Promise<PromiseSettledResult<T>[]> {
  const all = [...promises];
  for (const promise of all) promise.catch(reportIfBug);
  return Promise.allSettled(all);
}

/**
 * Wraps what a system call, a library or a decoder threw as an operating error. Errors without an errno in `code`
 * become EIO.
 * @throws `thrown` itself if it is a programmer error, which ends the process
 */
export function asOperatingError(thrown: unknown, detail: ErrorDetail = {}): OperatingError {
  if (thrown instanceof OperatingError) return thrown;
  if (thrown instanceof SuppressedError) {
    // The work has failed, and so has the release of what it was using.
    crashOnBug(thrown.error);
    return asOperatingError(thrown.suppressed, detail);
  }
  crashOnBug(thrown);
  const code = (thrown as { code?: unknown } | null)?.code;
  const message = thrown instanceof Error ? thrown.message : String(thrown);
  const name = typeof code === 'string' && code in numbers ? (code as ErrnoName) : 'EIO';
  return new OperatingError(name, message, { ...detail, cause: thrown });
}

/** Rejects a caller's request by throwing an `OperatingError`. */
export function refuse(code: ErrnoName, message: string, hint?: string): never {
  throw new OperatingError(code, message, { hint });
}
