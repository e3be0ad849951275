/**
 * The operations on the quotas of S3 users, uids and gids. Every partition of a cluster stores such a quota, with its
 * own usage.
 */
import * as v from 'valibot';
import { about, flag, integer, text } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import { parseQuotaOwner, type OwnerId } from '../../metadata/index/schema/quota-row.js';
import { QUOTA_KINDS, quotaUsageSchema, type QuotaUsage } from '../monitoring/api/quota-report.js';
import { isNearlyFull } from '../monitoring/api/quota-share.js';
import { quotaUsage } from '../monitoring/status/quota-usage.js';
import { userNamed } from '../../engine/objects/accounts/references.js';
import type { OperationContext } from '../api/operation-context.js';
import { nothing, operation, type Parsed } from '../api/operation.js';
import { pageFields, buildPage, pageSchema, type ListPage } from '../api/page.js';
import { OWNER_ID_MAX } from '../limits.js';

/** The request field for one limit of a quota. */
export const limitField = about(
  'Null means no limit, and an omitted limit is unchanged.',
  v.nullish(integer(0, Number.MAX_SAFE_INTEGER - 1)),
);

const ownerFields = {
  user: about('An S3 user. Give exactly one of `user`, `uid` and `gid`.', v.optional(text)),
  uid: v.optional(integer(0, OWNER_ID_MAX)),
  gid: v.optional(integer(0, OWNER_ID_MAX)),
};

function ownerOf(request: Parsed<typeof ownerFields>): OwnerId {
  const [owner, second] = (['user', 'uid', 'gid'] as const).flatMap((kind): OwnerId[] =>
    request[kind] === undefined ? [] : [`${kind}:${request[kind]}`],
  );
  return owner !== undefined && second === undefined
    ? owner
    : refuse('EINVAL', 'the request needs exactly one of "user", "uid" and "gid"');
}

/** Sorts by kind, and ids by their values. */
function keyOf({ kind, name }: QuotaUsage): string {
  const sortableName = kind === 'uid' || kind === 'gid' ? name.padStart(10, '0') : name;
  return `${QUOTA_KINDS.indexOf(kind)}:${sortableName}`;
}

/** Adds up what the partitions report of one quota. */
function total(first: QuotaUsage, shares: readonly QuotaUsage[], partitions: number): QuotaUsage {
  const sum = (field: 'bytes_used' | 'inodes_used'): number => shares.reduce((all, share) => all + share[field], 0);
  const agreeing = shares.filter(
    (share) => share.bytes_limit === first.bytes_limit && share.inodes_limit === first.inodes_limit,
  );
  const isPartial = first.kind !== 'bucket' && agreeing.length < partitions;
  const quota = { ...first, bytes_used: sum('bytes_used'), inodes_used: sum('inodes_used') };
  const progress = shares.some((share) => share.state === 'counting') ? 'counting' : 'active';
  const state = isPartial ? 'partial' : progress;
  return { ...quota, state, nearly_full: isNearlyFull(quota) };
}

function mergePages(pages: readonly ListPage<QuotaUsage>[], after: string): ListPage<QuotaUsage> {
  const all = pages.flatMap((page) => page.items);
  const distinct = new Map(all.toReversed().map((quota) => [keyOf(quota), quota]));
  const sharesOf = (key: string): QuotaUsage[] => all.filter((quota) => keyOf(quota) === key);
  const { items, next } = buildPage([...distinct.values()], keyOf, after, (quota) =>
    total(quota, sharesOf(keyOf(quota)), pages.length),
  );
  const last = items.at(-1);
  const hasMore = last !== undefined && pages.some((page) => page.next !== null);
  return { items, next: next ?? (hasMore ? keyOf(last) : null) };
}

/**
 * The quota of a deleted user stays, and can still be changed. A user who signs in through a provider has no account.
 */
function checkUser({ pool, store }: OperationContext, owner: OwnerId): void {
  const { kind, name } = parseQuotaOwner(owner);
  if (kind === 'user' && !name.startsWith('sso:') && !pool.namespace.metadataStore.ownerQuotas.rows.has(owner)) {
    userNamed(store.accounts, name);
  }
}

export const ownerQuotaOperations = [
  operation({
    name: 'quota-owner-set',
    summary: 'Limit the bytes and inodes of an S3 user, a uid or a gid',
    access: 'console',
    changes: true,
    request: { ...ownerFields, bytes: limitField, inodes: limitField },
    answer: nothing,
    audit: { fields: ['user', 'uid', 'gid', 'bytes', 'inodes'] },
    route: { merge: () => ({}) },
    async run(context, request) {
      const owner = ownerOf(request);
      checkUser(context, owner);
      await context.pool.namespace.ownerQuotas.set(owner, { bytesMax: request.bytes, inodesMax: request.inodes });
      return {};
    },
  }),
  operation({
    name: 'quota-owner-clear',
    summary: 'Remove the quota of an S3 user, a uid or a gid',
    access: 'console',
    changes: true,
    request: ownerFields,
    answer: v.object({ cleared: about('False if there was no such quota.', flag) }),
    audit: { fields: ['user', 'uid', 'gid'] },
    route: { merge: (answers) => ({ cleared: answers.some(({ cleared }) => cleared) }) },
    run: async ({ pool }, request) => ({ cleared: await pool.namespace.ownerQuotas.clear(ownerOf(request)) }),
  }),
  operation({
    name: 'quota-usage',
    summary: 'List the quotas of buckets, S3 users, uids and gids',
    access: 'console',
    changes: false,
    request: {
      ...pageFields,
      kind: about('Only quotas of this kind.', v.optional(v.picklist(['bucket', 'user', 'uid', 'gid']))),
      name: about('Only quotas with this name.', v.optional(text)),
    },
    answer: pageSchema(quotaUsageSchema),
    route: { merge: (pages, { after }) => mergePages(pages, after) },
    run({ pool }, { after, kind, name }) {
      const isWanted = (quota: QuotaUsage): boolean =>
        quota.kind !== 'directory' && quota.kind === (kind ?? quota.kind) && quota.name === (name ?? quota.name);
      const wanted = quotaUsage(pool.namespace.metadataStore, 'localUsage').filter(isWanted);
      return buildPage(wanted, keyOf, after, (quota) => quota);
    },
  }),
];
