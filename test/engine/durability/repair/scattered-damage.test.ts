/**
 * Tests that repair works frame by frame, as reads do: a blob is lost only if one frame is good in fewer than k shards
 * (I19).
 */
import t, { type Test } from 'tap';
import { must } from '../../../../src/base/assert.js';
import { systemClock } from '../../../../src/base/async/clock.js';
import type { Location } from '../../../../src/base/data/location.js';
import { FRAME_BYTES } from '../../../../src/base/limits.js';
import { check } from '../../../../src/engine/durability/check/check.js';
import { proveLoss } from '../../../../src/engine/durability/recover/lost-file.js';
import { Drain } from '../../../../src/engine/durability/repair/drain.js';
import { recordEndangered } from '../../../../src/engine/durability/survey/survey.js';
import { countUnreadable } from '../../../../src/admin/monitoring/health/unreadable-count.js';
import { segmentPath } from '../../../../src/data/storage/format/segment-format.js';
import { RECORD_HEADER_BYTES } from '../../../../src/data/storage/limits.js';
import { TestContext } from '../job-context.js';
import { DurabilityRig } from '../rig.js';

const FRAMES = 5;
const KINDS = ['a wrong checksum', 'an unreadable sector'] as const;

interface Scene {
  readonly rig: DurabilityRig;
  readonly location: Location;
}

/** Makes a 2+1 pool with one blob, and damages one frame of each shard that `frames` lists. */
async function damaged(test: Test, kind: (typeof KINDS)[number], frames: readonly number[]): Promise<Scene> {
  const rig = await DurabilityRig.create(test, { disks: 4, k: 2, m: 1 });
  await rig.write('file', 2 * FRAMES * FRAME_BYTES - 100);
  await rig.storage.sync();
  const location = must([...(await rig.locations()).values()][0], 'the file has a blob');
  for (const [shard, frame] of frames.entries()) {
    const { disk, segment, offset } = must(location.shards[shard], 'a shard');
    const at = offset + RECORD_HEADER_BYTES + frame * FRAME_BYTES;
    if (kind === 'a wrong checksum') rig.pool.backend.medium(disk).flip(segmentPath(segment), at);
    else rig.pool.backend.medium(disk).damageSectors(segmentPath(segment), at, 512);
  }
  await recordEndangered(rig.index, new Map([[location.blob, frames.keys()]]));
  return { rig, location };
}

/** Returns what the health, the list of lost files, check and the proof before a salvage say. */
async function verdicts({ rig, location }: Scene): Promise<object> {
  const { index, storage, namespace, disks } = rig;
  const health = await countUnreadable(namespace.unreadable, systemClock, undefined, new Set());
  const listed = await namespace.unreadable.judge({ blob: location.blob, blobOffset: 0, bytes: location.bytes });
  const { counts } = await check({ index, clock: systemClock, records: { depth: 'frames', storage } });
  return {
    health: health.lostBlobs,
    listed: listed === undefined ? 0 : 1,
    checked: counts['blob-lost'] ?? 0,
    proof: await proveLoss({ storage, diskSet: disks }, location),
  };
}

async function isIntact(rig: DurabilityRig): Promise<boolean> {
  for (const location of (await rig.locations()).values()) {
    if ((await rig.storage.inspect(location, 'frames')).length > 0) return false;
  }
  return (await rig.differing()).length === 0;
}

for (const kind of KINDS) {
  t.test(`${kind} in another frame of every shard`, async (t) => {
    const scene = await damaged(t, kind, [0, FRAMES - 1, 2]);
    const { rig } = scene;
    t.same(await rig.differing(), [], 'the file can be read');
    t.same(await verdicts(scene), { health: 0, listed: 0, checked: 0, proof: 'none' });
    t.ok(await rig.heal().canHelp(), 'heal starts by itself');
    t.match(await rig.heal().run(new TestContext()), { whole: true, healedBlobs: 1 });
    t.ok(await isIntact(rig));
  });

  t.test(`${kind} in two shards, one of them on a draining disk`, async (t) => {
    const { rig, location } = await damaged(t, kind, [1, 3]);
    const { disk } = must(location.shards[0], 'a shard');
    rig.setState(disk, 'draining');
    // No collector runs by itself here, and the drain waits for one.
    const context = new TestContext();
    const checkpoint = context.checkpoint.bind(context);
    context.checkpoint = async () => (context.progress.message === 'freeing space' ? rig.collect() : checkpoint());
    t.match(await new Drain(rig.options).run(context), { emptyDisks: [disk], movedShards: 1 });
    t.same(await rig.differing(), []);
  });

  t.test(`${kind} in the same frame of two shards`, async (t) => {
    const scene = await damaged(t, kind, [3, 3]);
    t.same(await verdicts(scene), { health: 1, listed: 1, checked: 1, proof: 'partial' });
    t.notOk(await scene.rig.heal().canHelp());
    await t.rejects(scene.rig.heal().run(new TestContext()), { message: /1 blob has too few good shards/ });
  });
}

t.test('a blob that was readable is lost once a read finds more damage', async (t) => {
  const scene = await damaged(t, 'a wrong checksum', [1, 3]);
  const { rig, location } = scene;
  t.ok(await rig.storage.isReadable(location));
  const { disk, segment, offset } = must(location.shards[1], 'a shard');
  rig.pool.backend.medium(disk).flip(segmentPath(segment), offset + RECORD_HEADER_BYTES + FRAME_BYTES);
  t.same(await rig.differing(), ['file']);
  t.notOk(await rig.storage.isReadable(location));
});
