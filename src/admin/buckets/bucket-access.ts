/**
 * Reports and changes the settings of a bucket that concern access. The operator is not subject to the bucket's policy.
 */
import { OperatingError } from '../../base/errors.js';
import { withoutByteOrderMark } from '../../base/values/text.js';
import { findExposure, PUBLIC_BLOCKS } from '../../frontend/s3/access/bucket-rules.js';
import { parsePolicy } from '../../frontend/s3/policy/document.js';
import { isPublic } from '../../frontend/s3/policy/public.js';
import { ACCESS_SETTINGS, obeysFilePermissions, checksUsers } from '../../engine/namespace/api/access-settings.js';
import { RELEASED } from '../../engine/namespace/api/held-access.js';
import type { Bucket } from '../../engine/namespace/api/object-store.js';
import { type AccessContext, createAuthoriser } from '../access/authoriser.js';
import type { BucketReport, BucketAccessReport } from './reports.js';

/** A change of the access settings of a bucket. An omitted value is unchanged. */
export interface AccessChange {
  /** Null removes the policy. */
  readonly policy?: string | null | undefined;
  /** False removes the bucket's Block Public Access configuration. */
  readonly private?: boolean | undefined;
  readonly acls?: boolean | undefined;
  readonly filePermissions?: boolean | undefined;
  /** True ends the hold on a bucket that has arrived in a copy. */
  readonly release?: boolean | undefined;
}

/** Returns for each bucket how far it is open to the public. */
export async function exposures(
  context: AccessContext,
  buckets: readonly Bucket[],
): Promise<Map<Bucket, BucketReport['public']>> {
  const authoriser = createAuthoriser(context);
  const found = new Map<Bucket, BucketReport['public']>();
  for (const bucket of buckets) {
    found.set(bucket, findExposure(authoriser.rulesOf(bucket)));
    // Parsing a large policy takes milliseconds.
    if (bucket.settings.has(ACCESS_SETTINGS.policy)) await context.clock.yield();
  }
  return found;
}

export function accessReport(context: AccessContext, bucket: Bucket): BucketAccessReport {
  const { policy, acl, ownership, blocks, ignoresAcls, ignoresPublicAcls } = createAuthoriser(context).rulesOf(bucket);
  const ownBlocks = bucket.settings.get(ACCESS_SETTINGS.publicBlocks)?.split(',') ?? [];
  return {
    policy: bucket.settings.get(ACCESS_SETTINGS.policy) ?? null,
    policy_unreadable: policy === 'unreadable',
    acl: acl.grants.map(({ to, permission }) => ({
      grantee: typeof to === 'object' ? `user ${to.user}` : to,
      permission,
    })),
    acls_ignored: ignoresAcls,
    public_acls_ignored: ignoresPublicAcls,
    file_permissions: { users: checksUsers(bucket), public: obeysFilePermissions(bucket, 'public') },
    ownership: ownership ?? null,
    public_access_blocks: [...blocks],
    own_public_access_blocks: PUBLIC_BLOCKS.filter((block) => ownBlocks.includes(block)),
  };
}

/**
 * Validates a change, and returns the settings to store, in an order in which no crash leaves the bucket more open than
 * before or after.
 * @throws OperatingError EINVAL
 */
export function planAccessSettings(
  context: AccessContext,
  bucket: Bucket,
  change: AccessChange,
): [string, string | undefined][] {
  const { private: isPrivate } = change;
  const policy = change.policy && withoutByteOrderMark(change.policy);
  if (typeof policy === 'string' && isPublic(parsePolicy(policy, { kind: 'bucket', bucket: bucket.name }))) {
    const byServer = context.server?.block_public_access === true;
    if (byServer || (isPrivate ?? createAuthoriser(context).rulesOf(bucket).blocks.has('BlockPublicPolicy'))) {
      throw new OperatingError('EINVAL', 'the policy is public, and Block Public Access forbids that', {
        hint: byServer
          ? 'The server was enabled with --block-public-access.'
          : "--no-private switches the bucket's blocks off.",
      });
    }
  }

  const settings: [string, string | undefined][] = [];
  if (change.filePermissions === true) settings.push([ACCESS_SETTINGS.filePermissions, 'on']);
  if (change.acls === false) settings.push([ACCESS_SETTINGS.acls, 'off']);
  if (isPrivate === true) {
    settings.push([ACCESS_SETTINGS.publicBlocks, PUBLIC_BLOCKS.join(',')], [ACCESS_SETTINGS.acl, undefined]);
  }
  if (policy !== undefined) settings.push([ACCESS_SETTINGS.policy, policy ?? undefined]);
  if (isPrivate === false) settings.push([ACCESS_SETTINGS.publicBlocks, undefined]);
  if (change.acls === true) settings.push([ACCESS_SETTINGS.acls, 'on']);
  if (change.filePermissions === false) settings.push([ACCESS_SETTINGS.filePermissions, 'off']);
  if (change.release === true) settings.push([ACCESS_SETTINGS.hold, RELEASED]);
  return settings;
}
