/**
 * Tests that a blob whose shards are damaged in different frames is rebuilt, on stores and on real directories (I19).
 */
import t from 'tap';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { must } from '../../../../src/base/assert.js';
import { FRAME_BYTES } from '../../../../src/base/limits.js';
import { segmentPath } from '../../../../src/data/storage/format/segment-format.js';
import { RECORD_HEADER_BYTES } from '../../../../src/data/storage/limits.js';
import { Rig } from '../../storage/rig.js';
import { storeBackend } from './backend.js';

const shape = { disks: 3, k: 2, m: 1 };

for (const [name, local] of [
  ['stores', 0],
  ['stores and a directory', 1],
  ['directories', 3],
] as const) {
  t.test(name, async (t) => {
    const backend = await storeBackend(shape.disks, local);
    const rig = await new Rig(backend, shape).start();
    t.teardown(() => rig.cleanUp());
    const data = rig.content(14 * FRAME_BYTES - 5000);
    const location = await rig.put(data);
    await rig.syncAll();
    for (const [shard, { disk, segment, offset }] of location.shards.entries()) {
      const { remote, directory } = must(rig.diskSet.disk(disk), 'it is online');
      const within = RECORD_HEADER_BYTES + 2 * shard * FRAME_BYTES;
      if (remote) {
        const store = backend.stores.at(directory);
        const key = store.keys(segmentPath(segment)).find((each) => Number(each.slice(-12)) === offset);
        must(store.objects.get(key ?? ''), 'the record is an object').fill(0, within, within + 100);
      } else {
        const file = await open(join(directory, segmentPath(segment)), 'r+');
        await file.write(Buffer.alloc(100), 0, 100, offset + within);
        await file.close();
      }
    }
    t.equal((await rig.storage.inspect(location, 'frames')).length, 3, 'no record is intact');
    t.ok(await rig.storage.isReadable(location));
    const rebuilt = await rig.storage.rebuild(location, [0, 1, 2]);
    t.same(rebuilt.missing, []);
    t.same(await rig.storage.inspect(rebuilt.location, 'frames'), []);
    t.ok((await rig.get(rebuilt.location)).equals(data));
    await rig.stop();
  });
}
