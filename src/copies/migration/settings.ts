/** Reads the settings of a bucket at the source, and converts each to the form in which this pool stores it. */
import * as v from 'valibot';
import { asOperatingError, type OperatingError } from '../../base/errors.js';
import { PUBLIC_BLOCKS } from '../../frontend/s3/access/bucket-rules.js';
import { LIFECYCLE_SETTING } from '../../engine/namespace/api/lifecycle.js';
import { storedCors } from '../../frontend/s3/cors/configuration.js';
import { CORS_SETTING } from '../../frontend/s3/cors/rules.js';
import { validConfiguration } from '../../frontend/s3/lifecycle/configuration.js';
import { ruleOfXml } from '../../frontend/s3/lifecycle/operations.js';
import { parsePolicy } from '../../frontend/s3/policy/document.js';
import { asMinioPolicy } from '../../frontend/s3/policy/minio.js';
import { isPublic } from '../../frontend/s3/policy/public.js';
import { BUCKET_TAGS_MAX } from '../../frontend/s3/protocol/limits.js';
import { TAGS, tagsOfXml } from '../../frontend/s3/protocol/tags.js';
import { XmlElement } from '../../frontend/s3/protocol/xml.js';
import { storedWebsite } from '../../frontend/s3/website/operations.js';
import { ACCESS_SETTINGS, WEBSITE_SETTING } from '../../engine/namespace/api/access-settings.js';
import type { DefaultRetention } from '../../engine/namespace/api/object-store.js';
import { LeftOut } from './download.js';
import { childText } from './listings.js';
import { Refusal, type MigrationSource } from './source.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/** What is needed to read and convert the settings of one bucket. */
export interface SettingsContext {
  readonly source: MigrationSource;
  readonly name: string;
  readonly classes: readonly string[];
  readonly isEncrypted: boolean;
  readonly blocksPublicPolicy: boolean;
  /** Reports a part of a setting that cannot be carried. */
  readonly leaveOut: (reason: string) => void;
}

/** The versioning and the Object Lock of a bucket at the source. */
export interface SourceProtection {
  readonly state: 'enabled' | 'suspended' | undefined;
  readonly objectLock: true | undefined;
  readonly defaultRetention: DefaultRetention | undefined;
  /** MinIO can exempt prefixes from versioning. */
  readonly hasExemptions: boolean;
  /** Why the Object Lock or its default retention is unknown, if it is. */
  readonly unknownLock: string | undefined;
}

type At = Pick<SettingsContext, 'source' | 'name'>;

async function documentOf(
  { source, name }: At,
  query: string,
  root: string,
  alias?: string,
): Promise<XmlElement | undefined> {
  const body = await source.setting({ path: `/${name}`, query: { [query]: '' } });
  return body && source.parse(body, root, alias);
}

/** Returns true for an answer that cannot be understood, and that another run would get again. */
export function isUnknownAnswer(error: OperatingError): boolean {
  if (!(error instanceof Refusal)) return error.code === 'EBADMSG' || error.code === 'E2BIG';
  return error.status < 500 && ![401, 403, 404, 408, 429].includes(error.status) && !/Token|Timeout/.test(error.reason);
}

/** Runs a conversion. No later run could carry what it refuses. */
function converted<T>(convert: () => T): T {
  try {
    return convert();
  } catch (thrown) {
    throw new LeftOut(asOperatingError(thrown).message);
  }
}

export async function readSourceProtection(at: At): Promise<SourceProtection> {
  const versioning = await documentOf(at, 'versioning', 'VersioningConfiguration');
  const state = (['enabled', 'suspended'] as const).find(
    (each) => each === childText(versioning, 'Status')?.toLowerCase(),
  );
  let unknownLock: string | undefined;
  const noteUnknown = (thrown: unknown): undefined => {
    if (!isUnknownAnswer(asOperatingError(thrown))) throw thrown;
    unknownLock = "the source's answer cannot be understood";
  };
  const lock = state && (await documentOf(at, 'object-lock', 'ObjectLockConfiguration').catch(noteUnknown));
  const rule = lock?.all('Rule')[0]?.all('DefaultRetention')[0];
  const days = Number(childText(rule, 'Days') ?? 0);
  const years = Number(childText(rule, 'Years') ?? 0);
  if (!(days >= 0 && years >= 0)) unknownLock = 'the default retention at the source cannot be read';
  const mode = childText(rule, 'Mode') === 'COMPLIANCE' ? 'compliance' : 'governance';
  return {
    state,
    unknownLock,
    objectLock: childText(lock, 'ObjectLockEnabled') === 'Enabled' || undefined,
    defaultRetention:
      days > 0 || years > 0 ? { mode, count: days || years, unit: days > 0 ? 'days' : 'years' } : undefined,
    hasExemptions:
      versioning?.all('ExcludedPrefixes')[0] !== undefined || childText(versioning, 'ExcludeFolders') === 'true',
  };
}

/**
 * Whether ACLs can be in force for a bucket at the source. MinIO has no ACLs, and other servers can switch them off.
 */
export async function mayHaveAcls(at: At): Promise<boolean> {
  if (at.source.isMinio) return false;
  const controls = await documentOf(at, 'ownershipControls', 'OwnershipControls').catch(ignoreAsUnknown);
  return childText(controls?.all('Rule')[0], 'ObjectOwnership') !== 'BucketOwnerEnforced';
}

async function policy({ source, name, blocksPublicPolicy }: SettingsContext): Promise<string | undefined> {
  const given = (await source.setting({ path: `/${name}`, query: { policy: '' } }))?.toString();
  if (!given) return undefined;
  const text = converted(() => (source.isMinio ? asMinioPolicy(given) : given));
  const parsed = converted(() => parsePolicy(text, { kind: 'bucket', bucket: name }));
  if (blocksPublicPolicy && isPublic(parsed)) {
    throw new LeftOut('it is public, and Block Public Access forbids that or is unknown');
  }
  return text;
}

/**
 * A rule that cannot be carried does not hold back the others, and neither does a transition to a class that the pool
 * lacks.
 */
async function lifecycle(context: SettingsContext): Promise<string | undefined> {
  const { classes, leaveOut } = context;
  const document = await documentOf(context, 'lifecycle', 'LifecycleConfiguration', 'BucketLifecycleConfiguration');
  const rules: unknown[] = [];
  for (const rule of document?.all('Rule') ?? []) {
    const title = `the lifecycle rule "${childText(rule, 'ID') ?? ''}"`;
    const kept = rule.children.filter((child) => {
      const name = child.name.endsWith('Transition') ? (childText(child, 'StorageClass') ?? '') : undefined;
      if (name === undefined || classes.includes(name.toUpperCase())) return true;
      leaveOut(`${title} moves objects to "${name}", and the pool has no such storage class`);
      return false;
    });
    if (!kept.some(({ name }) => /Expiration|Transition|Abort/.test(name))) continue;
    try {
      rules.push(
        ...validConfiguration({ Rules: [ruleOfXml(new XmlElement(rule.name, rule.text, kept))] }, classes).Rules.map(
          (each) => ({
            ...each,
            ID: childText(rule, 'ID'),
          }),
        ),
      );
    } catch (thrown) {
      leaveOut(`${title}: ${asOperatingError(thrown).message}`);
    }
  }
  return rules.length === 0
    ? undefined
    : converted(() => JSON.stringify(validConfiguration({ Rules: rules }, classes)));
}

async function encryption(context: SettingsContext): Promise<string | undefined> {
  const rule = (await documentOf(context, 'encryption', 'ServerSideEncryptionConfiguration'))?.all('Rule')[0];
  const algorithm = childText(rule?.all('ApplyServerSideEncryptionByDefault')[0], 'SSEAlgorithm');
  if (algorithm === undefined) return undefined;
  if (!context.isEncrypted) throw new LeftOut('the pool is not encrypted');
  if (algorithm !== 'AES256') context.leaveOut("the bucket's KMS key: the pool encrypts the objects with its own key");
  return 'AES256';
}

function fromDocument(
  query: string,
  root: string,
  convert: (document: XmlElement) => string | undefined,
  alias?: string,
): MigratedSetting['read'] {
  return async (context) => {
    const document = await documentOf(context, query, root, alias);
    return document && converted(() => convert(document));
  };
}

/** Returns the reader of a setting that is only reported. */
function reported(
  query: string,
  root: string,
  isUsed: (document: XmlElement) => boolean,
  reason: string,
): MigratedSetting['read'] {
  return fromDocument(query, root, (document) => {
    if (isUsed(document)) throw new LeftOut(reason);
    return undefined;
  });
}

const has = (name: RegExp) => (document: XmlElement) => document.children.some((child) => name.test(child.name));

/** Whether an ACL document grants anything to someone other than the owner. */
export function grantsToOthers(document: XmlElement): boolean {
  const grantees = document.all('AccessControlList')[0]?.children.map((grant) => grant.all('Grantee')[0]) ?? [];
  // Garage names no owner, and only the key that asks.
  const owner = childText(document.all('Owner')[0] ?? grantees[0], 'ID') ?? '';
  return grantees.some(
    (grantee) =>
      (childText(grantee, 'URI') ?? childText(grantee, 'EmailAddress') ?? childText(grantee, 'ID') ?? '') !== owner,
  );
}

/** Returns the limit of MinIO's quota in bytes. It needs an administrator's keys, and counts as absent without them. */
async function quota({ source, name }: SettingsContext): Promise<string | undefined> {
  if (!source.isMinio) return undefined;
  const answer = await source
    .bytes({ path: '/minio/admin/v3/get-bucket-quota', query: { bucket: name } })
    .catch((thrown: unknown) => {
      if (!(thrown instanceof Refusal && (thrown.status < 500 || thrown.isUnsupported))) throw thrown;
    });
  const limits = v.object({ quota: v.optional(v.number(), 0), size: v.optional(v.number(), 0) });
  const found = answer ? converted(() => v.parse(limits, JSON.parse(answer.toString()))) : undefined;
  const bytes = found?.size || found?.quota;
  return bytes && Number.isSafeInteger(bytes) && bytes > 0 ? String(bytes) : undefined;
}

/** One kind of bucket setting, and how to read it from the source. */
export interface MigratedSetting {
  /** How a report names it. */
  readonly title: string;
  /** The name of the bucket's setting. One that is only reported has none. */
  readonly stored?: string;
  /** Returns undefined if the source has none. @throws LeftOut */
  readonly read: (context: SettingsContext) => Promise<string | undefined>;
  /** Returns what a value would do to the objects that clients have written in this pool, if it can harm them. */
  readonly harm?: (value: string, bucket: string) => string | undefined;
}

/** Stands for the limit of bytes in the quota of the bucket's directory. */
export const QUOTA = 'quota';

const NEEDS_TARGET = 'define a target with "ostraka target add", and set the rules again';

/** The bucket settings that a migration copies or reports. */
export const SETTINGS: readonly MigratedSetting[] = [
  {
    title: 'Block Public Access',
    stored: ACCESS_SETTINGS.publicBlocks,
    read: fromDocument(
      'publicAccessBlock',
      'PublicAccessBlockConfiguration',
      (document) =>
        PUBLIC_BLOCKS.filter((name) => childText(document, name)?.toLowerCase() === 'true').join(',') || undefined,
      // Ceph's name for the document.
      'BlockPublicAccessBlockConfiguration',
    ),
  },
  {
    title: 'the policy',
    stored: ACCESS_SETTINGS.policy,
    read: policy,
    harm: (text, bucket) => (isPublic(parsePolicy(text, { kind: 'bucket', bucket })) ? 'publish' : undefined),
  },
  { title: 'the CORS rules', stored: CORS_SETTING, read: fromDocument('cors', 'CORSConfiguration', storedCors) },
  {
    title: 'the tags',
    stored: TAGS,
    read: fromDocument('tagging', 'Tagging', (tags) => tagsOfXml(tags.required('TagSet'), BUCKET_TAGS_MAX)),
  },
  { title: 'the default encryption', stored: 'encryption', read: encryption },
  { title: 'the lifecycle rules', stored: LIFECYCLE_SETTING, read: lifecycle, harm: () => 'expire' },
  { title: 'the quota', stored: QUOTA, read: quota },
  {
    title: 'the website',
    stored: WEBSITE_SETTING,
    read: fromDocument('website', 'WebsiteConfiguration', (site) =>
      site.children.length === 0 ? undefined : storedWebsite(site),
    ),
  },
  {
    title: 'the notification rules',
    read: reported('notification', 'NotificationConfiguration', has(/Configuration$/), NEEDS_TARGET),
  },
  {
    title: 'the replication rules',
    read: reported('replication', 'ReplicationConfiguration', has(/^Rule$/), NEEDS_TARGET),
  },
  { title: 'the ACL', read: reported('acl', 'AccessControlPolicy', grantsToOthers, 'grant the same with a policy') },
  {
    title: 'the access logging',
    read: reported('logging', 'BucketLoggingStatus', has(/^LoggingEnabled$/), 'use the audit log'),
  },
  {
    title: 'the unfinished multipart uploads',
    read: reported('uploads', 'ListMultipartUploadsResult', has(/^Upload$/), 'their clients must start them again'),
  },
];
