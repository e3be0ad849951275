/**
 * The result of verifying what a pool keeps besides shards. It is part of the results of scrub and check, and its names
 * appear in `--json`.
 */
import type { DiskNumber } from '../../../base/data/ids.js';
import { plural } from '../../../base/plural.js';
import type { AuditedPart, AuditOutcome } from '../../../metadata/quorum/api/audit.js';

export type MetadataPart = AuditedPart['part'] | 'superblock' | 'lineage' | 'backup';

export interface MetadataItem extends AuditOutcome {
  readonly part: MetadataPart;
  /** Null for the working replica, which is on the system disk. */
  readonly disk: DiskNumber | null;
}

export interface MetadataReport {
  /** How many of each kind were read and are intact now, the repaired ones included. */
  readonly verified: Readonly<Record<MetadataPart, number>>;
  readonly repaired: number;
  /** How many are damaged and were not repaired. */
  readonly damaged: number;
  readonly unverified: number;
  /** The items that these three numbers count, the damaged ones first; at most PROBLEMS_MAX. */
  readonly problems: readonly MetadataItem[];
}

/** A job's result is one row of the index, and one line of the control socket holds several results. */
const PROBLEMS_MAX = 32;
const MESSAGE_LENGTH_MAX = 400;

export const PART_NAMES: Readonly<Record<MetadataPart, string>> = {
  replica: 'index replica',
  'working-replica': 'working replica',
  log: 'log',
  superblock: 'superblock',
  lineage: 'lineage record',
  backup: 'index backup',
};

/** Sums up the verified metadata items in a report. */
export function buildMetadataReport(items: readonly MetadataItem[]): MetadataReport {
  const those = (wanted: AuditOutcome['state']): MetadataItem[] => items.filter(({ state }) => state === wanted);
  const damaged = those('damaged');
  const unverified = those('unverified');
  const repaired = those('repaired');
  const verified = { replica: 0, 'working-replica': 0, log: 0, superblock: 0, lineage: 0, backup: 0 };
  for (const { part } of [...those('verified'), ...repaired]) verified[part]++;
  const problems = [...damaged, ...unverified, ...repaired]
    .slice(0, PROBLEMS_MAX)
    .map((item) => ({ ...item, message: item.message?.slice(0, MESSAGE_LENGTH_MAX) ?? null }));
  return { verified, repaired: repaired.length, damaged: damaged.length, unverified: unverified.length, problems };
}

const STATE_TEXTS: Readonly<Record<AuditOutcome['state'], string>> = {
  verified: 'is intact',
  repaired: 'was damaged and is repaired',
  damaged: 'is damaged',
  unverified: 'could not be verified',
};

/** For example "the log on disk 3 is damaged: its log is damaged after entry 17". */
export function describeItem({ part, disk, state, message }: MetadataItem): string {
  const where = disk === null ? '' : ` on disk ${disk}`;
  return `${part === 'backup' ? 'an' : 'the'} ${PART_NAMES[part]}${where} ${STATE_TEXTS[state]}${message === null ? '' : `: ${message}`}`;
}

/** Describes in one phrase what is damaged or unverified. Returns undefined if nothing is. */
export function describeLeft({ damaged, unverified, problems }: MetadataReport): string | undefined {
  const [first] = problems;
  const more = damaged + unverified - 1;
  if (first === undefined || more < 0) return undefined;
  return `${describeItem(first)}${more === 0 ? '' : ` (and ${plural(more, 'more metadata file is', 'more metadata files are')} damaged or unverified)`}`;
}
