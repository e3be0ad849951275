/** Tests that a mount accepts only the writes for which its leader has claimed room (I22). */
import t, { type Test } from 'tap';
import { KiB } from '../../../src/base/limits.js';
import { codeOf, O_RDWR, root, ROOT } from '../../engine/namespace/fixture.js';
import { O_APPEND, Partition } from './partition.js';

const ROOM_BYTES = 400 * KiB;
const BLOCK = 'x'.repeat(5 * KiB);

async function limited(t: Test, limit: 'pool' | 'quota'): Promise<Partition> {
  const partition = await Partition.create(t);
  const { namespace, storage } = partition.pool;
  storage.reserveForIndexBackup(() => namespace.metadataStore.unpackedBytes);
  if (limit === 'pool') storage.capacityBytes = ROOM_BYTES;
  else await namespace.setQuota(ROOT, { bytesMax: ROOM_BYTES });
  await namespace.space.refresh(true);
  await namespace.idle();
  return partition;
}

for (const [limit, code] of [
  ['pool', 'ENOSPC'],
  ['quota', 'EDQUOT'],
] as const) {
  void t.test(`two hosts fill a ${limit}, and each keeps what it has accepted`, async (t) => {
    const partition = await limited(t, limit);
    const mounts = [await partition.mount(), await partition.mount()];
    const filling = mounts.map(async (mount, number) => {
      const file = await mount.create(`file-${number}`, O_RDWR | O_APPEND);
      let accepted = '';
      let outcome = 'none';
      while (outcome === 'none') {
        outcome = await codeOf(() => mount.write(file, 'end', BLOCK));
        if (outcome === 'none') accepted += BLOCK;
      }
      t.equal(outcome, code);
      t.equal(await codeOf(() => mount.namespace.fsync(...file)), 'none', 'the descriptor is unharmed');
      t.equal((await mount.read(file)).length, accepted.length);
      await mount.namespace.release(...file);
    });
    await partition.pass(Promise.all(filling));
    const { usedBytes } = partition.pool.namespace.status();
    t.ok(usedBytes <= ROOM_BYTES && usedBytes > 0.85 * ROOM_BYTES, `${usedBytes} bytes are used`);
  });
}

void t.test(
  'an accepted write is stored although the quota was lowered, and a refused one can be repeated',
  async (t) => {
    const partition = await limited(t, 'quota');
    const { namespace } = partition.pool;
    const mount = await partition.mount();
    const file = await mount.create('file');
    await mount.write(file, 0, BLOCK);
    await namespace.setQuota(ROOT, { bytesMax: KiB });
    const large = 'y'.repeat(100 * KiB);
    t.equal(await codeOf(() => mount.write(file, BLOCK.length, large)), 'EDQUOT');
    await mount.write(file, 0, 'an overwrite');
    await namespace.setQuota(ROOT, { bytesMax: ROOM_BYTES });
    await mount.write(file, BLOCK.length, large);
    await mount.namespace.fsync(...file);
    t.equal(await mount.read(file), `an overwrite${BLOCK.slice(12)}${large}`);
  },
);

void t.test('a file is replaced under a full quota, and a closed file keeps no room', async (t) => {
  const partition = await limited(t, 'quota');
  const { namespace } = partition.pool;
  const mount = await partition.mount();
  const file = await mount.create('file');
  await mount.write(file, 0, BLOCK);
  for (let count = 0; count < 20; count++) await mount.namespace.release(...(await mount.open(file[0], O_RDWR)));
  t.ok((await namespace.statfs(ROOT)).blocksAvailable * 4 * KiB > 0.8 * ROOM_BYTES, 'its handles share one grant');
  await mount.namespace.release(...file);
  await namespace.setQuota(ROOT, { bytesMax: BLOCK.length });
  const shell = await mount.open(file[0], O_RDWR);
  await mount.namespace.setattr(shell[0], { size: 0 }, root, shell[1]);
  await mount.namespace.flush(...shell);
  await mount.write(shell, 0, 'new');
  t.equal(await mount.read(shell), 'new');
  await mount.namespace.release(...shell);
  await mount.namespace.syncAll();
  await mount.namespace.statfs(ROOT);
  t.equal(namespace.metadataStore.claims.size, 0);
});
