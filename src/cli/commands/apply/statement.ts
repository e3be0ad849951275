/**
 * A file is applied as a list of statements. Each says one thing about the pool, and has the request that makes it so.
 */
import { isDeepStrictEqual } from 'node:util';
import { FACT_HALF_CHARACTERS } from '../../../admin/limits.js';
import type { QuotaUsage } from '../../../admin/monitoring/api/quota-report.js';
import type { ControlRequest } from '../../../admin/operations.js';
import { sha256Of } from '../../../base/crypto/sha256.js';
import { crashOnBug } from '../../../base/errors.js';
import { formatBytes } from '../../../base/values/size.js';
import type { WantedQuota } from './config-file.js';

/** The aspect of the statement that creates its subject. */
export const EXISTENCE = 'exists';

export interface Claim {
  /** Such as `user "ann"`. The pools' records hold digests of these three fields, so their forms must not change. */
  readonly subject: string;
  readonly aspect: string;
  readonly value: unknown;
  /** It gives somebody a credential, so it is never repeated once it was undone. */
  readonly isCredential?: true;
}

export interface Statement extends Claim {
  readonly line: number;
  /** What the requests do, such as "attach the policy". It contains no secret. */
  readonly action: string;
  /** In a cluster only the first partition is seen, and the record tells whether the others have followed. */
  readonly holds: boolean | 'if-recorded';
  readonly requests: readonly ControlRequest[];
  /** The other subjects that must exist. */
  readonly needs?: readonly string[];
  /** Why the pool would refuse the requests. */
  readonly mistake?: string | false;
  /** The subject exists, although the statement that creates it does not hold. */
  readonly exists?: boolean;
  /** What the requests overwrite as a whole. A start leaves that alone unless a file has put it there. */
  readonly overwrites?: Claim | undefined;
  /**
   * It removes an item from a list. The claims are that a file has named this list, that it had this item, and that it
   * had the present items.
   */
  readonly removes?: { readonly list: Claim; readonly item: Claim; readonly items: Claim };
}

/** Records that the file lacks a field, so that a start takes its return for a change of the file. */
export function omitting(aspect: string, line: number): Omit<Statement, 'subject'> {
  return { aspect, line, value: 'omitted', action: '', holds: true, requests: [] };
}

export const subjectOf = (kind: 'policy' | 'group' | 'user' | 'key' | 'bucket', name: string): string =>
  `${kind} "${name}"`;

const digestOf = (...parts: unknown[]): string =>
  sha256Of(JSON.stringify(parts)).toString('base64url').slice(0, FACT_HALF_CHARACTERS);

/** Returns the form in which a pool records a claim. Each secret is a topic of its own, so no later one replaces it. */
export function factOf({ subject, aspect, value, isCredential }: Claim): string {
  const topic = isCredential ? digestOf(subject, aspect, value) : digestOf(subject, aspect);
  return topic + digestOf(subject, value);
}

/** Returns what a JSON text says, whatever its layout and the order of its fields. A damaged text stands for itself. */
export function meaningOf(json: string | null | undefined): unknown {
  const sorted = (_: string, value: unknown): unknown => {
    if (typeof value !== 'object' || value === null || Array.isArray(value)) return value;
    return Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)));
  };
  try {
    return JSON.parse(json ?? 'null', sorted);
  } catch (error) {
    crashOnBug(error);
    return json;
  }
}

/** Returns the `value` and `holds` of a statement about a document. */
export function comparing(
  wanted: string | null,
  stored: string | null | undefined,
): { value: unknown; holds: boolean } {
  const value = meaningOf(wanted);
  return { value, holds: isDeepStrictEqual(value, meaningOf(stored)) };
}

export function* quotaStatements(
  kind: 'user' | 'bucket',
  name: string,
  wanted: WantedQuota | undefined,
  quotas: readonly QuotaUsage[],
): Generator<Statement> {
  const stored = quotas.find((quota) => quota.kind === kind && quota.name === name);
  const holder =
    kind === 'user'
      ? ({ verb: 'quota-owner-set', user: name } as const)
      : ({ verb: 'quota-set', bucket: name } as const);
  for (const unit of ['bytes', 'inodes'] as const) {
    const limit = wanted?.[unit];
    if (limit === undefined) continue;
    const format = unit === 'bytes' ? formatBytes : String;
    yield {
      ...limit,
      subject: subjectOf(kind, name),
      aspect: `quota ${unit}`,
      action: limit.value === null ? `remove the limit on ${unit}` : `limit the ${unit} to ${format(limit.value)}`,
      holds: (stored?.[`${unit}_limit`] ?? null) === limit.value && stored?.state !== 'partial',
      requests: [{ ...holder, [unit]: limit.value }],
    };
  }
}
