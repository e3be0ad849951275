/** The operations on the quotas of directory trees. A bucket's quota is that of its directory. */
import * as v from 'valibot';
import { about, text, count, type Infer, integer } from '../../base/data/schemas.js';
import { OperatingError, refuse } from '../../base/errors.js';
import { SUBCODES } from '../../base/subcodes.js';
import { usageFields } from '../monitoring/api/quota-report.js';
import { quotaFigures } from '../monitoring/status/quota-usage.js';
import { toText } from '../../engine/objects/keys.js';
import type { Quota } from '../../engine/namespace/transactions/quotas.js';
import { directoryPaths } from '../../pool/jobs/inode-paths.js';
import { bucketNamed } from '../../pool/lifecycle/bucket-names.js';
import type { Pool } from '../../pool/pool.js';
import type { OperationContext } from '../api/operation-context.js';
import { operation, type Parsed } from '../api/operation.js';
import { placeFields, findPlace } from '../api/paths.js';
import { limitField, ownerQuotaOperations } from './owners.js';

/** The most quotas in one answer. */
const PAGE_QUOTAS = 500;

/** A quota as `ostraka quota --json` prints it. */
export const quotaReportSchema = v.object({
  path: about("The path of the quota's directory.", text),
  directory: count,
  /** counting: the existing usage is still being counted, and the limits apply to what has been counted so far. */
  state: v.picklist(['active', 'counting']),
  ...usageFields,
  bucket: about('The bucket whose directory this is, if any.', v.optional(text)),
});
export type QuotaReport = Infer<typeof quotaReportSchema>;

export const quotaAnswerSchema = v.object({
  quotas: v.array(quotaReportSchema),
  next: about('The value of `from` for the next page, or null after the last page.', v.nullable(count)),
});
export type QuotaAnswer = Infer<typeof quotaAnswerSchema>;

async function clear({ namespace }: Pool, ino: number, bucket: string | undefined): Promise<void> {
  try {
    await namespace.clearQuota(ino);
  } catch (error) {
    if (!(error instanceof OperatingError) || error.code !== 'ENODATA') throw error;
    if (bucket !== undefined) {
      refuse('ENOENT', `bucket "${bucket}" has no quota of its own`, '"ostraka quota list" shows all quotas.');
    }
    throw new OperatingError('ENOENT', error.message, {
      subcode: SUBCODES.notHere,
      hint: '"ostraka quota show DIR" lists the quotas that apply to a directory.',
    });
  }
}

async function list(context: OperationContext, from: number): Promise<QuotaAnswer> {
  const { quotas } = context.pool.namespace.metadataStore;
  const behind = quotas
    .all()
    .filter(([quota, { state }]) => quota >= from && state !== 'clearing')
    .sort(([a], [b]) => a - b);
  const page = behind.slice(0, PAGE_QUOTAS);
  return { quotas: await reports(context, page), next: behind[PAGE_QUOTAS]?.[0] ?? null };
}

async function reports(
  { pool, mount, clock }: OperationContext,
  rows: readonly [number, Quota][],
): Promise<QuotaReport[]> {
  const mountpoint = mount?.mountpoint;
  const directories = rows.map(([quota]) => quota);
  const paths = await directoryPaths(pool.index, clock, directories);
  return rows.map(([quota, row]) => {
    const path = paths.get(quota);
    const bucket = pool.namespace.metadataStore.buckets.get(quota);
    const below = path === undefined ? `?/#${quota}` : toText(path);
    const report: QuotaReport = {
      path: below === '' ? (mountpoint ?? '/') : `${mountpoint ?? ''}/${below}`,
      directory: quota,
      state: row.state === 'active' ? 'active' : 'counting',
      ...quotaFigures(row, pool.namespace.metadataStore.quotas.totalUsage(quota, row)),
    };
    return bucket === undefined ? report : { ...report, bucket: bucket.name };
  });
}

async function around(context: OperationContext, ino: number): Promise<QuotaAnswer> {
  const quotas = await context.pool.namespace.quotasAround(ino);
  return { quotas: await reports(context, quotas), next: null };
}

const holderFields = { ...placeFields, bucket: about('A bucket, in place of `path`.', v.optional(text)) };
type Holder = Parsed<typeof holderFields>;
const route = { bucket: ({ bucket }: Holder): string | undefined => bucket, otherwise: 'each' } as const;

async function inodeOf({ pool, store }: OperationContext, { bucket, ...place }: Holder): Promise<number> {
  if (bucket === undefined) return (await findPlace(pool, place)).ino;
  if (place.path !== undefined || place.ino !== undefined) {
    refuse('EINVAL', 'the request has both a bucket and a directory');
  }
  return bucketNamed(store, bucket).directory;
}

/** The other partitions of a split bucket copy the quota of its primary. */
async function changeable(context: OperationContext, holder: Holder): Promise<number> {
  const ino = await inodeOf(context, holder);
  const layout = context.pool.namespace.metadataStore.splitBuckets.get(ino);
  if (layout === undefined || layout.primary === context.cluster?.partition) return ino;
  return refuse(
    'EINVAL',
    'the directory is a part of a split bucket',
    `Name the bucket instead, with --bucket ${layout.name}.`,
  );
}

export const quotaOperations = [
  operation({
    name: 'quota-set',
    summary: 'Limit the bytes and inodes in a directory tree or a bucket',
    access: 'console',
    changes: true,
    request: { ...holderFields, bytes: limitField, inodes: limitField },
    route,
    answer: quotaAnswerSchema,
    audit: { fields: ['path', 'ino', 'bucket', 'bytes', 'inodes'] },
    async run(context, request) {
      const ino = await changeable(context, request);
      await context.pool.namespace.setQuota(ino, { bytesMax: request.bytes, inodesMax: request.inodes });
      await context.pool.index.durable();
      return around(context, ino);
    },
  }),
  operation({
    name: 'quota-show',
    summary: 'List the quotas that apply to a file or directory, innermost first',
    access: 'console',
    changes: false,
    request: holderFields,
    route,
    answer: quotaAnswerSchema,
    run: async (context, place) => around(context, await inodeOf(context, place)),
  }),
  operation({
    name: 'quota-list',
    summary: 'List the quotas of directories, including those of buckets',
    route: 'each',
    access: 'console',
    changes: false,
    request: { from: about('The `next` of the previous page.', v.optional(integer(0), 0)) },
    answer: quotaAnswerSchema,
    run: (context, { from }) => list(context, from),
  }),
  operation({
    name: 'quota-clear',
    summary: "Remove a directory's or a bucket's own quota",
    access: 'console',
    changes: true,
    request: holderFields,
    route,
    answer: v.object({
      ...quotaAnswerSchema.entries,
      directory: about("The directory's inode number.", v.optional(count)),
    }),
    audit: { fields: ['path', 'ino', 'bucket'] },
    async run(context, place) {
      const ino = await changeable(context, place);
      await clear(context.pool, ino, place.bucket);
      await context.pool.index.durable();
      return { quotas: [], next: null, directory: ino };
    },
  }),
  ...ownerQuotaOperations,
];
