/**
 * The findings of a check. Each rule has a code, a severity and the stage in which it is repaired. README.md explains
 * the codes.
 */
import type { BlobId } from '../../../base/data/ids.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';

/**
 * How serious a finding is. With an `error`, something is unreachable, unreadable or at risk. With a `warning`, only
 * bookkeeping is wrong.
 */
export type FindingSeverity = 'error' | 'warning';

/**
 * Repairs are made in stages, and the pool is checked again after each: (0) numbers and space that must not be reused,
 * (1) names and contents, (2) counts that follow from those, (3) the totals of the pool and of quotas.
 */
type Stage = 0 | 1 | 2 | 3;

interface Rule {
  readonly severity: FindingSeverity;
  readonly stage: Stage;
}

const rule = (severity: FindingSeverity, stage: Stage): Rule => ({ severity, stage });

/** The severity and the repair stage of each kind of finding, by its code. */
export const RULES = {
  'row-damaged': rule('error', 1),
  'row-unknown': rule('warning', 1),
  'root-missing': rule('error', 1),
  'next-inode': rule('error', 0),
  'next-cookie': rule('error', 0),
  'order-missing': rule('error', 1),
  'order-stray': rule('error', 1),
  'dirent-parent': rule('error', 1),
  'dirent-dangling': rule('error', 1),
  'dirent-type': rule('error', 1),
  'directory-names': rule('error', 1),
  'directory-parent': rule('error', 1),
  'directory-loop': rule('error', 1),
  'directory-size': rule('warning', 2),
  'no-name': rule('error', 1),
  links: rule('error', 2),
  'orphan-stray': rule('error', 1),
  'xattr-flag': rule('error', 1),
  'xattr-stray': rule('warning', 1),
  'symlink-missing': rule('error', 1),
  'symlink-stray': rule('warning', 1),
  'preallocation-stray': rule('warning', 1),
  'extent-overlap': rule('error', 1),
  'extent-beyond': rule('error', 1),
  'extent-outside': rule('error', 1),
  'content-lost': rule('error', 1),
  'content-stray': rule('warning', 1),
  allocated: rule('warning', 2),
  'blob-missing': rule('error', 1),
  'blob-unreferenced': rule('warning', 2),
  'loan-row': rule('error', 0),
  'blob-disk': rule('error', 2),
  location: rule('error', 1),
  references: rule('error', 2),
  'part-stray': rule('warning', 1),
  'endangered-missing': rule('error', 2),
  'endangered-stray': rule('warning', 2),
  'free-in-use': rule('error', 0),
  counters: rule('warning', 3),
  'space-usage': rule('warning', 3),
  'space-total': rule('warning', 3),
  'quota-stray': rule('warning', 1),
  'quota-mark': rule('warning', 2),
  'quota-parent': rule('warning', 2),
  'quota-count': rule('warning', 3),
  'class-missing': rule('warning', 2),
  'lock-missing': rule('error', 2),
  'lock-stray': rule('warning', 2),
  'bucket-stray': rule('error', 1),
  'account-missing': rule('error', 1),
  'trust-stray': rule('warning', 1),
  'key-stray': rule('warning', 1),
  'object-stray': rule('warning', 1),
  'upload-stray': rule('warning', 1),
  'upload-part': rule('error', 1),
  'version-stray': rule('error', 1),
  'version-dangling': rule('error', 1),
  'version-link': rule('error', 1),
  'version-latest': rule('warning', 2),
  'snapshot-missing': rule('error', 0),
  'snapshot-change': rule('warning', 2),
  'snapshot-range': rule('error', 1),
  'snapshot-entry': rule('error', 1),
  'snapshot-total': rule('warning', 3),
  'replica-stray': rule('warning', 1),
  'replica-transfer': rule('error', 1),
  'received-stray': rule('warning', 2),
  'binding-stray': rule('warning', 2),
  'spool-stray': rule('warning', 2),
  record: rule('error', 2),
  'blob-lost': rule('error', 2),
  'blob-inconsistent': rule('error', 2),
  parity: rule('error', 2),
  'parity-unchecked': rule('warning', 2),
} as const satisfies Record<string, Rule>;

export type FindingCode = keyof typeof RULES;

/** What a finding is about. */
export interface FindingPlace {
  readonly ino?: number;
  readonly blob?: BlobId;
  /** With `name`, identifies a directory entry. */
  readonly parent?: number;
  readonly name?: string;
}

export interface CheckFinding extends FindingPlace {
  readonly code: FindingCode;
  readonly severity: FindingSeverity;
  /** What is wrong, as one sentence without a path. */
  readonly message: string;
  /** What the repair does; undefined if there is no automatic repair. */
  readonly repair: string | undefined;
}

/** Makes a repair in a transaction, after checking that it is still needed. Resolves with false if it was not. */
export type IndexRepair = (change: MetadataTransaction) => Promise<boolean>;

/** A finding with the function that repairs it, if there is one. */
export interface Repairable extends CheckFinding {
  readonly apply: IndexRepair | undefined;
}

/** Collects findings. It keeps the first ones and counts all of them. */
export class FindingCollector {
  readonly all: Repairable[] = [];
  readonly counts = new Map<FindingCode, number>();
  readonly #max: number;

  /** @param max the number of findings to keep */
  constructor(max: number) {
    this.#max = max;
  }

  get total(): number {
    let total = 0;
    for (const count of this.counts.values()) total += count;
    return total;
  }

  add(code: FindingCode, place: FindingPlace, message: string, repair?: string, apply?: IndexRepair): void {
    this.counts.set(code, (this.counts.get(code) ?? 0) + 1);
    if (this.all.length >= this.#max) return;
    const { severity } = RULES[code];
    this.all.push({ code, severity, ...place, message, repair, apply: repair === undefined ? undefined : apply });
  }
}
