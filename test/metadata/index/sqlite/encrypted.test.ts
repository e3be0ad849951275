/**
 * Tests the replicas of an encrypted pool: no file holds plaintext, and a page that fails authentication is damage
 * (I13).
 */
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { systemClock } from '../../../../src/base/async/clock.js';
import type { PoolKeys } from '../../../../src/base/crypto/pool-keys.js';
import { MiB } from '../../../../src/base/limits.js';
import { emptyLogPoint } from '../../../../src/metadata/index/kv/log-point.js';
import { ReplicaThreads } from '../../../../src/metadata/index/sqlite/replica-threads.js';
import { SqliteReplicaStore } from '../../../../src/metadata/index/sqlite/sqlite-durable.js';
import { isDamage } from '../../../../src/metadata/index/sqlite/sqlite-error.js';
import { SqliteFile, stageRows, INDEX_PAGE_BYTES as PAGE } from '../../../../src/metadata/index/sqlite/sqlite-file.js';
import { openWorkingReplica } from '../../../../src/metadata/index/sqlite/sqlite-working.js';
import { ENTRY_HEADER_BYTES, putEntry } from '../../../../src/metadata/index/sqlite/worker-jobs.js';
import type { DurableReplica } from '../../../../src/metadata/quorum/api/state-machine.js';
import { otherKeys, testCipher, testKeys } from '../../../base/crypto/ciphers.js';
import { run } from '../../../support/run.js';
import { silent, temporaryFolder } from '../engines.js';
import { FolderDisk } from '../folder-disk.js';
import { payloadOf, type Write } from '../payload.js';
import { flipBit } from '../rot.js';
import { writtenRun } from '../runs.js';
import { data, DIRECTORY, key } from './durable-place.js';

const SECRET = 'a secret';
const noPause = (): Promise<void> => Promise.resolve();
const rows = (count: number, bytes: number | undefined, from = 0): Write[] =>
  Array.from({ length: count }, (_, row) => ({
    key: key(from + row),
    value: bytes === undefined ? undefined : Buffer.alloc(bytes, SECRET),
  }));

const root = await temporaryFolder();
t.teardown(() => rm(root, { recursive: true }));
const store = new SqliteReplicaStore({
  clock: systemClock,
  log: silent,
  threads: new ReplicaThreads(systemClock, testKeys),
});

/** Lists the files below a folder, each with whether it holds plaintext. */
function exposure(folder: string): Record<string, boolean> {
  const files = readdirSync(folder, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  return Object.fromEntries(
    files.map(({ parentPath, name }) => [name, readFileSync(join(parentPath, name)).includes(SECRET)]),
  );
}

function write(file: SqliteFile, writes: readonly Write[]): void {
  const payload = payloadOf(writes);
  const packed = Buffer.alloc(ENTRY_HEADER_BYTES + payload.length);
  putEntry(packed, 0, 1, payload);
  const contents = must(file.meta().contents, 'it has totals');
  file.writeStaged(stageRows(packed), contents, silent);
  file.setMeta(emptyLogPoint, contents);
}

function filled(path: string, keys: PoolKeys | undefined): SqliteFile {
  const file = new SqliteFile(path, 'durable', true, keys);
  file.begin();
  write(file, rows(50, 900));
  file.commit();
  return file;
}

function apply(replica: DurableReplica, writes: readonly Write[], cipher = testCipher('log')): Promise<void> {
  const point = must(replica.point, 'it stands');
  return replica.apply(writtenRun(new FolderDisk(join(root, 'logs')), point, [data(point, ...writes)], cipher));
}

t.test(
  'a plain and an encrypted file are open in one thread, and only the plain one and its journal show rows',
  async (t) => {
    const folder = t.testdir();
    const files = [filled(join(folder, 'plain'), undefined), filled(join(folder, 'sealed'), testKeys)];
    for (const file of files) file.begin();
    for (const file of files) write(file, rows(60, 500));
    t.same(exposure(folder), { plain: true, 'plain-journal': true, sealed: false, 'sealed-journal': false });
    t.ok(statSync(join(folder, 'sealed-journal')).size > 10 * PAGE);
    for (const file of files) file.rollback();
    for (const file of files) t.same(file.scan(key(0), key(99), 99, false), rows(50, 900));
    for (const file of files) file.close();
  },
);

t.test('a changed, swapped or foreign page is damage', async (t) => {
  const path = join(t.testdir(), 'sealed');
  for (const [name, keys] of [
    ['', testKeys],
    ['-other', otherKeys],
    ['-plain', undefined],
  ] as const) {
    filled(path + name, keys).close();
  }
  const good = readFileSync(path);
  const outcome = (bytes: Buffer): string => {
    writeFileSync(path, bytes);
    let file: SqliteFile | undefined;
    try {
      file = new SqliteFile(path, 'reading', false, testKeys);
      file.verifyPages(true);
      return file.verify(silent).rows === 50 ? 'intact' : 'wrong';
    } catch (error) {
      return isDamage(error) ? 'damaged' : String(error);
    } finally {
      file?.close();
    }
  };
  const flipped = (at: number): string => outcome(Buffer.from(good).fill(good.readUInt8(at) ^ 64, at, at + 1));
  const withPage = (source: Buffer, page: number): Buffer =>
    Buffer.from(good).fill(source.subarray(page * PAGE, (page + 1) * PAGE), 7 * PAGE, 8 * PAGE);
  t.equal(outcome(good), 'intact');
  // The library stores the first 24 bytes in plain text: a salt that a raw key does not use, and SQLite's page size and
  // modes.
  for (let at = 0; at < 24; at++) t.match(flipped(at), /^(intact|damaged)$/, `byte ${at}`);
  for (let at = 24; at < good.length; at += PAGE + 270) t.equal(flipped(at), 'damaged', `byte ${at}`);
  t.equal(outcome(withPage(good, 8)), 'damaged', 'another page');
  for (const name of ['-other', '-plain']) {
    t.equal(outcome(withPage(readFileSync(path + name), 7)), 'damaged', `a page of the file${name}`);
    t.equal(outcome(readFileSync(path + name)), 'damaged', `the file${name}`);
  }
});

t.test('replicas are filled, copied, repaired and shrunk without plaintext', async (t) => {
  const replica = await store.open(new FolderDisk(join(root, 'disk')), DIRECTORY);
  const path = join(root, 'disk', DIRECTORY, 'replica.sqlite');
  const working = await openWorkingReplica({
    directory: join(root, 'state'),
    bootId: 'b',
    clock: systemClock,
    log: silent,
    keys: testKeys,
  });
  t.teardown(() => Promise.all([replica.close(), working.close()]).then(silent));
  for (let from = 0; from < 600; from += 100) await apply(replica, rows(100, 9000, from));
  await t.rejects(apply(replica, rows(1, 5), testCipher('log', otherKeys)), { code: 'EBADMSG' }, 'a forged entry');
  await working.rebuildFrom(replica);
  working.apply(data(must(working.point, 'it follows'), ...rows(1, 77)));
  await working.flush();
  const view = working.view();
  t.equal(view.get(key(599))?.length, 9000);
  view.close();

  flipBit(path, 100 * PAGE + 1);
  t.ok(await replica.verify(noPause), 'damage is found');
  await working.lendCopy(async (copy) => {
    await replica.rebuildFrom(copy);
    const files = exposure(root);
    t.has(files, {
      'replica.sqlite': false,
      'working-b.sqlite': false,
      'working-b.sqlite-wal': false,
      'working-b.sqlite.copy': false,
    });
    t.notOk(Object.values(files).includes(true));
  });
  t.equal(await replica.verify(noPause), undefined, 'and repaired');

  await apply(replica, rows(590, undefined));
  while (await replica.shrink());
  t.ok(statSync(path).size < 2 * MiB);
  t.equal(await replica.verify(noPause), undefined);
});

t.test('a full disk is not damage', { skip: process.geteuid?.() !== 0 && 'mounting needs root' }, async (t) => {
  const folder = await temporaryFolder();
  await run('mount', ['-t', 'tmpfs', '-o', 'size=1m', 'tmpfs', folder]);
  const replica = await store.open(new FolderDisk(folder), DIRECTORY);
  t.teardown(async () => {
    await replica.close();
    await run('umount', [folder]);
    await rm(folder, { recursive: true });
  });
  await apply(replica, rows(100, 6000));
  const { point } = replica;
  await t.rejects(apply(replica, rows(100, 6001)), { code: 'ENOSPC' }, 'no room for the journal');
  await t.rejects(apply(replica, rows(100, 6000, 100)), { code: 'ENOSPC' }, 'no room for new pages');
  t.same(replica.point, point);
  await apply(replica, rows(5, undefined));
  t.equal(await replica.verify(noPause), undefined);
});
