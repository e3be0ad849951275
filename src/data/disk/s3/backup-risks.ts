/**
 * Finds the settings of a bucket that could destroy a backup or make it unreadable. A setting that the store refuses to
 * show is reported.
 */
import type { IncomingHttpHeaders } from 'node:http';
import { MiB } from '../../../base/limits.js';
import type { AnswerElement } from './answers.js';
import type { BucketHttp } from './bucket-http.js';
import {
  askSetting,
  type BucketLock,
  type StorePrefix,
  deletesAfterRetention,
  parseBucketLock,
  refusedSetting,
  type StoreSetting,
} from './bucket-settings.js';
import { type LifecycleRule, parseLifecycleRules, parseRuleScope } from './lifecycle-rules.js';
import type { Requests } from './requests.js';
import type { Risk } from './versioned-client.js';

/** Every key of a backup begins with one of these. */
const HEADER_STEM = 'ostraka-backup.';
const STEMS = [HEADER_STEM, 'log/', 'packs/'];
/** No object of a backup is nearly this large. */
const OBJECT_BYTES_MAX = 256 * MiB;

interface Tiering {
  readonly id: string;
  readonly prefixes: readonly string[];
}

export interface BucketSettings {
  readonly isVersioned: StoreSetting<boolean>;
  readonly rules: StoreSetting<readonly LifecycleRule[]>;
  readonly lock: StoreSetting<BucketLock>;
  /** The bucket's Intelligent-Tiering configurations. They are read only if objects can get into that class. */
  readonly tiering: StoreSetting<readonly Tiering[]>;
  readonly deletesAfterRetention: StoreSetting<boolean>;
  /** The headers of the backup's header, which show the effect of settings that cannot be read. */
  readonly sample: IncomingHttpHeaders | undefined;
}

const certain = (message: string): Risk => ({ isCertain: true, message });
const possible = (message: string): Risk => ({ isCertain: false, message });

function reaches({ prefixes }: Pick<LifecycleRule, 'prefixes'>, prefix: string): boolean {
  const stems = STEMS.map((stem) => prefix + stem);
  return prefixes.some((scope) => stems.some((stem) => stem.startsWith(scope) || scope.startsWith(stem)));
}

function rulesFor(rules: BucketSettings['rules'], prefix: string): LifecycleRule[] {
  if (rules === undefined || rules === 'unknown') return [];
  return rules.filter((rule) => reaches(rule, prefix) && rule.leastBytes < OBJECT_BYTES_MAX);
}

function lifecycleRisks({ rules, isVersioned, lock, sample }: BucketSettings, prefix: string): Risk[] {
  const remedy = 'Remove the rule, or limit it to other prefixes.';
  const expiring = `expires the backup's objects, although even the newest point needs old ones. ${remedy} Use --keep to expire points.`;
  const isHidden = rules === 'unknown' || rules === undefined;
  if (isHidden && sample?.['x-amz-expiration']?.includes('expiry-date') === true) {
    return [certain(`A lifecycle rule of the bucket ${expiring}`)];
  }
  if (rules === 'unknown') {
    return [
      possible(
        "The bucket's lifecycle rules cannot be read, so it is unknown whether one expires or archives the backup. Allow s3:GetLifecycleConfiguration.",
      ),
    ];
  }
  const isRetained = lock !== 'unknown' && lock?.retention !== undefined;
  return rulesFor(rules, prefix).flatMap((rule) => {
    const subject = `The bucket's lifecycle rule ${rule.label}`;
    if (rule.expires) return certain(`${subject} ${expiring}`);
    if (rule.archives) return certain(`${subject} archives the backup's objects, which then cannot be read. ${remedy}`);
    if (rule.unclear !== undefined) {
      return possible(
        `${subject} cannot be understood (${rule.unclear}), so it is unknown whether it expires or archives the backup. ${remedy}`,
      );
    }
    const losesVersions = (rule.expiresNoncurrent && !isRetained) || rule.archivesNoncurrent;
    const mayBeVersioned = isVersioned === true || isVersioned === 'unknown';
    if (!mayBeVersioned || !losesVersions) return [];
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
    .filter((each) => reaches(each, prefix))
    .map(({ id }) =>
      certain(
        `The bucket's Intelligent-Tiering configuration ${JSON.stringify(id)} archives the backup's objects, which then cannot be read. Remove it, or limit it to other prefixes.`,
      ),
    );
}

function lockRisks({ isVersioned, lock, sample }: BucketSettings): Risk[] {
  const effect = 'the retention of the old objects that new points need is not extended';
  const remedy = 'Allow s3:GetBucketVersioning, s3:GetBucketObjectLockConfiguration and s3:ListBucketVersions.';
  const hasRetention =
    lock === 'unknown' ? sample?.['x-amz-object-lock-mode'] !== undefined : lock?.retention !== undefined;
  if (hasRetention && (lock === 'unknown' || isVersioned === 'unknown')) {
    return [certain(`The bucket has Object Lock, but its settings cannot be read, so ${effect}. ${remedy}`)];
  }
  if (lock === 'unknown') {
    return [possible(`It is unknown whether the bucket has Object Lock. If it has, ${effect}. ${remedy}`)];
  }
  if (lock?.hasLock === true && !hasRetention) {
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

function complianceRisks({ deletesAfterRetention: deletes }: BucketSettings): Risk[] {
  const effect = "deletes the backup's objects when their retention ends";
  if (deletes === 'unknown') {
    return [possible(`It is unknown whether the bucket's compliance mode ${effect}. Allow reading that setting.`)];
  }
  if (deletes !== true) return [];
  return [certain(`The bucket's compliance mode ${effect}. Switch off "Delete After Retention".`)];
}

/** Returns the settings of a bucket that could destroy the backup under a prefix, or make it unreadable. */
export function listBackupRisks(settings: BucketSettings, prefix: string): Risk[] {
  return [
    ...lifecycleRisks(settings, prefix),
    ...complianceRisks(settings),
    ...tieringRisks(settings, prefix),
    ...lockRisks(settings),
  ];
}

function tieringOf(page: AnswerElement): StoreSetting<Tiering[]> {
  if (page.textOf('IsTruncated') === 'true') return 'unknown';
  const active = page.all('IntelligentTieringConfiguration').filter((each) => each.textOf('Status') !== 'Disabled');
  return active.map((each) => ({ id: each.textOf('Id') ?? '', prefixes: parseRuleScope(each).prefixes }));
}

async function askSample(http: BucketHttp, requests: Requests, prefix: string): Promise<BucketSettings['sample']> {
  const query = { 'list-type': '2', prefix: prefix + HEADER_STEM, 'max-keys': '1' };
  const page = await requests.run((attempt) => http.document({ method: 'GET', query }, attempt));
  const key = page.first('Contents')?.textOf('Key');
  if (key === undefined) return undefined;
  const { headers } = await requests.run((attempt) => http.ask({ method: 'HEAD', key }, attempt));
  return headers;
}

/**
 * Resolves with the settings of the bucket that endanger a backup under `prefix`.
 * @param usesVersions the backup works with versions, which it may be able to list without seeing the setting
 * @throws OperatingError if the store fails
 */
export async function backupRisks(
  http: BucketHttp,
  requests: Requests,
  { prefix }: StorePrefix,
  usesVersions: boolean,
): Promise<Risk[]> {
  const ask = async <T>(name: string, read: (setting: AnswerElement) => StoreSetting<T>): Promise<StoreSetting<T>> => {
    const setting = await askSetting(http, requests, name);
    return setting === undefined || setting === 'unknown' ? setting : read(setting);
  };
  const [isVersioned, rules, head] = await Promise.all([
    usesVersions || ask('versioning', (versioning) => versioning.first('Status') !== undefined),
    ask('lifecycle', parseLifecycleRules),
    askSample(http, requests, prefix).catch(refusedSetting),
  ]);
  const sample = head === 'unknown' ? undefined : head;
  const lock = isVersioned ? await ask('object-lock', parseBucketLock) : undefined;
  const classes = [sample?.['x-amz-storage-class'], ...rulesFor(rules, prefix).flatMap((rule) => rule.classes)];
  const tiering = classes.includes('INTELLIGENT_TIERING') ? await ask('intelligent-tiering', tieringOf) : undefined;
  const deletes = await deletesAfterRetention(http, requests);
  return listBackupRisks({ isVersioned, rules, lock, tiering, deletesAfterRetention: deletes, sample }, prefix);
}
