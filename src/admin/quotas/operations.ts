/** The operations on the quotas of directory trees. */
import * as v from 'valibot';
import { about, text, count, type Infer, integer } from '../../base/data/schemas.js';
import { OperatingError } from '../../base/errors.js';
import { toText } from '../../namespace/objects/keys.js';
import { usageOf, type Quota } from '../../namespace/transactions/quotas.js';
import { directoryPaths } from '../../pool/jobs/inode-paths.js';
import type { Pool } from '../../pool/pool.js';
import type { Host } from '../api/host.js';
import { operation } from '../api/operation.js';
import { placeFields, findPlace } from '../api/paths.js';

/** The most quotas in one answer. */
const PAGE_QUOTAS = 500;

/** A quota as `ostraka quota --json` prints it. */
export const quotaReportSchema = v.object({
  path: about("The path of the quota's directory.", text),
  directory: count,
  /** counting: the existing usage is still being counted, and the limits apply to what has been counted so far. */
  state: v.picklist(['active', 'counting']),
  bytes_used: count,
  bytes_limit: about('null: no limit.', v.nullable(count)),
  inodes_used: count,
  inodes_limit: v.nullable(count),
});
export type QuotaReport = Infer<typeof quotaReportSchema>;

export const quotaAnswerSchema = v.object({
  quotas: v.array(quotaReportSchema),
  next: about('The value of `from` for the next page, or null after the last page.', v.nullable(count)),
});
export type QuotaAnswer = Infer<typeof quotaAnswerSchema>;

async function clear({ namespace }: Pool, ino: number): Promise<void> {
  try {
    await namespace.clearQuota(ino);
  } catch (error) {
    if (!(error instanceof OperatingError) || error.code !== 'ENODATA') throw error;
    throw new OperatingError('ENOENT', error.message, { hint: '"ostraka quota show DIR" lists the quotas that apply to a directory.' });
  }
}

async function list(host: Host, from: number): Promise<QuotaAnswer> {
  const { quotas } = host.pool.namespace.metadataStore;
  const behind = quotas
    .all()
    .filter(([quota, { state }]) => quota >= from && state !== 'clearing')
    .sort(([a], [b]) => a - b);
  const page = behind.slice(0, PAGE_QUOTAS);
  return { quotas: await reports(host, page), next: behind[PAGE_QUOTAS]?.[0] ?? null };
}

async function reports({ pool, mount, clock }: Host, rows: readonly [number, Quota][]): Promise<QuotaReport[]> {
  const [mountpoint, directories] = [mount?.mountpoint, rows.map(([quota]) => quota)];
  const paths = await directoryPaths(pool.index, clock, directories);
  return rows.map(([quota, row]) => {
    const path = paths.get(quota);
    const below = path === undefined ? `?/#${quota}` : toText(path);
    return {
      path: below === '' ? (mountpoint ?? '/') : `${mountpoint ?? ''}/${below}`,
      directory: quota,
      state: row.state === 'active' ? 'active' : 'counting',
      bytes_used: usageOf(row).bytes,
      bytes_limit: row.bytesMax ?? null,
      inodes_used: usageOf(row).inodes,
      inodes_limit: row.inodesMax ?? null,
    };
  });
}

async function around(host: Host, ino: number): Promise<QuotaAnswer> {
  return { quotas: await reports(host, await host.pool.namespace.quotasAround(ino)), next: null };
}

const limit = about('Null means no limit, and an omitted limit is unchanged.', v.nullish(integer(0, Number.MAX_SAFE_INTEGER - 1)));

export const quotaOperations = [
  operation({
    name: 'quota-set',
    summary: 'Limit the bytes and inodes in a directory tree',
    access: 'token',
    changes: true,
    request: { ...placeFields, bytes: limit, inodes: limit },
    answer: quotaAnswerSchema,
    audit: { fields: ['path', 'ino', 'bytes', 'inodes'] },
    async run(host, request) {
      const { ino } = await findPlace(host.pool, request);
      await host.pool.namespace.setQuota(ino, { bytesMax: request.bytes, inodesMax: request.inodes });
      await host.pool.index.durable();
      return around(host, ino);
    },
  }),
  operation({
    name: 'quota-show',
    summary: 'List the quotas that apply to a file or directory, innermost first',
    access: 'console',
    changes: false,
    request: placeFields,
    answer: quotaAnswerSchema,
    run: async (host, place) => around(host, (await findPlace(host.pool, place)).ino),
  }),
  operation({
    name: 'quota-list',
    summary: 'List all quotas',
    access: 'token',
    changes: false,
    request: { from: about('The `next` of the previous page.', v.optional(integer(0), 0)) },
    answer: quotaAnswerSchema,
    run: (host, { from }) => list(host, from),
  }),
  operation({
    name: 'quota-clear',
    summary: "Remove a directory's own quota",
    access: 'token',
    changes: true,
    request: placeFields,
    answer: v.object({ ...quotaAnswerSchema.entries, directory: about("The directory's inode number.", v.optional(count)) }),
    audit: { fields: ['path', 'ino'] },
    async run({ pool }, place) {
      const { ino } = await findPlace(pool, place);
      await clear(pool, ino);
      await pool.index.durable();
      return { quotas: [], next: null, directory: ino };
    },
  }),
];
