/** Tests when the `fsync` of a large write waits for other large writes, so that they share one sync. */
import t from 'tap';
import { DIRECT_WRITE_BYTES_MIN } from '../../../../src/engine/namespace/limits.js';
import { SYNC_GATHER_MS_MAX } from '../../../../src/engine/namespace/write/commits.js';
import { ManualClock, settle } from '../../../data/disk/manual-clock.js';
import { O_RDWR, openPool, pattern, root, ROOT, type Test } from '../fixture.js';
import { MemoryStorage } from '../memory-storage.js';

const WINDOW = 2 * DIRECT_WRITE_BYTES_MIN;

/** Syncs a file of `bytes` that were written `ageMs` ago, while another file's window is being stored. */
async function syncBesideStream(test: Test, bytes: number, ageMs: number) {
  const clock = new ManualClock();
  const storage = new MemoryStorage(WINDOW);
  const settings = { writeBackBytesMax: 8 * WINDOW };
  const { namespace } = await openPool(test, { storage, clock, settings });
  const write = async (name: string, length: number) => {
    const { attributes, handle } = await namespace.create(ROOT, name, 0o644, O_RDWR, root);
    await namespace.write(attributes.ino, handle, 0, pattern(length, 1), root);
    await settle();
    return { ino: attributes.ino, handle };
  };
  const synced = await write('synced', bytes);
  await clock.advance(ageMs);
  storage.hold();
  const stream = await write('stream', WINDOW);
  const closed = namespace.flush(stream.ino, stream.handle);
  const state = { isSynced: false };
  const syncing = Promise.resolve(namespace.fsync(synced.ino, synced.handle)).then(() => (state.isSynced = true));
  await settle();
  const isSyncedAfter = async (ms: number): Promise<boolean> => {
    await clock.advance(ms);
    await settle();
    return state.isSynced;
  };
  const endStream = async (): Promise<void> => {
    storage.letGo();
    await Promise.all([closed, syncing]);
  };
  return { state, isSyncedAfter, endStream };
}

t.test('a large file waits until the other has been stored', async (t) => {
  const { state, endStream } = await syncBesideStream(t, WINDOW, 300);
  t.notOk(state.isSynced);
  await endStream();
  t.ok(state.isSynced);
});

for (const [ageMs, limitMs] of [
  [100, 100],
  [10_000, SYNC_GATHER_MS_MAX],
] as const) {
  t.test(`a file that has taken ${ageMs} ms waits for ${limitMs} ms at most`, async (t) => {
    const { isSyncedAfter, endStream } = await syncBesideStream(t, WINDOW, ageMs);
    t.notOk(await isSyncedAfter(limitMs - 1));
    t.ok(await isSyncedAfter(1));
    await endStream();
  });
}

t.test('a small file does not wait', async (t) => {
  const { state, endStream } = await syncBesideStream(t, 100, 300);
  t.ok(state.isSynced);
  await endStream();
});
