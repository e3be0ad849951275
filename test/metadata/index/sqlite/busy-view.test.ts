/**
 * Tests that a long view of a busy working replica keeps its state, once an earlier view has been ended by the writes.
 */
import { readdir, rm } from 'node:fs/promises';
import t from 'tap';
import { systemClock } from '../../../../src/base/async/clock.js';
import { emptyLogPoint } from '../../../../src/metadata/index/kv/log-point.js';
import { openWorkingReplica } from '../../../../src/metadata/index/sqlite/sqlite-working.js';
import { testKeys } from '../../../base/crypto/ciphers.js';
import { until } from '../../../support/pool.js';
import { silent, temporaryFolder } from '../engines.js';
import { everything, shown } from '../model.js';
import { seededEntry } from '../seeded-entries.js';

for (const keys of [undefined, testKeys]) {
  void t.test(keys === undefined ? 'a plain replica' : 'an encrypted replica', async (t) => {
    const directory = await temporaryFolder();
    const replica = await openWorkingReplica({
      directory,
      bootId: 'boot',
      clock: systemClock,
      log: silent,
      keys,
      viewWalBytesMax: 1,
    });
    t.teardown(() => replica.close().then(() => rm(directory, { recursive: true })));
    await replica.rebuildFrom(undefined);
    let at = emptyLogPoint;
    const apply = (): void => {
      for (let count = 0; count < 10; count++) {
        const entry = seededEntry(at);
        replica.apply(entry);
        at = entry.point;
      }
    };
    const write = async (): Promise<void> => {
      for (let batch = 0; batch < 20; batch++) {
        apply();
        await replica.flush();
      }
    };
    await write();
    const first = replica.view(true);
    await write();
    t.throws(() => first.scan(everything), { code: 'EBUSY' });
    first.close();

    // One batch is on its way to the file, and another is still in memory.
    apply();
    const flushing = replica.flush();
    apply();
    const expected = shown(replica.scan(everything));
    const second = replica.view(true);
    await Promise.all([flushing, write()]);
    await until('the view has its copy', async () => (second as { source?: string }).source === 'own');
    await write();
    t.notSame(shown(replica.scan(everything)), expected);
    t.same(shown(second.scan(everything)), expected);
    second.close();
    await until('the copy is gone', async () => !(await readdir(directory)).some((name) => name.includes('view')));
  });
}
