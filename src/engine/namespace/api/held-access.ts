/**
 * The hold on a bucket that has arrived in a mirror or a restore (I17, I24). While it lasts, the bucket's owner, policy
 * and ACLs give nothing to the public, and nothing to a user who only has the name of one of the sender's. The hold
 * belongs to this pool, and never travels with the bucket.
 */
import type { BucketRow } from '../../../metadata/index/schema/bucket-rows.js';
import { ACCESS_SETTINGS } from './access-settings.js';

/**
 * The setting is HELD, followed by the users who are known to be the ones that the bucket means, each after a space. It
 * is RELEASED once the operator has ended the hold. IDLE stands for a hold that had nothing to withhold at a promotion,
 * and returns with the next change that the bucket receives.
 */
export const HOLD_SETTING = ACCESS_SETTINGS.hold;
export const HELD = 'held';
export const RELEASED = 'released';
export const IDLE = 'idle';

type HeldBucket = Pick<BucketRow, 'owner' | 'settings'>;

export function isAccessHeld({ settings }: Pick<BucketRow, 'settings'>): boolean {
  const hold = settings.get(HOLD_SETTING);
  return hold !== undefined && hold !== RELEASED && hold !== IDLE;
}

const trustedUsers = ({ settings }: Pick<BucketRow, 'settings'>): string[] =>
  (settings.get(HOLD_SETTING) ?? HELD).split(' ').slice(1);

/** Returns true if the hold keeps a bucket's grants from a user. Undefined stands for any other sender. */
export function isWithheld(bucket: Pick<BucketRow, 'settings'>, user: string | undefined): boolean {
  return isAccessHeld(bucket) && (user === undefined || !trustedUsers(bucket).includes(user));
}

/** Returns the owner, unless the hold keeps the bucket from that user. */
export const effectiveOwner = (bucket: HeldBucket): string => (isWithheld(bucket, bucket.owner) ? '' : bucket.owner);

/** A policy or an ACL is JSON, in which the name of a user is a whole text, or ends the ARN of a user. */
export function listNamedUsers(json = ''): string[] {
  return [...json.matchAll(/(?:"|:user\\?\/)([\w+=,.@-]+)"(?!\s*:)/g)].map(([, name = '']) => name);
}

/** Returns the hold that also trusts those of these users whom the bucket's owner, policy or ACL names. */
export function holdTrusting(bucket: HeldBucket, isTrusted: (user: string) => boolean): string {
  const { owner, settings } = bucket;
  const inPolicy = listNamedUsers(settings.get(ACCESS_SETTINGS.policy));
  const inAcl = listNamedUsers(settings.get(ACCESS_SETTINGS.acl));
  const named = [owner, ...inPolicy, ...inAcl].filter((user) => user !== '' && isTrusted(user));
  return [HELD, ...new Set([...trustedUsers(bucket), ...named])].join(' ');
}

/** Returns a bucket with another hold, or with none. */
export function withHold<Row extends Pick<BucketRow, 'settings'>>(bucket: Row, hold: string | undefined): Row {
  const settings = new Map(bucket.settings);
  if (hold === undefined) settings.delete(HOLD_SETTING);
  else settings.set(HOLD_SETTING, hold);
  return { ...bucket, settings };
}

/** Returns true if the bucket is held, and has an owner, a policy or ACLs on which that may have an effect. */
export function withholdsAccess(bucket: HeldBucket): boolean {
  const { policy, acl, objectAcls } = ACCESS_SETTINGS;
  const mayGrant = [policy, acl, objectAcls].some((name) => bucket.settings.has(name));
  return isAccessHeld(bucket) && (mayGrant || effectiveOwner(bucket) !== bucket.owner);
}

/**
 * Returns a deleted bucket as it comes back. Nobody knows which grants had ended, so it trusts only its owner. To
 * delete the bucket of a published directory takes the files from the owner too.
 */
export function heldAfterDeletion(bucket: BucketRow): BucketRow {
  const isTrusted = (user: string): boolean => bucket.madeDirectory && user === effectiveOwner(bucket);
  const hold = holdTrusting(withHold(bucket, undefined), isTrusted);
  const held = withHold(bucket, hold);
  return withholdsAccess(held) ? held : bucket;
}

export const heldAccessText = (bucket: string): string =>
  `The bucket "${bucket}" gives nothing to the public, or to users who did not come with it, ` +
  `until you run "ostraka bucket set POOL ${bucket} --release".`;
