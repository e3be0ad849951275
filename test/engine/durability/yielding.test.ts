/** Tests that code which scans all blobs of a pool reads a few hundred rows at a time and yields in between. */
import t from 'tap';
import { systemClock } from '../../../src/base/async/clock.js';
import { makeBlobId, makeSegmentId } from '../../../src/base/data/ids.js';
import { check } from '../../../src/engine/durability/check/check.js';
import { Scrub } from '../../../src/engine/durability/scrub/scrub.js';
import type { IndexStore } from '../../../src/metadata/index/api/index-store.js';
import { encodeLocationRow } from '../../../src/metadata/index/schema/blob-rows.js';
import { blobKey } from '../../../src/metadata/index/schema/tables.js';
import { encodeLocation } from '../../../src/data/storage/format/location-codec.js';
import { openPool } from '../namespace/fixture.js';
import { TestContext, unused } from './job-context.js';

const BLOBS = 4096;

/** Records the largest number of rows requested in one event-loop tick. */
class Asked {
  most = 0;
  #rows = 0;
  readonly clock = {
    ...systemClock,
    yield: (): Promise<void> => {
      this.#rows = 0;
      return systemClock.yield();
    },
  };

  /** Counts what is asked of `source`. */
  watch(source: Pick<IndexStore, 'get' | 'scan'>): void {
    const get = source.get.bind(source);
    const scan = source.scan.bind(source);
    const count = (rows: number): void => {
      this.#rows += rows;
      this.most = Math.max(this.most, this.#rows);
    };
    source.get = (key) => {
      count(1);
      return get(key);
    };
    source.scan = async (range) => {
      const rows = await scan(range);
      count(rows.length);
      return rows;
    };
  }
}

t.test('scrub and check stop nobody while they go over all blobs', async (test) => {
  const { namespace, storage, index } = await openPool(test);
  await index.transact((tx) => {
    for (let number = 1; number <= BLOBS; number++) {
      const blob = makeBlobId(1, number);
      const location = {
        blob,
        codec: 0,
        k: 1,
        m: 0,
        bytes: 1,
        shards: [{ disk: 1, segment: makeSegmentId(1, 1), offset: 4096 * number }],
      };
      tx.put(blobKey(blob), encodeLocationRow(encodeLocation(location)));
    }
  });
  const view = index.view.bind(index);
  const checked = new Asked();
  index.view = () => {
    const made = view();
    checked.watch(made);
    return made;
  };
  const { counts } = await check({ index, clock: checked.clock });
  test.equal(counts['blob-unreferenced'], BLOBS);
  test.ok(checked.most <= 512, `check: ${checked.most} rows in one event-loop tick`);

  const scrubbed = new Asked();
  scrubbed.watch(index);
  const context = new TestContext();
  const scrub = new Scrub({
    namespace,
    storage,
    disks: { members: () => [], disk: () => undefined, countError: () => undefined },
    usage: unused,
    clock: scrubbed.clock,
    log: () => undefined,
    repair: () => Promise.resolve(),
    pathsOfBlobs: async () => [],
    isRepairing: () => false,
    onStranded: () => undefined,
  });
  await scrub.run(context);
  test.ok(context.progress.totalBytes > BLOBS, 'it has measured them');
  test.ok(scrubbed.most <= 512, `scrub: ${scrubbed.most} rows in one event-loop tick`);
});
