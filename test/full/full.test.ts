/**
 * Runs every operation of the mount, the S3 API and the console's file routes against full quotas and a full pool. What
 * adds must be refused and leave nothing behind, and all else must work.
 */
import { S3ServiceException } from '@aws-sdk/client-s3';
import t, { type Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { OperatingError } from '../../src/base/errors.js';
import { ROUTES } from '../../src/frontend/s3/operations/routes.js';
import { decodeSnapshotTotals } from '../../src/metadata/index/schema/snapshot-rows.js';
import { TABLES } from '../../src/metadata/index/schema/tables.js';
import { countedUsage } from '../../src/engine/namespace/transactions/quotas.js';
import { checkRows } from '../engine/namespace/check.js';
import { collect, openPool, ROOT, rowsByTable, type Pool } from '../engine/namespace/fixture.js';
import { longOnly } from '../support/tier.js';
import { ServedRig } from '../frontend/s3/operations/fixture.js';
import { MOUNT_CASES } from './mount-cases.js';
import { COMMAND_CASES, CONSOLE_CASES, fileRoutes } from './operator-cases.js';
import { Place, type Case, type Need } from './rig.js';
import { S3_CASES } from './s3-cases.js';

interface Limit {
  readonly code: 'EDQUOT' | 'ENOSPC';
  readonly refuses: readonly Need[];
  readonly impose: (pool: Pool) => Promise<unknown> | number;
}

const used = ({ namespace }: Pool): ReturnType<typeof countedUsage> =>
  countedUsage(must(namespace.metadataStore.quotas.get(ROOT), 'it is set'));

const LIMITS = {
  'a quota full of bytes': {
    code: 'EDQUOT',
    refuses: ['bytes'],
    impose: (pool) => pool.namespace.setQuota(ROOT, { bytesMax: used(pool).bytes }),
  },
  'a quota full of inodes': {
    code: 'EDQUOT',
    refuses: ['inodes'],
    impose: (pool) => pool.namespace.setQuota(ROOT, { inodesMax: used(pool).inodes }),
  },
  'an exceeded quota': {
    code: 'EDQUOT',
    refuses: ['bytes', 'inodes', 'unexceeded'],
    impose: ({ namespace }) => namespace.setQuota(ROOT, { bytesMax: 1, inodesMax: 1 }),
  },
  'a full pool': { code: 'ENOSPC', refuses: ['space'], impose: ({ storage }) => (storage.capacityBytes = 0) },
  'a full index': { code: 'ENOSPC', refuses: ['space', 'index'], impose: ({ storage }) => (storage.indexRoom = 0) },
} as const satisfies Record<string, Limit>;

interface Variant {
  readonly versioned: boolean;
  readonly snapshot: boolean;
}

const CASES = [MOUNT_CASES, S3_CASES, CONSOLE_CASES, COMMAND_CASES]
  .flatMap((table) => Object.entries(table))
  .flatMap(([operation, cases]) =>
    Object.entries(cases).map(([name, each]) => [`${operation} ${name}`.trim(), each] as const),
  );

const S3_CODES: Readonly<Record<string, string>> = { QuotaExceeded: 'EDQUOT', InsufficientStorage: 'ENOSPC' };

async function outcomeOf(operation: () => unknown): Promise<string> {
  try {
    await operation();
    return 'works';
  } catch (error) {
    if (error instanceof S3ServiceException) return S3_CODES[error.name] ?? error.name;
    if (error instanceof OperatingError) return error.code;
    throw error;
  }
}

function expectedOf({ needs, versioned = [] }: Case, limit: Limit, variant: Variant): string {
  const refused = [...limit.refuses, ...(variant.snapshot && limit.refuses.includes('index') ? ['saved'] : [])];
  return [...needs, ...(variant.versioned ? versioned : [])].some((need) => refused.includes(need))
    ? limit.code
    : 'works';
}

/**
 * Returns all that the pool holds. A refused operation may use up inode numbers, which are in the row of the counters.
 */
async function holdings(pool: Pool, { mayChange }: Case): Promise<string> {
  await pool.namespace.idle();
  await collect(pool);
  // The meter would otherwise change its rows in the background.
  await pool.namespace.meter.catchUp();
  const { inodes, usedBytes } = pool.namespace.status();
  const totals = [inodes, usedBytes, pool.storage.blobs.size].join();
  if (mayChange !== undefined) return totals;
  const tables = await rowsByTable(pool.index);
  tables.delete(String.fromCharCode(TABLES.counters));
  // An undo snapshot that a refused restore has deleted again uses up a slot.
  const [snapshotTotals] = tables.get(String.fromCharCode(TABLES.snapshotTotals)) ?? [];
  tables.delete(String.fromCharCode(TABLES.snapshotTotals));
  const savedBytes = snapshotTotals && decodeSnapshotTotals(snapshotTotals.value).savedBytes;
  const rows = [...tables.values()]
    .flat()
    .map(({ key, value }) => `${key.toString('latin1')}=${value.toString('latin1')}`);
  return [totals, savedBytes, ...rows].join('\n');
}

async function lift({ namespace, storage }: Pool): Promise<void> {
  storage.capacityBytes = 2 ** 40;
  storage.indexRoom = Infinity;
  await namespace.space.refresh();
  await namespace.setQuota(ROOT, { bytesMax: null, inodesMax: null });
  await namespace.quotas.settled();
  for (const { name } of namespace.snapshots.all()) await namespace.snapshots.delete(name);
  await namespace.snapshots.released();
}

async function runCases(t: Test, limit: Limit, variant: Variant): Promise<void> {
  const served = await ServedRig.open(t);
  const { pool } = served.objects;
  const { namespace } = pool;
  const wrong: string[] = [];
  for (const [at, [name, each]] of CASES.entries()) {
    if (each.onlyVersioned === true && !variant.versioned) continue;
    await lift(pool);
    const operation = await each.prepare(await Place.create(served, `case-${at}`, variant.versioned));
    if (variant.snapshot) await namespace.snapshots.create('before');
    await limit.impose(pool);
    await namespace.space.capacity();
    const expected = expectedOf(each, limit, variant);
    const before = expected === 'works' ? undefined : await holdings(pool, each);
    const outcome = await outcomeOf(operation);
    if (outcome !== expected) {
      wrong.push(`${name}: ${outcome}, and not ${expected}`);
    } else if (before !== undefined && before !== (await holdings(pool, each))) {
      wrong.push(`${name}: it has left something behind`);
    }
  }
  t.strictSame(wrong, []);
  await namespace.idle();
  await checkRows(pool.index);
  const reopened = await openPool(t, {
    storage: pool.storage.copy(),
    entries: pool.log.entries,
    epoch: 2,
    readOnly: true,
  });
  t.strictSame(used(reopened), used(pool), 'a new daemon finds the same usage');
}

t.test('every route has a case', async (t) => {
  t.strictSame(Object.keys(S3_CASES).sort(), [...[...ROUTES.values()].map(({ name }) => name), 'PostObject'].sort());
  const { routes } = fileRoutes((await openPool(t)).namespace);
  // A download from a backup reads its destination, and takes no space in the pool.
  const ofPool = routes.filter(({ path }) => !path.startsWith('/api/files/backup'));
  t.strictSame(Object.keys(CONSOLE_CASES).sort(), ofPool.map(({ method, path }) => `${method} ${path}`).sort());
});

const EVERYDAY = ['an exceeded quota', 'a full pool, with versioning, under a snapshot'];

for (const [name, limit] of Object.entries(LIMITS)) {
  for (const versioned of [false, true]) {
    for (const snapshot of [false, true]) {
      const title = `${name}${versioned ? ', with versioning' : ''}${snapshot ? ', under a snapshot' : ''}`;
      t.test(title, { skip: !EVERYDAY.includes(title) && longOnly }, (t) =>
        runCases(t, limit, { versioned, snapshot }),
      );
    }
  }
}
