/**
 * Runs work in the partitions of a cluster, and records what it has covered. Every loop over partitions uses this, so
 * that a failure means the same in all of them (I15, I16).
 */
import { Semaphore } from '../../base/async/semaphore.js';
import { allSettled, asOperatingError, OperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { SUBCODES } from '../../base/subcodes.js';

/** Each partition that is asked takes a connection to its leader. */
const PARTITIONS_AT_ONCE = 16;

/**
 * The outcome of work in several partitions, by partition: `covered` has the answers, and `missing` the failures. The
 * maps are in the order in which the partitions were given.
 */
export interface PartitionCoverage<T> {
  readonly covered: Map<number, T>;
  /** The partitions that do not have what the request names, which is no failure. */
  readonly absent: Map<number, OperatingError>;
  readonly missing: Map<number, OperatingError>;
}

export interface FanOutOptions {
  /**
   * Returns the partitions to ask. It is called again until it names no new partition, because the cluster may grow
   * meanwhile.
   */
  readonly partitions: () => readonly number[];
  readonly order: 'together' | 'in-turn';
  /** In turn: whether the failure of this partition leaves the later ones out. */
  readonly stopsAt?: (partition: number) => boolean;
}

/** Returns the numbers from 0 to `count` - 1. */
export const numbersBelow = (count: number): number[] => Array.from({ length: count }, (_, number) => number);

export const emptyPartitionCoverage = <T>(): PartitionCoverage<T> => ({
  covered: new Map(),
  absent: new Map(),
  missing: new Map(),
});

/** Returns true if an error only says that the partition does not have what the request names. */
export const isNotHere = ({ subcode }: { readonly subcode?: string | undefined }): boolean =>
  subcode === SUBCODES.notHere;

/** A rejection handler for a request whose ENOENT can only mean that the partition lacks what it names. */
export function meaningNotHere(thrown: unknown): never {
  const { code, message, path, hint } = asOperatingError(thrown);
  throw code === 'ENOENT' ? new OperatingError(code, message, { path, hint, subcode: SUBCODES.notHere }) : thrown;
}

/** A rejection handler for a request that every partition must carry out. */
export function meaningFailure(thrown: unknown): never {
  const error = asOperatingError(thrown);
  throw isNotHere(error)
    ? new OperatingError(error.code, error.message, { path: error.path, hint: error.hint })
    : error;
}

/** Records the outcome of a partition, in place of an earlier one. */
export async function recordOutcome<T>(
  coverage: PartitionCoverage<T>,
  partition: number,
  outcome: Promise<T>,
): Promise<void> {
  const { covered, absent, missing } = coverage;
  for (const map of [covered, absent, missing]) map.delete(partition);
  try {
    covered.set(partition, await outcome);
  } catch (thrown) {
    const error = asOperatingError(thrown);
    const map = isNotHere(error) ? absent : missing;
    map.set(partition, error);
  }
}

/** Runs `work` once for each partition, and returns the answers and the failures. */
export async function fanOut<T>(
  { partitions, order, stopsAt }: FanOutOptions,
  work: (partition: number) => Promise<T>,
): Promise<PartitionCoverage<T>> {
  const coverage = emptyPartitionCoverage<T>();
  const slots = new Semaphore(PARTITIONS_AT_ONCE);
  const begun = new Map<number, Promise<T>>();
  const begin = (partition: number): Promise<T> => {
    const outcome = begun.getOrInsertComputed(partition, () => slots.run(async () => work(partition)));
    return outcome;
  };
  for (;;) {
    const unasked = partitions().filter((partition) => !begun.has(partition));
    if (unasked.length === 0) return coverage;
    if (order === 'together') await allSettled(unasked.map(begin));
    for (const partition of unasked) {
      await recordOutcome(coverage, partition, begin(partition));
      if (coverage.missing.has(partition) && stopsAt?.(partition) === true) return coverage;
    }
  }
}

/** Returns the error that stands for all partitions, if a list of them would only repeat it. */
export function commonError({ covered, absent, missing }: PartitionCoverage<unknown>): OperatingError | undefined {
  const failures = [...missing.values()];
  const [firstAbsence] = absent.values();
  const first = failures[0] ?? firstAbsence;
  if (covered.size > 0 || (failures.length === 1 && absent.size > 0)) return undefined;
  return failures.every(({ message }) => message === first?.message) ? first : undefined;
}

/**
 * Returns the answers for a caller that cannot report a part of them.
 * @param advice follows the hint if some partitions have succeeded
 * @throws OperatingError unless at least one partition has answered, and none is missing
 */
export function completeAnswers<T>(coverage: PartitionCoverage<T>, advice = ''): T[] {
  const { covered, missing } = coverage;
  const common = commonError(coverage);
  if (common !== undefined) throw common;
  const [first] = missing;
  if (first === undefined) return [...covered.values()];
  const [partition, { code, message, hint = '', subcode }] = first;
  const more = missing.size > 1 ? ` and ${plural(missing.size - 1, 'more partition')}` : '';
  const progress = advice === '' ? '' : `It has succeeded in ${plural(covered.size, 'partition')}. ${advice}`;
  throw new OperatingError(code, `the request has failed in partition ${partition}${more}: ${message}`, {
    hint: `${hint} ${progress}`.trim() || undefined,
    subcode,
  });
}
