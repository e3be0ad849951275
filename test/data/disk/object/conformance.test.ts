/** Runs the conformance suites of disks, stripes and the storage layer on stores, alone and beside directories. */
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import type { DiskFile } from '../../../../src/data/disk/device/disk.js';
import { Rig } from '../../storage/rig.js';
import { storageSuite } from '../../storage/suite.js';
import { diskConformance } from '../device/conformance.js';
import { stripeConformance, type StripeSubject } from '../device/stripe-conformance.js';
import { storeBackend } from './backend.js';

void t.test('a store as a disk', (t) => {
  // A store has no lock, and only its segments have holes.
  const except = ['space', 'I9: one owner'];
  diskConformance(
    t,
    async () => {
      const backend = await storeBackend(1);
      const again = (): ReturnType<typeof backend.open> => backend.open(backend.store(1).address);
      return { disk: await again(), openAgain: again, reopen: again, cleanUp: () => backend.cleanUp() };
    },
    except,
  );
  t.end();
});

async function stripeSubject(count: number, local: number): Promise<StripeSubject> {
  const backend = await storeBackend(count, local);
  const files: DiskFile[] = [];
  for (const directory of backend.directories) {
    const disk = await backend.open(directory);
    await disk.makeDirectory('segments');
    files.push(await disk.open('segments/1-0.seg', { create: true, write: true }));
  }
  return {
    io: backend.stripeIo,
    files,
    async damage({ disk, path }, offset) {
      if (disk.remote) {
        const store = backend.stores.at(disk.directory);
        const key = must(
          store.keys(path).findLast((each) => Number(each.slice(-12)) <= offset),
          'an object',
        );
        const object = must(store.objects.get(key), 'listed');
        const within = offset - Number(key.slice(-12));
        object.writeUInt8(object.readUInt8(within) ^ 8, within);
        return;
      }
      await flipBit(join(disk.directory, path), offset);
    },
    async hold({ disk }) {
      let release = (): void => undefined;
      const held = new Promise<void>((resolve) => (release = resolve));
      backend.stores.at(disk.directory).fault = () => held;
      return release;
    },
    async cleanUp() {
      for (const { disk } of files) await disk.close();
      await backend.cleanUp();
    },
  };
}

async function flipBit(path: string, offset: number): Promise<void> {
  const file = await open(path, 'r+');
  const { buffer } = await file.read(Buffer.alloc(1), 0, 1, offset);
  await file.write(Buffer.of(buffer.readUInt8() ^ 8), 0, 1, offset);
  await file.close();
}

for (const [name, share] of [
  ['stores', 0],
  ['stores and directories', 0.5],
] as const) {
  void t.test(`stripes on ${name}`, (t) => {
    stripeConformance(t, (count) => stripeSubject(count, Math.floor(count * share)));
    t.end();
  });
  void t.test(`blobs on ${name}`, (t) => {
    storageSuite(t, async (shape) =>
      new Rig(await storeBackend(shape.disks, Math.floor(shape.disks * share)), shape).start(),
    );
  });
}
