/**
 * Tests that background services fail safely and visibly (I8). After an error they stop, free nothing that is in doubt,
 * report the error and retry.
 */
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { KiB } from '../../../src/base/limits.js';
import { OperatingError } from '../../../src/base/errors.js';
import { MetadataAudit } from '../../../src/engine/durability/metadata/metadata-audit.js';
import { JobRunner } from '../../../src/pool/jobs/jobs.js';
import { Services } from '../../../src/pool/jobs/services.js';
import { systemClock } from '../../../src/base/async/clock.js';
import { countEndangered, recordEndangered } from '../../../src/engine/durability/survey/survey.js';
import { DurabilityRig } from '../../engine/durability/rig.js';
import { ManualClock, settle } from '../../data/disk/manual-clock.js';

interface Running {
  readonly rig: DurabilityRig;
  readonly services: Services;
  readonly jobs: JobRunner;
  readonly clock: ManualClock;
  readonly logged: string[];
  /** Lets time pass; the services' steps do real work in between. */
  readonly pass: (ms: number) => Promise<void>;
}

function unused(): never {
  throw new Error('this rig has no metadata files');
}

async function running(test: Tap, strandedPossible: boolean): Promise<Running> {
  const rig = await DurabilityRig.create(test, { disks: 6, k: 4, m: 2 });
  const clock = new ManualClock();
  const logged: string[] = [];
  const { index, storage, namespace } = rig;
  const log = (level: string, message: string): void => {
    if (level === 'warn') logged.push(message);
  };
  const jobs = new JobRunner({ index, clock, log, readOnly: false });
  const services = new Services({
    epoch: 1,
    index,
    working: { trouble: undefined },
    storage,
    namespace,
    diskSet: rig.disks,
    jobs,
    metadata: new MetadataAudit({
      quorum: { audit: () => Promise.resolve([]) },
      working: { discard: unused },
      diskSet: { members: () => [] },
      lineage: { inspect: unused },
      backups: { copy: unused, take: unused },
      usage: namespace.activity,
      clock,
      log,
    }),
    backups: { completeStamp: 0, unpackedBytes: 0, renew: unused, lacksCopies: () => Promise.resolve(false) },
    external: undefined,
    settings: () => ({ dedup: false }),
    clock,
    log,
    strandedPossible,
  });
  test.teardown(() => services.stop());
  services.start();
  const pass = async (ms: number): Promise<void> => {
    for (let at = 0; at < ms; at += 500) {
      await clock.advance(Math.min(500, ms - at));
      for (let turn = 0; turn < 5; turn++) await settle();
    }
  };
  return { rig, services, jobs, clock, logged, pass };
}
type Tap = Parameters<typeof DurabilityRig.create>[0];

t.test('the search for stranded records: a disk that cannot be listed is said, and searched later', async (test) => {
  const { rig, services, logged, pass } = await running(test, true);
  const medium = rig.pool.backend.medium(2);
  medium.failNext('list', 'EIO', 1, 'segments');
  await pass(4000);
  test.match(rig.namespace.tasks.failing(), [{ service: 'the search for stranded records', error: { code: 'EIO' } }]);
  test.equal(services.strandedPossible, true, 'a stop now is not a clean one');
  test.equal(logged.filter((line) => line.startsWith('the search for stranded records failed')).length, 1);
  await pass(60_000);
  test.equal(rig.namespace.tasks.failing().length, 1, 'not tried again at once');
  await pass(600_000);
  test.same(rig.namespace.tasks.failing(), []);
  test.equal(services.strandedPossible, false);
});

t.test('the search for stranded records: a stop is not a clean one while another search is due', async (test) => {
  const { rig, services, pass } = await running(test, true);
  const scan = rig.storage.scan.bind(rig.storage);
  const atBegin: boolean[] = [];
  rig.storage.scan = () => {
    atBegin.push(services.strandedPossible);
    if (atBegin.length === 1) services.fileGone();
    return scan();
  };
  await pass(15_000);
  test.same(atBegin, [true, true]);
  test.equal(services.strandedPossible, false);
});

t.test('a long search for stranded records does not hold up a heal, and pauses for it', async (test) => {
  const { rig, services, jobs, clock, pass } = await running(test, true);
  await rig.writeMany('f', 10);
  await rig.pool.syncAll();
  await recordEndangered(rig.index, new Map([[must([...(await rig.locations()).keys()][0], 'a blob'), [0]]]));
  const found = { kind: 'record', disk: 1, segment: 1, offset: 4096, blob: 1, shard: 0, bytes: 8192 } as const;
  let seen = 0;
  rig.storage.scan = async function* () {
    for (; seen < 60; seen++) yield await clock.sleep(1000).then(() => found);
  };
  rig.storage.freeRecord = () => Promise.resolve();
  const rebuild = rig.storage.rebuild.bind(rig.storage);
  rig.storage.rebuild = (...args) => clock.sleep(30_000).then(() => rebuild(...args));
  await pass(15_000);
  test.equal(jobs.status('heal').state, 'running');
  const before = seen;
  await pass(10_000);
  test.equal(seen, before, 'the search pauses');
  test.equal(services.strandedPossible, true);
  await pass(120_000);
  test.same([await countEndangered(rig.index, systemClock), seen, services.strandedPossible], [0, 60, false]);
});

t.test('what scrub finds of this session is left to the search of the next one', async (test) => {
  const { rig, services, jobs, pass } = await running(test, false);
  await rig.storage.store(Buffer.alloc(100 * KiB, 7));
  await jobs.start('scrub');
  await pass(180_000);
  test.match(jobs.lastResult('scrub'), { result: { unreferencedRecords: 6 } });
  test.equal(services.strandedPossible, true);
});

t.test('the collector: a disk that frees nothing, and an index that cannot be read', async (test) => {
  const { rig, pass } = await running(test, false);
  await rig.write('f', 100 * KiB);
  await rig.index.durable();
  const blob = must([...(await rig.locations()).keys()][0], 'a blob');
  const medium = rig.pool.backend.medium(5);
  medium.failNext('punch', 'ENOSPC', 3);
  await rig.remove('f');
  await rig.index.durable();
  await pass(2000);
  test.match(rig.namespace.tasks.failing(), [
    { service: 'freeing the space of 1 deleted blob', error: { code: 'ENOSPC' } },
  ]);
  await pass(5000);
  // The count at the start has written how it went.
  await rig.index.durable();
  await pass(25_000);
  test.same(rig.namespace.tasks.failing(), []);
  for await (const found of rig.storage.scanRecords(5, undefined, { frames: false })) {
    if (found.kind === 'record') test.not(found.blob, blob, 'all of it is freed');
  }
  // The collector reads the index only after a change.
  await rig.write('g', 1);
  const scan = rig.index.scan.bind(rig.index);
  rig.index.scan = () => Promise.reject(new OperatingError('EIO', 'the index cannot be read'));
  // The repacker runs on the rig's clock, so it may meet the fault too.
  const failing = () => rig.namespace.tasks.failing().filter(({ service }) => service !== 'reclaiming unused space');
  await pass(2000);
  test.match(failing(), [{ service: 'collection of freed space', error: { code: 'EIO' } }]);
  rig.index.scan = scan;
  await pass(10_000);
  test.same(failing(), []);
});

t.test('compaction: a segment that cannot be read stops it on that disk, and it is said', async (test) => {
  const { rig, pass } = await running(test, false);
  const survey = rig.storage.survey.bind(rig.storage);
  const surveyed: number[] = [];
  rig.storage.survey = (disk, count) => {
    surveyed.push(disk);
    return disk === 3 ? Promise.reject(new OperatingError('EIO', 'a segment cannot be read')) : survey(disk, count);
  };
  await pass(11_000);
  test.match(rig.namespace.tasks.failing(), [{ service: 'compaction', error: { code: 'EIO' } }]);
  test.same(surveyed, [1, 2, 3, 4, 5, 6], 'the other disks are gone over');
  rig.storage.survey = survey;
  await pass(30_000);
  test.same(rig.namespace.tasks.failing(), []);
});

t.test('what was called bad while its disks went is looked at again when they are back', async (test) => {
  const { rig, pass, jobs } = await running(test, false);
  await rig.write('f', 100 * KiB);
  await rig.index.durable();
  const [blob] = must([...(await rig.locations())][0], 'a blob');
  await pass(10_000);
  // A reader finds files missing a moment before the disks are known to be gone.
  for (const shard of [0, 2, 5]) await recordEndangered(rig.index, new Map([[blob, [shard]]]));
  for (const disk of [1, 2, 3]) rig.disks.takeOut(disk);
  await pass(10_000);
  test.equal(await countEndangered(rig.index, systemClock), 1);
  await rig.disks.bringBack(1);
  await pass(3000);
  test.equal(await countEndangered(rig.index, systemClock), 1, 'too few are back');
  for (const disk of [2, 3]) await rig.disks.bringBack(disk);
  await pass(10_000);
  test.equal(await countEndangered(rig.index, systemClock), 0);
  test.match(jobs.lastResult('heal'), { result: { whole: true, healedBlobs: 1 } });
});

t.test('files that went from a disk: found after a start, when one is missed, and a day later', async (test) => {
  const { rig, services, pass, clock, jobs } = await running(test, false);
  const lose = (disk: number): void => {
    const medium = rig.pool.backend.medium(disk);
    for (const path of medium.paths()) {
      if (path.startsWith('segments/')) medium.unlink(path);
    }
  };
  const whole = async (): Promise<void> => {
    for (const location of (await rig.locations()).values()) {
      test.same(await rig.storage.inspect(location, 'frames'), []);
    }
  };
  await rig.writeMany('f', 3);
  await rig.index.durable();
  lose(1);
  await pass(5000);
  test.match(jobs.lastResult('heal'), { result: { whole: true, healedBlobs: 3 } });
  await whole();
  lose(2);
  await pass(20_000);
  test.match(jobs.lastResult('heal'), { result: { healedBlobs: 3 } }, 'nobody looked');
  services.fileGone();
  test.equal(services.strandedPossible, true, 'an older copy of the disk may be there');
  await pass(10_000);
  await whole();
  lose(3);
  await clock.jump(24 * 3_600_000);
  await pass(10_000);
  await whole();
});
