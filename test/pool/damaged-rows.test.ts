/**
 * Damages each of the rows that are read when a pool opens. The pool must still open for reading and report the damage
 * if it refuses changes, and a check must repair it without losing a file. Nothing that such a row protects may be
 * freed.
 */
import t, { type Test } from 'tap';
import { rename } from 'node:fs/promises';
import { startKey } from '../../src/metadata/index/kv/keys.js';
import {
  countersKey,
  endangeredKey,
  freeKey,
  garbageKey,
  inodeKey,
  orphanKey,
  packableKey,
  stagedBlobKey,
  tableRange,
  TABLES,
  writeBackKey,
} from '../../src/metadata/index/schema/tables.js';
import { cleanStopKey, diskOutKey, keepUnknownKey, settingRowKey } from '../../src/metadata/index/schema/pool-rows.js';
import { decodeCounters, encodeNumber } from '../../src/metadata/index/schema/work-rows.js';
import { must } from '../../src/base/assert.js';
import { keepsUnknown } from '../../src/engine/durability/space/orphans.js';
import type { PoolCheckResult } from '../../src/pool/jobs/check-job.js';
import type { Pool } from '../../src/pool/pool.js';
import { reportPool } from '../../src/admin/monitoring/status/pool-report.js';
import { isJobActive } from '../../src/engine/durability/jobs/progress.js';
import { systemClock } from '../../src/base/async/clock.js';
import { byTier } from '../support/tier.js';
import { PoolRig, readFile, writeFile } from './pool-rig.js';

const GARBAGE = Buffer.from([0xff, 0xff, 0xff, 0xff, 1, 2, 3]);
const content = Buffer.alloc(300_000, 'what was written ');

interface Case {
  readonly name: string;
  readonly keys: readonly Buffer[];
  /** The row is taken away instead. */
  readonly missing?: true;
  /** The pool can be written all the same. */
  readonly writable?: true;
  /** What the index holds after the repair. */
  readonly then?: (pool: Pool, t: Test) => Promise<void>;
}

const raw = (table: number): Buffer => Buffer.concat([Buffer.from([table]), GARBAGE]);

const cases: readonly Case[] = [
  { name: 'the counters', keys: [countersKey()] },
  { name: 'counters that are gone', keys: [countersKey()], missing: true },
  { name: 'a cut that is not finished', keys: [garbageKey(2, 0)] },
  {
    name: 'contents to be dropped, and the key of one',
    keys: [garbageKey(2, 7), garbageKey(99, 0), raw(TABLES.garbage)],
  },
  {
    name: 'rows that nothing has to wait for',
    keys: [
      settingRowKey('commit-interval'),
      cleanStopKey(),
      keepUnknownKey(),
      diskOutKey(3),
      raw(TABLES.diskOut),
      startKey(TABLES.job).restText('scrub').end(),
      writeBackKey(77),
      stagedBlobKey(77, 5),
      orphanKey(99),
      packableKey(2),
      endangeredKey(12),
      freeKey(2 ** 33, 0),
    ],
    writable: true,
    then: async (pool, t) => {
      t.equal(await pool.index.get(freeKey(2 ** 33, 0)), undefined, 'this start searches for what it spoke of');
      t.equal(await keepsUnknown(pool.index), true, 'what a recovery keeps is kept until the operator says so');
    },
  },
];

/** Runs a check with repairs on a pool that is not in use. */
async function repaired(rig: PoolRig): Promise<PoolCheckResult> {
  const pool = await rig.open(true);
  await pool.jobs.request('check', 'start', { depth: 'headers', repair: true });
  while (isJobActive(pool.jobs.status('check'))) await systemClock.sleep(20);
  const { state, result, message } = pool.jobs.status('check');
  t.equal(state, 'done', message ?? '');
  await rig.close(pool);
  return result as PoolCheckResult;
}

for (const { name, keys, missing, writable, then } of byTier(cases.slice(0, 1), cases)) {
  void t.test(name, async (t) => {
    const rig = await PoolRig.create(t, 3);
    let pool = await rig.open();
    await writeFile(pool, 'file', content);
    const before = decodeCounters(must(await pool.index.get(countersKey()), 'counters'));
    await rig.close(pool);
    // Where nothing else writes: what is damaged now is what the next start finds.
    pool = await rig.open(true);
    await pool.index.transact(async (tx) => {
      for (const key of keys) {
        if (missing === true) tx.delete(key);
        else tx.put(key, GARBAGE);
      }
    });
    await pool.index.durable();
    await rig.close(pool);

    pool = await rig.open();
    const report = await reportPool({ pool, name: 'p', mountpoint: '/m', readOnly: false });
    t.ok((await readFile(pool, 'file')).equals(content), 'everything can be read');
    if (writable === true) {
      await writeFile(pool, 'more', content);
    } else {
      t.equal(report.state, 'read-only');
      t.match(report.messages.join(), /The pool is read-only: a row of the index is damaged .*ostraka check --repair/);
      await t.rejects(writeFile(pool, 'more', content), { code: 'EROFS' });
      await t.rejects(pool.jobs.start('scrub'), { code: 'EROFS' });
    }
    await rig.close(pool);

    const result = await repaired(rig);
    t.equal(result.left, 0, JSON.stringify(result));

    pool = await rig.open();
    t.equal(pool.readOnlyReason, undefined);
    t.ok((await readFile(pool, 'file')).equals(content));
    await writeFile(pool, 'after', content);
    const after = decodeCounters(must(await pool.index.get(countersKey()), 'counters'));
    t.ok(after.nextIno > before.nextIno, 'no number is given twice');
    t.ok((await readFile(pool, 'after')).equals(content));
    await then?.(pool, t);
    await rig.close(pool);
  });
}

void t.test('counters are recounted, past every number that something is left of', async (t) => {
  const rig = await PoolRig.create(t, 3);
  let pool = await rig.open();
  const ino = await writeFile(pool, 'file', content);
  await rig.close(pool);
  pool = await rig.open(true);
  const before = decodeCounters(must(await pool.index.get(countersKey()), 'counters'));
  await pool.index.transact(async (tx) => {
    // What is left of a file that is gone; and a key that no pool can have.
    tx.put(garbageKey(ino + 500, 0), encodeNumber(0));
    tx.put(garbageKey(2 ** 52, 0), encodeNumber(0));
    tx.put(countersKey(), GARBAGE);
  });
  await pool.index.durable();
  await rig.close(pool);
  t.equal((await repaired(rig)).left, 0);
  pool = await rig.open(true);
  const after = decodeCounters(must(await pool.index.get(countersKey()), 'counters'));
  t.same(after, { ...before, nextIno: ino + 501 });
  t.ok(await pool.index.get(inodeKey(ino)));
  await rig.close(pool);
});

void t.test('a file is read again whose row said where it is, also without one of the disks', async (t) => {
  const rig = await PoolRig.create(t, 3);
  let pool = await rig.open();
  await writeFile(pool, 'file', content);
  await writeFile(pool, 'other', content);
  await rig.close(pool);
  pool = await rig.open(true);
  const [row] = await pool.index.scan(tableRange(TABLES.blob, 1));
  await pool.index.transact((tx) => {
    tx.put(must(row, 'the first blob').key, GARBAGE);
  });
  await pool.index.durable();
  await rig.close(pool);

  pool = await rig.open();
  await t.rejects(readFile(pool, 'file'));
  t.ok((await readFile(pool, 'other')).equals(content));
  await rig.close(pool);
  const away = must(rig.disks()[0], 'a disk');
  await rename(away, `${away}-away`);
  t.equal((await repaired(rig)).left, 0);
  pool = await rig.open();
  t.ok((await readFile(pool, 'file')).equals(content));
  await rig.close(pool);
  await rename(`${away}-away`, away);
  pool = await rig.open();
  await pool.jobs.start('heal');
  while (isJobActive(pool.jobs.status('heal'))) await systemClock.sleep(20);
  t.match(pool.jobs.status('heal'), { state: 'done', result: { whole: true, damagedRows: 0 } });
  t.ok((await readFile(pool, 'file')).equals(content));
  await rig.close(pool);
});
