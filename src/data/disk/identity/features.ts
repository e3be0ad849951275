/**
 * Required features: parts of the on-disk format that a program must understand before it opens a pool. Every
 * superblock lists the features that its pool uses, and a program refuses a pool that lists one it does not know.
 * docs/internals/formats.md describes each feature.
 */
import { OperatingError } from '../../../base/errors.js';

/** The features that every writer uses. A pool gains them when it is first opened with a majority of its voters. */
export const BASE_FEATURES: readonly string[] = ['lineage', 'shard-digests'];

/** The features that a pool gains when each of them is first used. */
export const OPTIONAL_FEATURES = [
  's3',
  'snapshots',
  'versions',
  'locks',
  'compression',
  'classes',
  'lost-data',
  'full-snapshots',
  'cluster-snapshots',
  'replicas',
  'key-policies',
  'owner-quotas',
  'outbox',
  'bucket-ranges',
  'sealed-secrets',
  'single-sign-on',
  'incremental-checkpoints',
  'loans',
  'event-metadata',
  'origins',
  'partial-snapshots',
] as const;
export type OptionalFeature = (typeof OPTIONAL_FEATURES)[number];

/** The feature of an encrypted pool. A pool has it from its creation, or never. */
export const ENCRYPTION_FEATURE = 'encryption';

/** The feature of a pool that uses stores. A superblock gains it as soon as its membership names a store. */
export const STORES_FEATURE = 'stores';

const KNOWN_FEATURES: ReadonlySet<string> = new Set([
  ...BASE_FEATURES,
  ...OPTIONAL_FEATURES,
  ENCRYPTION_FEATURE,
  STORES_FEATURE,
]);

/**
 * Checks that this program knows all the features that a pool requires.
 * @throws OperatingError ENOTSUP, naming the features that this program does not know.
 */
export function checkFeatures(features: readonly string[], directory: string): void {
  const unknown = features.filter((feature) => !KNOWN_FEATURES.has(feature));
  if (unknown.length === 0) return;
  const names = unknown.map((feature) => `"${feature}"`).join(', ');
  throw new OperatingError(
    'ENOTSUP',
    `the pool requires features that this version of Ostraka does not have: ${names}`,
    {
      disk: directory,
      hint: 'Use a newer release of Ostraka. Nothing was changed.',
    },
  );
}
