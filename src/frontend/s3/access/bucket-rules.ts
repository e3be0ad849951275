/**
 * Reads the settings of a bucket that concern access: its policy, its ACL, its object ownership and its Block Public
 * Access.
 */
import { LRUCache } from 'lru-cache';
import * as v from 'valibot';
import { asOperatingError } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';
import { MIGRATION_SETTING } from '../../../engine/namespace/api/migration-marks.js';
import type { Bucket } from '../../../engine/namespace/api/object-store.js';
import { ACCESS_SETTINGS, keepsOldPublicAcls } from '../../../engine/namespace/api/access-settings.js';
import { isAccessHeld } from '../../../engine/namespace/api/held-access.js';
import type { S3ServerOptions } from '../api/server.js';
import { parsePolicy, type Policy } from '../policy/document.js';
import { isPublic } from '../policy/public.js';
import { decodeBucketAcl, isPublicGrant, PRIVATE_ACL, type S3Acl } from './acl.js';

/**
 * The text of the bucket settings whose parsed form is kept. A parsed policy takes about ten times the memory of its
 * text.
 */
const BUCKET_RULES_CHARS_KEPT = 2 * MiB;
/** The values of a bucket's Object Ownership. */
export const OWNERSHIPS = ['BucketOwnerEnforced', 'BucketOwnerPreferred', 'ObjectWriter'] as const;
type Ownership = (typeof OWNERSHIPS)[number];

/** The four switches of Block Public Access. */
export const PUBLIC_BLOCKS = [
  'BlockPublicAcls',
  'IgnorePublicAcls',
  'BlockPublicPolicy',
  'RestrictPublicBuckets',
] as const;
type PublicBlock = (typeof PUBLIC_BLOCKS)[number];

/** The parsed access settings of one bucket. */
export interface BucketAccessRules {
  /** A stored policy is `unreadable` if this version cannot parse it. */
  readonly policy: Policy | 'unreadable' | undefined;
  readonly hasPublicPolicy: boolean;
  /** The bucket's ACL. It is the private ACL while ACLs are disabled. */
  readonly acl: S3Acl;
  /**
   * False if ACLs are disabled, or if no object of the bucket has ever had one. A refusal then need not read the
   * object.
   */
  readonly usesObjectAcls: boolean;
  /** True if requests cannot set an ACL. As in MinIO, an upload that names one succeeds. */
  readonly ignoresAcls: boolean;
  readonly ownership: Ownership | undefined;
  /** The Block Public Access settings of both the bucket and the server. */
  readonly blocks: ReadonlySet<PublicBlock>;
  /** True if a grant to the public has no effect, whether by a block, by a hold or by default. */
  readonly ignoresPublicAcls: boolean;
  /** True if a public policy allows nothing, because of a block or a hold. */
  readonly ignoresPublicPolicy: boolean;
}

/** The settings of the server on which the rules of every bucket depend. */
export type ServerAccessSettings = Pick<S3ServerOptions, 'blockPublicAccess' | 'publicAcls' | 'compat'>;

/** Returns whether the public gets anything. `objects` means that only the ACLs of objects may give it something. */
export function findExposure(rules: BucketAccessRules): 'yes' | 'objects' | 'no' {
  if (rules.hasPublicPolicy && !rules.ignoresPublicPolicy) return 'yes';
  if (rules.ignoresPublicAcls) return 'no';
  if (rules.acl.grants.some(isPublicGrant)) return 'yes';
  return rules.usesObjectAcls ? 'objects' : 'no';
}

/** Returns the bucket's own Block Public Access configuration, if it has one. */
export function storedBlocks({ settings }: Bucket): PublicBlock[] | undefined {
  const names = settings.get(ACCESS_SETTINGS.publicBlocks)?.split(',');
  return names && PUBLIC_BLOCKS.filter((name) => names.includes(name));
}

function storedPolicy({ name, settings }: Bucket): BucketAccessRules['policy'] {
  const text = settings.get(ACCESS_SETTINGS.policy);
  try {
    return text === undefined ? undefined : parsePolicy(text, { kind: 'bucket', bucket: name });
  } catch (error) {
    asOperatingError(error);
    return 'unreadable';
  }
}

/** Matches the record of a migration from MinIO. */
const fromMinioSchema = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({ last: v.object({ from_minio: v.literal(true) }) }),
);

/** Returns undefined if the bucket leaves the choice to the server. */
function hasAclsOff({ settings }: Bucket): boolean | undefined {
  const chosen = settings.get(ACCESS_SETTINGS.acls);
  if (chosen !== undefined) return chosen !== 'on';
  return v.safeParse(fromMinioSchema, settings.get(MIGRATION_SETTING)).success || undefined;
}

export class BucketRuleCache {
  /**
   * A change of a bucket's settings replaces their map, so an entry is never outdated. An entry keeps all of them in
   * memory.
   */
  readonly #rules = new LRUCache<Bucket['settings'], BucketAccessRules>({
    maxSize: BUCKET_RULES_CHARS_KEPT,
    sizeCalculation: (_, settings) => [...settings.values()].reduce((sum, text) => sum + text.length, 100),
  });

  constructor(private readonly server: ServerAccessSettings) {}

  of(bucket: Bucket): BucketAccessRules {
    let rules = this.#rules.get(bucket.settings);
    if (rules === undefined) {
      rules = this.#read(bucket);
      this.#rules.set(bucket.settings, rules);
    }
    return rules;
  }

  #read(bucket: Bucket): BucketAccessRules {
    const { settings } = bucket;
    const policy = storedPolicy(bucket);
    const ownership = OWNERSHIPS.find((each) => each === settings.get(ACCESS_SETTINGS.ownership));
    // Only the bucket's own settings disable stored ACLs, which would otherwise return in a copy on another server.
    const isOff = hasAclsOff(bucket);
    const usesAcls = isOff !== true && ownership !== 'BucketOwnerEnforced';
    const { blockPublicAccess, publicAcls, compat } = this.server;
    const blocks = new Set(blockPublicAccess === true ? PUBLIC_BLOCKS : storedBlocks(bucket));
    const allowsPublicAcls = publicAcls === true || isOff === false || keepsOldPublicAcls(settings);
    const isHeld = isAccessHeld(bucket);
    return {
      policy,
      hasPublicPolicy: typeof policy === 'object' && isPublic(policy),
      acl: usesAcls ? decodeBucketAcl(settings.get(ACCESS_SETTINGS.acl)) : PRIVATE_ACL,
      usesObjectAcls: usesAcls && settings.has(ACCESS_SETTINGS.objectAcls),
      ignoresAcls: isOff ?? compat === 'minio',
      ownership,
      blocks,
      ignoresPublicAcls: !allowsPublicAcls || isHeld || blocks.has('IgnorePublicAcls'),
      ignoresPublicPolicy: isHeld || blocks.has('RestrictPublicBuckets'),
    };
  }
}
