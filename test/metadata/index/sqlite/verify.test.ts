/** Replicas of any size are verified in steps while they are written, and a damaged one is never copied (I6). */
import { readFileSync, statSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import Database from 'better-sqlite3';
import t, { type Test } from 'tap';
import { must } from '../../../../src/base/assert.js';
import { systemClock } from '../../../../src/base/async/clock.js';
import { MiB } from '../../../../src/base/limits.js';
import { emptyLogPoint } from '../../../../src/metadata/index/kv/log-point.js';
import { REPLICA_CHECK_BYTES_MAX } from '../../../../src/metadata/index/limits.js';
import { SqliteReplicaStore } from '../../../../src/metadata/index/sqlite/sqlite-durable.js';
import { SqliteFile, stageRows, INDEX_PAGE_BYTES } from '../../../../src/metadata/index/sqlite/sqlite-file.js';
import { openWorkingReplica, type SqliteWorkingReplica } from '../../../../src/metadata/index/sqlite/sqlite-working.js';
import { emptyTally } from '../../../../src/metadata/index/sqlite/verifications.js';
import type { DurableReplica, LogEntry, LogPoint } from '../../../../src/metadata/quorum/api/state-machine.js';
import { until } from '../../../support/pool.js';
import { data, DIRECTORY, key, place, valueOf, type Place } from './durable-place.js';
import { silent, temporaryFolder } from '../engines.js';
import { packedEntry, payloadOf } from '../payload.js';
import { flipBit, overwrite, rot } from '../rot.js';
import { applyFrom } from '../runs.js';
import { longOnly } from '../../../support/tier.js';

const PER_ENTRY = 5000;
const noPause = (): Promise<void> => Promise.resolve();

/** Entries that write the even rows below `2 * rows`. */
function filling(rows = 20_000, value = valueOf, from: LogPoint = emptyLogPoint): LogEntry[] {
  const entries: LogEntry[] = [];
  for (let first = 0; first < rows; first += PER_ENTRY) {
    const writes = Array.from({ length: PER_ENTRY }, (_, at) => ({
      key: key(2 * (first + at)),
      value: value(2 * (first + at)),
    }));
    entries.push(data(entries.at(-1)?.point ?? from, ...writes));
  }
  return entries;
}

/** Writes that insert, change and delete rows all over the key space. */
function churn(round: number, rows: number): { key: Buffer; value: Buffer | undefined }[] {
  return Array.from({ length: 30 }, (_, at) => {
    const row = Math.floor((at * 2 * rows) / 30) + round;
    return { key: key(row), value: at % 3 === 0 ? undefined : valueOf(row + round + 1) };
  });
}

async function filled(test: Test, rows?: number): Promise<Place & { replica: DurableReplica }> {
  const at = await place(test);
  const replica = await at.store.open(at.disk, DIRECTORY);
  test.teardown(() => replica.close());
  await applyFrom(at.disk, replica, filling(rows));
  test.ok(statSync(at.file).size > REPLICA_CHECK_BYTES_MAX, 'it is too large to be verified when it is opened');
  return { ...at, replica };
}

async function working(test: Test, directory?: string, onFailed?: () => void): Promise<SqliteWorkingReplica> {
  const folder = directory ?? (await temporaryFolder());
  if (directory === undefined) test.teardown(() => rm(folder, { recursive: true }));
  const replica = await openWorkingReplica({
    directory: folder,
    bootId: 'boot',
    clock: systemClock,
    log: silent,
    onFailed,
  });
  test.teardown(() => replica.close());
  if (directory !== undefined) return replica;
  await replica.rebuildFrom(undefined);
  for (const entry of filling()) replica.apply(entry);
  await replica.flush();
  return replica;
}

function withDatabase(path: string, sql: string): void {
  const db = new Database(path);
  db.exec(sql);
  db.close();
}

const loseRow = (path: string): void =>
  withDatabase(path, `DELETE FROM kv WHERE key = x'${key(20_000).toString('hex')}'`);

t.test('a tally follows the writes on both sides of its key', async (test) => {
  const { folder } = await place(test);
  const file = new SqliteFile(`${folder}/rows.sqlite`, 'durable', true);
  test.teardown(() => file.close());
  const contents = { rows: 0, sum: 0 };
  let tally = emptyTally();
  const write = (payload: Uint8Array, position: number): void => {
    const packed = packedEntry(position, payload);
    file.begin();
    tally = must(file.writeStaged(stageRows(packed), contents, () => undefined, [tally])[0], 'one tally');
    file.setMeta(emptyLogPoint, contents);
    file.commit();
  };
  write(must(filling(PER_ENTRY)[0], 'one entry').payload, 1);
  let steps = 0;
  for (
    let next = file.verifyNext(tally, () => undefined);
    next !== undefined;
    next = file.verifyNext(tally, () => undefined)
  ) {
    ({ tally } = next);
    steps++;
    write(payloadOf(churn(steps, PER_ENTRY - 100)), 2 * steps);
    write(payloadOf([{ key: Buffer.from(tally.through), value: undefined }]), 2 * steps + 1);
  }
  test.ok(steps > 5, `${steps} steps`);
  test.same({ rows: tally.rows, sum: tally.sum }, contents);
});

t.test('a durable replica is verified while batches are applied between the steps', async (test) => {
  const rows = 300_000;
  const { replica, disk, file } = await filled(test, rows);
  let batches = 0;
  const apply = (): Promise<void> => {
    batches++;
    return applyFrom(disk, replica, [data(must(replica.point, 'it stands'), ...churn(batches, rows))]);
  };
  test.same(await Promise.all([replica.verify(apply), replica.verify(noPause)]), [undefined, undefined]);
  test.ok(batches > statSync(file).size / MiB + 1, 'batches were applied during the walk too');
  test.ok(disk.calls.includes(`drop ${DIRECTORY}/replica.sqlite`), 'the page cache is dropped');
});

const damages: Record<string, readonly [(file: string) => void, RegExp]> = {
  'a flipped bit in a value': [(file) => rot(file, valueOf(30_000)), /does not match its checksum/],
  'a row that is gone': [loseRow, /19999 rows found, 20000 written/],
  'a flipped bit in the copy of a key that only a deletion reads': [
    (file) =>
      flipBit(file, readFileSync(file).lastIndexOf(key(30_000), readFileSync(file).indexOf(valueOf(30_000))) + 4),
    /a row has a column of the wrong type/,
  ],
  'a wrong count of free pages': [(file) => flipBit(file, 39), /freelist/i],
  'a damaged pointer map': [(file) => overwrite(file, INDEX_PAGE_BYTES + 50, Buffer.alloc(50, 3)), /ptr ?map/i],
  'a damaged header': [(file) => flipBit(file, 0), /not a database/],
  'a damaged schema': [(file) => rot(file, 'checksum INTEGER'), /no such column/],
};

for (const [name, [damage, message]] of Object.entries(damages)) {
  t.test(`${name} is found, and a copy repairs it`, async (test) => {
    const { replica, file } = await filled(test);
    const { replica: source } = await filled(test);
    test.equal(await replica.verify(noPause), undefined);
    damage(file);
    test.match(await replica.verify(noPause), message);
    test.match(replica.damage, message);
    await (await replica.prepareCopy(source)).install();
    test.equal(replica.damage, undefined);
    test.equal(await replica.verify(noPause), undefined);
  });
}

t.test('opening does not read a large replica, but one that was found damaged is not trusted again', async (test) => {
  const { replica, disk, file } = await filled(test);
  await replica.close();
  rot(file, valueOf(30_000));
  const store = new SqliteReplicaStore({ clock: systemClock, log: silent });
  const first = await store.open(disk, DIRECTORY);
  test.equal(first.point?.position, 4);
  test.match(await first.verify(noPause), /checksum/);
  await first.close();
  const second = await store.open(disk, DIRECTORY);
  test.equal(second.point, undefined);
  await second.close();
});

t.test('a damaged durable replica is not copied over a good one', async (test) => {
  const { replica: good } = await filled(test);
  const { replica: bad, file } = await filled(test);
  loseRow(file);
  await test.rejects(good.prepareCopy(bad), { code: 'EIO' });
  test.equal(await good.verify(noPause), undefined);
});

t.test('a durable replica is made from the working one while that is written', async (test) => {
  const source = await working(test);
  const { replica, disk, file } = await filled(test);
  const apply = (round: number): LogEntry => {
    const entry = data(must(source.point, 'it follows'), ...churn(round, 20_000));
    source.apply(entry);
    return entry;
  };
  apply(1);
  await source.lendCopy(async (copy) => {
    test.equal(copy.point.position, 5, 'the copy has what was applied before');
    const next = apply(2);
    await source.flush();
    await (await replica.prepareCopy(copy)).install();
    await applyFrom(disk, replica, [next]);
  });
  test.equal(replica.point?.position, 6);
  test.equal(readFileSync(file)[18], 1, 'it has no write-ahead file');
  test.same([await replica.verify(noPause), await source.verify(noPause)], [undefined, undefined]);
});

t.test('a working replica that has lost a row is found damaged, and lends no copy', async (test) => {
  const source = await working(test);
  loseRow(source.path);
  test.match(await source.verify(noPause), /19999 rows found/);
  await test.rejects(source.lendCopy(noPause), { code: 'EIO' });
});

t.test('a large working replica is verified at opening only if no other process can take over', async (test) => {
  const first = await working(test);
  const directory = first.path.replace(/\/[^/]*$/, '');
  withDatabase(first.path, 'PRAGMA wal_checkpoint(TRUNCATE)');
  test.ok(statSync(first.path).size > REPLICA_CHECK_BYTES_MAX);
  loseRow(first.path);
  test.equal((await working(test, directory, () => undefined)).point?.position, 4);
  test.equal((await working(test, directory)).point, undefined);
});

t.test('the totals of a working replica of format version 1 are counted when it is opened', async (test) => {
  const first = await working(test);
  withDatabase(first.path, 'UPDATE meta SET rows = NULL, sum = NULL');
  const second = await working(test, first.path.replace(/\/[^/]*$/, ''), () => undefined);
  test.equal(await second.verify(noPause), undefined);
  loseRow(first.path);
  test.match(await second.verify(noPause), /19999 rows found/);
});

t.test('an idle working replica frees its unused pages and its write-ahead file', { skip: longOnly }, async (test) => {
  const replica = await working(test);
  const rows = Array.from({ length: 600 }, (_, row) => key(1_000_000 + row));
  for (const each of rows) {
    replica.apply(data(must(replica.point, 'it follows'), { key: each, value: Buffer.alloc(60_000, 7) }));
  }
  await replica.flush();
  replica.apply(data(must(replica.point, 'it follows'), ...rows.map((each) => ({ key: each, value: undefined }))));
  await replica.flush();
  const bytes = (): number => statSync(replica.path).size + statSync(`${replica.path}-wal`).size;
  test.ok(bytes() > 30 * MiB);
  test.same(replica.get(key(2)), valueOf(2));
  await until('it has shrunk', () => Promise.resolve(bytes() < 4 * MiB), 60_000);
  test.equal(await replica.verify(noPause), undefined);
});
