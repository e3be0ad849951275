/**
 * Converts the answers of `RangeCalls` for another partition, which needs the class of an error and has other numbers
 * for storage classes.
 */
import { asOperatingError } from '../../base/errors.js';
import { reviveFailure, serialiseFailure, type SerialisedFailure } from '../../frontend/s3/remote/failures.js';
import type { ClassSet } from '../../engine/namespace/transactions/class-set.js';
import type { RangeCalls } from './protocol.js';

/** A call to another partition: the method's name and its argument. */
export interface RangeQuestion {
  readonly name: keyof RangeCalls;
  readonly argument: unknown;
}

/** The result of a call to another partition, with the names of its storage classes, or the failure. */
export type RangeCallAnswer =
  { readonly value: unknown; readonly classes: ReadonlyMap<number, string> } | { readonly failure: SerialisedFailure };

/** The calls that must not run twice. */
export const UNREPEATABLE: ReadonlySet<keyof RangeCalls> = new Set([
  'add',
  'restore',
  'delete',
  'put',
  'putPart',
  'abort',
  'events',
  'configure',
] as const);

/**
 * The ranks of the calls that wait for other calls. A call waits only for those of a lower rank. Each rank has its own
 * queue, so full queues cannot wait for each other.
 */
export const RANKS: Partial<Record<keyof RangeCalls, number>> = {
  configure: 3,
  handOver: 2,
  follow: 1,
  begin: 1,
  add: 1,
  finish: 1,
  tidy: 1,
  put: 1,
  putPart: 1,
};

/** Awaits the result of a call, and converts it or its failure for another partition. */
export async function encodeRangeAnswer(result: Promise<unknown>, classes: ClassSet): Promise<RangeCallAnswer> {
  try {
    return { value: await result, classes: new Map(classes.all().map(({ number, name }) => [number, name])) };
  } catch (thrown) {
    return { failure: serialiseFailure(asOperatingError(thrown)) };
  }
}

/**
 * Returns the result of a call with this partition's numbers for storage classes, or throws its failure.
 * @throws OperatingError
 */
export function decodeRangeAnswer(answer: RangeCallAnswer, classes: ClassSet): unknown {
  if ('failure' in answer) throw reviveFailure(answer.failure);
  const renumber = (value: unknown): void => {
    if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return;
    if ('storageClass' in value && typeof value.storageClass === 'number') {
      value.storageClass = classes.numberOf(answer.classes.get(value.storageClass) ?? '');
    } else {
      Object.values(value).forEach(renumber);
    }
  };
  if (answer.classes.size > 1) renumber(answer.value);
  return answer.value;
}
