/**
 * Finds the settings of a bucket that could destroy a backup or make it unreadable. A setting that the store refuses to
 * show is reported.
 */
import {
  GetBucketLifecycleConfigurationCommand,
  GetBucketVersioningCommand,
  GetObjectLockConfigurationCommand,
  HeadObjectCommand,
  type HeadObjectOutput,
  type IntelligentTieringConfiguration,
  type LifecycleRule,
  ListBucketIntelligentTieringConfigurationsCommand,
  ListObjectsV2Command,
  type ObjectLockConfiguration,
  type S3Client,
} from '@aws-sdk/client-s3';
import { MiB } from '../../../base/limits.js';
import { askSetting, type BucketPlace, expiresObjects, scopeOf, type Setting } from './bucket-settings.js';
import { isArchive } from './listed.js';
import type { Requests } from './requests.js';
import type { Risk } from './versioned-client.js';

/** Every key of a backup begins with one of these. */
const HEADER_STEM = 'ostraka-backup.';
const STEMS = [HEADER_STEM, 'log/', 'packs/'];
/** No object of a backup is nearly this large. */
const OBJECT_BYTES_MAX = 256 * MiB;

export interface BucketSettings {
  readonly isVersioned: Setting<boolean>;
  readonly rules: Setting<readonly LifecycleRule[]>;
  readonly lock: Setting<ObjectLockConfiguration>;
  /** It is read only if objects can get into that class. */
  readonly tiering: Setting<readonly IntelligentTieringConfiguration[]>;
  /** What the store says about the backup's header, which shows the effect of settings that cannot be read. */
  readonly sample: HeadObjectOutput | undefined;
}

const certain = (message: string): Risk => ({ isCertain: true, message });
const possible = (message: string): Risk => ({ isCertain: false, message });

function reaches(scope: string | undefined, prefix: string): boolean {
  return (
    scope !== undefined && STEMS.some((stem) => (prefix + stem).startsWith(scope) || scope.startsWith(prefix + stem))
  );
}

function rulesFor(rules: BucketSettings['rules'], prefix: string): LifecycleRule[] {
  const leastBytes = ({ Filter }: LifecycleRule): number =>
    Filter?.ObjectSizeGreaterThan ?? Filter?.And?.ObjectSizeGreaterThan ?? 0;
  return rules === 'unknown'
    ? []
    : (rules ?? []).filter((rule) => reaches(scopeOf(rule), prefix) && leastBytes(rule) < OBJECT_BYTES_MAX);
}

function lifecycleRisks({ rules, isVersioned, lock, sample }: BucketSettings, prefix: string): Risk[] {
  const remedy = 'Remove the rule, or limit it to other prefixes.';
  const expiring = `expires the backup's objects, although even the newest point needs old ones. ${remedy} Use --keep to expire points.`;
  if (rules === 'unknown' && sample?.Expiration?.includes('expiry-date') === true) {
    return [certain(`A lifecycle rule of the bucket ${expiring}`)];
  }
  if (rules === 'unknown') {
    return [
      possible(
        "The bucket's lifecycle rules cannot be read, so it is unknown whether one expires or archives the backup. Allow s3:GetLifecycleConfiguration.",
      ),
    ];
  }
  const isRetained = lock !== 'unknown' && lock?.Rule?.DefaultRetention !== undefined;
  const archives = (all: LifecycleRule['Transitions'] = []): boolean =>
    all.some(({ StorageClass }) => isArchive(StorageClass));
  return rulesFor(rules, prefix).flatMap((rule) => {
    const subject = `The bucket's lifecycle rule ${JSON.stringify(rule.ID ?? '')}`;
    if (expiresObjects(rule)) return certain(`${subject} ${expiring}`);
    if (archives(rule.Transitions)) {
      return certain(`${subject} archives the backup's objects, which then cannot be read. ${remedy}`);
    }
    const losesVersions =
      (rule.NoncurrentVersionExpiration !== undefined && !isRetained) || archives(rule.NoncurrentVersionTransitions);
    if (!isVersioned || !losesVersions) return [];
    return possible(
      `${subject} expires or archives noncurrent versions. If another program overwrites or deletes an object, the backup reads its oldest version, and loses that later. ${remedy}`,
    );
  });
}

function tieringRisks({ tiering = [] }: BucketSettings, prefix: string): Risk[] {
  if (tiering === 'unknown') {
    return [
      possible(
        "The backup's objects go to Intelligent-Tiering, and it is unknown whether that archives them. Allow s3:GetIntelligentTieringConfiguration.",
      ),
    ];
  }
  return tiering
    .filter((each) => reaches(scopeOf(each), prefix))
    .map(({ Id = '' }) =>
      certain(
        `The bucket's Intelligent-Tiering configuration ${JSON.stringify(Id)} archives the backup's objects, which then cannot be read. Remove it, or limit it to other prefixes.`,
      ),
    );
}

function lockRisks({ isVersioned, lock, sample }: BucketSettings): Risk[] {
  const effect = 'the retention of the old objects that new points need is not extended';
  const remedy = 'Allow s3:GetBucketVersioning, s3:GetBucketObjectLockConfiguration and s3:ListBucketVersions.';
  const hasRetention =
    lock === 'unknown' ? sample?.ObjectLockMode !== undefined : lock?.Rule?.DefaultRetention !== undefined;
  if (hasRetention && (lock === 'unknown' || isVersioned === 'unknown')) {
    return [certain(`The bucket has Object Lock, but its settings cannot be read, so ${effect}. ${remedy}`)];
  }
  if (lock === 'unknown') {
    return [possible(`It is unknown whether the bucket has Object Lock. If it has, ${effect}. ${remedy}`)];
  }
  if (lock?.ObjectLockEnabled === 'Enabled' && !hasRetention) {
    return [
      possible(
        'The bucket has Object Lock without a default retention, so new points are not protected. Set a default retention.',
      ),
    ];
  }
  if (isVersioned !== 'unknown') return [];
  return [
    possible(`It is unknown whether the bucket has versioning. If it has, expired points keep their space. ${remedy}`),
  ];
}

export function risksOf(settings: BucketSettings, prefix: string): Risk[] {
  return [...lifecycleRisks(settings, prefix), ...tieringRisks(settings, prefix), ...lockRisks(settings)];
}

/**
 * @param usesVersions the backup works with versions, which it may be able to list without seeing the setting
 * @throws OperatingError if the store fails
 */
export async function backupRisks(
  sdk: S3Client,
  requests: Requests,
  { bucket: Bucket, prefix }: BucketPlace,
  usesVersions: boolean,
): Promise<Risk[]> {
  const [isVersioned, rules, head] = await Promise.all([
    usesVersions ||
      askSetting(
        requests,
        async (how) => (await sdk.send(new GetBucketVersioningCommand({ Bucket }), how)).Status !== undefined,
      ),
    askSetting(
      requests,
      async (how) => (await sdk.send(new GetBucketLifecycleConfigurationCommand({ Bucket }), how)).Rules,
    ),
    askSetting(requests, async (how) => {
      const Key = (await sdk.send(new ListObjectsV2Command({ Bucket, Prefix: prefix + HEADER_STEM, MaxKeys: 1 }), how))
        .Contents?.[0]?.Key;
      return Key === undefined ? undefined : sdk.send(new HeadObjectCommand({ Bucket, Key }), how);
    }),
  ]);
  const sample = head === 'unknown' ? undefined : head;
  const lock = isVersioned
    ? await askSetting(
        requests,
        async (how) => (await sdk.send(new GetObjectLockConfigurationCommand({ Bucket }), how)).ObjectLockConfiguration,
      )
    : undefined;
  const classes = [sample, ...rulesFor(rules, prefix).flatMap(({ Transitions = [] }) => Transitions)].map(
    (each) => each?.StorageClass,
  );
  const tiering = classes.includes('INTELLIGENT_TIERING')
    ? await askSetting(requests, async (how) => {
        const page = await sdk.send(new ListBucketIntelligentTieringConfigurationsCommand({ Bucket }), how);
        return page.IsTruncated === true ? ('unknown' as const) : page.IntelligentTieringConfigurationList;
      })
    : undefined;
  return risksOf({ isVersioned, rules, lock, tiering, sample }, prefix);
}
