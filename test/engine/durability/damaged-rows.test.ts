/**
 * Tests jobs on a pool with unreadable blob rows. Each job must process all other blobs, report the damage when it
 * ends, and free nothing that those rows may refer to.
 */
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { systemClock } from '../../../src/base/async/clock.js';
import type { BlobId } from '../../../src/base/data/ids.js';
import { blobsThatNeed, namesDisk } from '../../../src/pool/members/disk-use.js';
import { Drain } from '../../../src/engine/durability/repair/drain.js';
import { JobUnfinished } from '../../../src/engine/durability/jobs/job.js';
import { Rebalance } from '../../../src/engine/durability/repair/rebalance.js';
import { Scrub } from '../../../src/engine/durability/scrub/scrub.js';
import { measureDisks, recordEndangered } from '../../../src/engine/durability/survey/survey.js';
import { blobKey, endangeredKey } from '../../../src/metadata/index/schema/tables.js';
import { segmentPath } from '../../../src/data/storage/format/segment-format.js';
import { TestContext } from './job-context.js';
import { DurabilityRig } from './rig.js';

const FILES = 12;

interface Damaged {
  readonly rig: DurabilityRig;
  /** Its row is damaged. */
  readonly blob: BlobId;
  /** All others. */
  readonly others: readonly BlobId[];
  readonly mend: () => Promise<void>;
}

async function damaged(test: Test, disks = 7): Promise<Damaged> {
  const rig = await DurabilityRig.create(test, { disks, k: 4, m: 2 });
  await rig.writeMany('f', FILES);
  await rig.pool.syncAll();
  const [blob = 0, ...others] = (await rig.locations()).keys();
  const row = must(await rig.index.get(blobKey(blob)), 'its row');
  await put(rig, blobKey(blob), Buffer.from([99]));
  rig.namespace.metadataStore.locations.forget(blob);
  return { rig, blob, others, mend: () => put(rig, blobKey(blob), row) };
}

async function put({ index }: DurabilityRig, key: Buffer, value: Buffer): Promise<void> {
  await index.transact((tx) => {
    tx.put(key, value);
  });
}

/** Returns the message and the result of a job that did all it could. */
async function left(run: Promise<unknown>): Promise<{ message: string; result: unknown }> {
  const error: unknown = await run.catch((thrown: unknown) => thrown);
  if (!(error instanceof JobUnfinished)) throw error;
  return error;
}

t.test('heal repairs all others', async (test) => {
  const { rig, blob, others, mend } = await damaged(test);
  const [marked = 0, lacking = 0] = others;
  await recordEndangered(rig.index, new Map([blob, lacking].map((each) => [each, [1]])));
  await put(rig, endangeredKey(marked), Buffer.from([99]));
  rig.disks.takeOut(2);
  rig.setState(2, 'failed');
  const { message, result } = await left(rig.heal().run(new TestContext()));
  test.match(message, /^the index has 2 damaged blob rows \(run "ostraka check --repair"/);
  test.match(result, { whole: false, blobs: FILES, damagedRows: 2, outBlobs: 0 });
  test.equal((await rig.shardsByDisk()).get(2), undefined);
  await mend();
  await rig.index.transact((tx) => {
    tx.delete(endangeredKey(marked));
  });
  test.match(await rig.heal().run(new TestContext()), { whole: true, blobs: FILES, damagedRows: 0 });
  test.same(await rig.differing(), []);
});

t.test('drain empties the disk of all others, and does not call it empty', async (test) => {
  const { rig, mend } = await damaged(test);
  rig.disks.takeOut(3);
  rig.setState(3, 'draining');
  const { message, result } = await left(new Drain(rig.options).run(new TestContext()));
  test.match(message, /disk 3 may not be empty: the index has 1 damaged blob row /);
  test.match(result, { emptyDisks: [], leftShards: 0 });
  test.equal((await rig.shardsByDisk()).get(3), undefined);
  test.equal(await namesDisk(rig.index, systemClock, 3), true, 'it may not leave the pool');
  test.equal(await blobsThatNeed(rig.index, systemClock, rig.disks, 3), 0);
  await mend();
  test.match(await new Drain(rig.options).run(new TestContext()), { emptyDisks: [3], leftShards: 0 });
  test.same(await rig.differing(), []);
});

t.test('scrub finds what rotted of all others, and takes no record for a stray one', async (test) => {
  const { rig, others } = await damaged(test, 6);
  const { shards } = must((await rig.locations()).get(must(others[0], 'another one')), 'its location');
  const { disk, segment, offset } = must(shards[0], 'a shard');
  rig.pool.backend.medium(disk).flip(segmentPath(segment), offset + 5000);
  const repairs: BlobId[] = [];
  const scrub = new Scrub({
    ...rig.options,
    disks: rig.disks,
    repair: async (blob) => void repairs.push(blob),
    pathsOfBlobs: async () => [],
    isRepairing: () => false,
    onStranded: () => test.fail('nothing is stranded'),
  });
  const { message, result } = await left(scrub.run(new TestContext()));
  test.match(message, /the index has 1 damaged blob row /);
  test.match(result, { records: 6 * FILES, badRecords: 1, missingRecords: 0, unreferencedRecords: 0, damagedRows: 1 });
  test.same(repairs, [others[0]]);
});

t.test('rebalance goes on with all others', async (test) => {
  const { rig } = await damaged(test, 6);
  const { contents, damagedRows } = await measureDisks(rig.index, systemClock, () => undefined);
  test.equal(damagedRows, 1);
  test.equal(contents.get(1)?.shards, FILES - 1);
  test.match(await new Rebalance(rig.options).run(new TestContext()), { even: true });
});
