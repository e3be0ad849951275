/** Tests that no call succeeds as if writes were saved that a mount has accepted and then lost (I8). */
import t, { type Test } from 'tap';
import { KiB } from '../../../src/base/limits.js';
import { SESSION_MS, RECEIPTS_MS } from '../../../src/cluster/files/leader/sessions.js';
import { RENEWAL_MS } from '../../../src/cluster/files/limits.js';
import { finishRestore } from '../../../src/engine/durability/recover/restore.js';
import { codeOf, O_RDWR, root } from '../../engine/namespace/fixture.js';
import { O_APPEND, Partition, type File } from './partition.js';

const OLD = 'old';
const LOST = 'a'.repeat(20 * KiB);
const LOST_END = OLD.length + LOST.length;

/** Returns a file with a write that the mount has accepted, and that its leader will fail to store. */
async function doomedWrite(t: Test, offset: number | 'end') {
  const partition = await Partition.create(t);
  const mount = await partition.mount();
  const { namespace } = mount;
  const file = await mount.create('file', offset === 'end' ? O_RDWR | O_APPEND : O_RDWR);
  await mount.write(file, offset === 'end' ? offset : 0, OLD);
  await namespace.fsync(...file);
  partition.pool.storage.failStores = { count: 1, code: 'EIO' };
  await mount.write(file, offset, LOST);
  const lose = (): Promise<string> => codeOf(() => namespace.syncAll());
  return {
    mount,
    file,
    lose,
    write: (at: number | 'end', text: string, target = file) => codeOf(() => mount.write(target, at, text)),
    fsync: (target: File = file) => codeOf(() => namespace.fsync(...target)),
    close: (target: File = file) => codeOf(() => namespace.flush(...target)),
  };
}

void t.test('fsync of a descriptor for reading reports the loss', async (t) => {
  const { mount, file, fsync, close } = await doomedWrite(t, OLD.length);
  const reader = await mount.open(file[0]);
  t.equal(await close(reader), 'none');
  t.equal(await fsync(reader), 'EIO');
  t.equal(await fsync(), 'EIO', 'the writer learns of it too');
});

void t.test('a later descriptor reports a loss until an fsync has', async (t) => {
  const { mount, file, lose, write, fsync, close } = await doomedWrite(t, OLD.length);
  await lose();
  const second = await mount.open(file[0], O_RDWR);
  t.same([await write(0, 'new', second), await close(second)], ['none', 'none']);
  t.same([await fsync(second), await fsync(second)], ['EIO', 'none']);
  t.equal(await fsync(await mount.open(file[0])), 'none');
});

void t.test("a child's close does not take the error from fsync", async (t) => {
  const { mount, file, lose, write, fsync, close } = await doomedWrite(t, 'end');
  await lose();
  t.equal(await close(), 'EIO');
  t.equal(await write('end', 'er'), 'EIO');
  t.same([await close(), await close()], ['EIO', 'none']);
  t.equal(await write('end', 'er'), 'none');
  t.same([await fsync(), await fsync()], ['EIO', 'none']);
  t.equal(await mount.read(file), 'older');
});

void t.test('a file gains no gap until the lost range is written again', async (t) => {
  const { mount, file, lose, write, fsync } = await doomedWrite(t, OLD.length);
  await lose();
  t.equal(await fsync(), 'EIO');
  t.equal(await write(LOST_END, 'next'), 'EIO');
  t.equal(await write(OLD.length, LOST.slice(1)), 'none');
  t.equal(await write(LOST_END, 'next'), 'EIO', 'one byte is still missing');
  t.equal(await fsync(), 'EIO', 'fsync reports a refused write too');
  t.equal(await write(LOST_END - 1, 'a'), 'none');
  t.equal(await write(LOST_END + 1, 'next'), 'none', 'this hole is wanted');
  t.equal(await fsync(), 'none');
  t.equal(await mount.read(file), `${OLD}${LOST}\0next`);
});

void t.test('a truncation lets the writer continue anywhere', async (t) => {
  const { mount, file, lose, write, fsync } = await doomedWrite(t, OLD.length);
  await lose();
  t.equal(await fsync(), 'EIO');
  await mount.namespace.setattr(file[0], { size: 1 }, root, file[1]);
  t.same([await write(2, 'd'), await fsync()], ['none', 'none']);
  t.equal(await mount.read(file), 'o\0d');
});

void t.test('a recovery of the index fails a writer without locks, but a long outage does not', async (t) => {
  const partition = await Partition.create(t);
  const mount = await partition.mount();
  const file = await mount.create('file');
  const reader = await mount.open(file[0]);
  const saveCode = (text: string): Promise<string> =>
    partition.pass(codeOf(() => mount.write(file, 0, text).then(() => mount.namespace.fsync(...file))));

  mount.cut();
  await partition.advance(SESSION_MS + 2 * RENEWAL_MS);
  await partition.clock.advance(RECEIPTS_MS);
  mount.heal();
  t.equal(await saveCode('one'), 'none');

  mount.cut();
  const unanswered = saveCode('two');
  await finishRestore(partition.pool.index, 1);
  await partition.replaceLeader();
  mount.heal();
  t.equal(await unanswered, 'EIO');
  t.equal(await saveCode('two'), 'EIO');
  t.equal(await partition.pass(mount.read(reader)), 'one');
  t.equal(await partition.pass(codeOf(() => mount.namespace.fsync(...reader))), 'EIO');
});
