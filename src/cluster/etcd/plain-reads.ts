/**
 * Answers a transaction that only reads with plain range requests. Older releases of etcd refuse every transaction
 * while their database exceeds its quota, but never a range request.
 */
import type { RevisionCondition, KeyValueOperation, KeyValueOutcome, StoredValue } from '../api/key-value.js';

/** An operation of a transaction that only reads. */
export type Read = Extract<KeyValueOperation, { readonly get: string }>;

/** Reads at a revision. With revision 0 the read is linearizable, and tells the present revision. */
export type RevisionReader = (
  read: Read,
  revision: number,
) => Promise<{ readonly revision: number; readonly values: readonly StoredValue[] }>;

function holds(
  condition: RevisionCondition,
  { createRevision = 0, modRevision = 0 }: Partial<StoredValue> = {},
): boolean {
  return 'createRevision' in condition
    ? condition.createRevision === createRevision
    : condition.modRevision === modRevision;
}

/**
 * Evaluates the conditions and the reads of a transaction at one revision. The first read decides the revision of the
 * others.
 * @throws OperatingError ESTALE if that revision was compacted meanwhile
 */
export async function readPlainly(
  range: RevisionReader,
  conditions: readonly RevisionCondition[],
  reads: readonly Read[],
): Promise<KeyValueOutcome> {
  const allReads = [...conditions.map(({ key }): Read => ({ get: key })), ...reads];
  const [first = { get: '' }, ...rest] = allReads;
  const { revision, values } = await range(first, 0);
  const all = [values, ...(await Promise.all(rest.map(async (read) => (await range(read, revision)).values)))];
  const succeeded = conditions.every((condition, at) => holds(condition, all[at]?.[0]));
  return { succeeded, revision, values: reads.map((_, at) => (succeeded ? (all[conditions.length + at] ?? []) : [])) };
}
