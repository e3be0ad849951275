/** Tests that a process which takes over a mount finishes what the crashed one had accepted, exactly once. */
import { cp, mkdir, readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { systemRandom } from '../../../src/base/async/clock.js';
import { createCipher } from '../../../src/base/crypto/message-cipher.js';
import { PoolKeys } from '../../../src/base/crypto/pool-keys.js';
import { MOUNT_RECORD_BYTES, MountRecord } from '../../../src/cluster/files/mount/mount-record.js';
import { MountTakeover } from '../../../src/cluster/files/mount/takeover.js';
import type { FileCaller } from '../../../src/engine/namespace/api/namespace.js';
import { codeOf, O_RDWR, root, ROOT } from '../../engine/namespace/fixture.js';
import { O_APPEND, Partition, type File, type TestMount } from './partition.js';

const keys = new PoolKeys(Buffer.alloc(32, 7));
const request = (number: number): FileCaller => ({ ...root, appends: true, number: () => number });
const placeIn = (folder: string) => ({ folder, cipher: createCipher('mount-journal', { keys, random: systemRandom }) });

async function crashable(t: Test, hasJournal: boolean) {
  const partition = await Partition.create(t);
  const folder = join(t.testdir(), 'first');
  await mkdir(folder);
  const memory = new ArrayBuffer(MOUNT_RECORD_BYTES);
  const first = await partition.mount({ record: new MountRecord(systemRandom, memory) });
  if (hasJournal) first.namespace.partitions.inodes.journal.place = placeIn(folder);
  const crash = async (files: readonly File[]): Promise<TestMount> => {
    first.cut();
    await cp(folder, `${folder}-copy`, { recursive: true });
    const record = new MountRecord(systemRandom, memory.slice(0));
    await partition.replaceLeader();
    const next = partition.unconnectedMount({ record });
    const takeover = new MountTakeover(next.namespace.partitions, record);
    const open = files.map(([ino, handle]) => ({ ino, handle, writes: true, linkable: false }));
    await partition.pass(takeover.reopen(open, 0));
    next.namespace.partitions.inodes.journal.place = placeIn(`${folder}-copy`);
    await takeover.restoreWrites();
    return next;
  };
  return { partition, first, folder, crash };
}

void t.test('unsaved writes, locks and unanswered changes survive', async (t) => {
  const { partition, first, folder, crash } = await crashable(t, true);
  const log = await first.create('log', O_RDWR | O_APPEND);
  await first.lock(log);
  partition.hang();
  await first.namespace.write(...log, 0, Buffer.from('committed\n'), request(2));
  first.namespace.fsync(...log)?.catch(() => undefined);
  first.namespace.mkdir(ROOT, 'directory', 0o755, request(4)).catch(() => undefined);
  await partition.advance(200);
  await first.namespace.write(...log, 0, Buffer.from('unsent\n'), request(6));
  const names = await readdir(folder);
  t.equal(names.length, 2);
  for (const name of names) t.notMatch(await readFile(join(folder, name), 'latin1'), /committed|unsent/, 'I13');

  const next = await crash([log]);
  await partition.pass(next.namespace.mkdir(ROOT, 'directory', 0o755, request(4)));
  await next.namespace.write(...log, 0, Buffer.from('unsent\n'), request(6));
  await next.namespace.write(...log, 0, Buffer.from('new\n'), request(8));
  await partition.pass(Promise.resolve(next.namespace.flush(...log)));
  t.equal(await next.read(log), 'committed\nunsent\nnew\n');
  t.same(await readdir(`${folder}-copy`), []);

  const other = await partition.mount();
  const file = await other.open(log[0], O_RDWR);
  t.equal(await codeOf(() => other.lock(file)), 'EAGAIN');
  await next.namespace.shared.unlockAll(...log, 1n);
  t.equal(await codeOf(() => other.lock(file)), 'none');
});

void t.test('I8: a writer learns of writes that the journal lacks', async (t) => {
  const { partition, first, crash } = await crashable(t, false);
  const file = await first.create('file');
  await first.write(file, 0, 'lost');
  const next = await crash([file]);
  t.equal(await partition.pass(codeOf(() => next.write(file, 4, 'after a gap'))), 'EIO');
  t.equal(await partition.pass(codeOf(() => next.namespace.flush(...file))), 'EIO');
  t.equal(await next.read(file), '');
});

void t.test('I8: a writer learns of a batch that has failed before the crash', async (t) => {
  const { partition, first, crash } = await crashable(t, true);
  const file = await first.create('file');
  const innocent = await first.create('innocent');
  partition.pool.storage.failStores = { count: 1, code: 'EIO' };
  await first.write(file, 0, 'x'.repeat(20_000));
  await first.namespace.syncAll();
  await first.write(innocent, 0, 'kept');
  const next = await crash([file, innocent]);
  t.equal(await partition.pass(codeOf(() => next.namespace.flush(...file))), 'EIO');
  t.equal(await partition.pass(codeOf(() => next.namespace.flush(...innocent))), 'none');
  t.equal(await next.read(innocent), 'kept');
});
