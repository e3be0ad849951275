/**
 * Makes random changes, with moves of directories and crashes. A reader who applies the events must end with the
 * listings of the buckets.
 */
import t from 'tap';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { SWEEP_MS, STEP_EVENTS } from '../../../../src/engine/objects/outbox/pool-outbox.js';
import { bySoak, byTier } from '../../../support/tier.js';
import { checkRows } from '../../namespace/check.js';
import { root } from '../../namespace/fixture.js';
import { owner } from '../fixture.js';
import { OutboxRig } from './rig.js';
import { ignoreFailure } from '../../../support/ignore-failure.js';

const SEEDS = Number(process.env.SEEDS ?? byTier(3, bySoak(40, 150)));

async function pathsOf(rig: OutboxRig, ino = 1, base = ''): Promise<{ path: string; isDir: boolean }[]> {
  const entries: { name: string; ino: number; type: number }[] = [];
  await rig.namespace.readdir(ino, 0, false, (entry) => entries.push(entry) > 0);
  const found = [];
  for (const entry of entries.filter(({ name }) => !/^\.\.?$/.test(name))) {
    const isDir = ((await rig.namespace.getattr(entry.ino)).mode & 0o170000) === 0o040000;
    found.push({ path: base + entry.name, isDir });
    // The many files of the large tree would crowd out the others.
    if (isDir) {
      found.push(
        ...(await pathsOf(rig, entry.ino, `${base}${entry.name}/`)).filter(({ path }) => !/\/n\d*[1-9]$/.test(path)),
      );
    }
  }
  return found;
}

for (let seed = 1; seed <= SEEDS; seed++) {
  t.test(`seed ${seed}`, async (t) => {
    const random = seededRandom(seed);
    const pick = <T>(items: readonly T[]): T => items[random.below(items.length)] as T;
    let rig = await OutboxRig.open(t);
    await rig.watch(await rig.store.buckets.create({ name: 'other', owner: 'main', creator: owner }));
    for (const path of ['outside', 'photos/large', 'photos/large/sub']) await rig.mkdir(path);
    for (let at = 0; at < 2 * STEP_EVENTS; at++) {
      await rig.write(`photos/large/${at % 2 === 0 ? '' : 'sub/'}n${at}`, 'x');
    }
    const entries = [];
    for (let step = 0; step < 60; step++) {
      const all = await pathsOf(rig);
      const directories = all.flatMap(({ path, isDir }) => (isDir ? path : []));
      const files = all.flatMap(({ path, isDir }) => (isDir ? [] : path));
      const inner = directories.filter((path) => path.includes('/'));
      const fresh = `${pick(directories)}/${pick(['a', 'b', 'c'])}`;
      const key = pick([...files, fresh]).replace(/^\w+\//, '');
      const change = pick<() => Promise<unknown>>([
        () => rig.write(fresh),
        () => rig.write(pick(files)),
        () => rig.mkdir(fresh),
        () => rig.unlink(pick(files)),
        () => rig.rename(pick(files), pick([fresh, pick(files)])),
        () => rig.rename(pick(inner), fresh),
        () => rig.rename(pick(inner), fresh),
        () => rig.rename(pick(inner), pick([...inner, ...files]), true),
        async () => rig.namespace.link((await rig.ino(pick(files))) ?? 0, ...(await rig.place(fresh))),
        async () => rig.namespace.setattr((await rig.ino(pick(files))) ?? 0, { size: random.below(9) }, root),
        () => rig.objects.put(key, `${step}`),
        () => rig.store.delete(rig.bucket, key),
        // A sweep begins, and the next changes come between its steps.
        async () => void rig.clock.jump(SWEEP_MS),
        () => rig.clock.yield(),
      ]);
      if (files.length > 0 && inner.length > 0) await change().catch(ignoreFailure);
      if (step === 40) {
        const { log, storage } = rig.objects.pool;
        entries.push(...log.entries);
        rig = await OutboxRig.open(t, { entries, storage, epoch: 2 });
      }
    }
    const mirror = new Map<string, string>();
    const events = await rig.take();
    for (const { name, bucket, key, etag } of events) {
      if (name.startsWith('ObjectCreated')) mirror.set(`${bucket}/${key}`, etag);
      else mirror.delete(`${bucket}/${key}`);
    }
    const listed = new Map<string, string>();
    for (const bucket of rig.store.buckets.all()) {
      for (const { key, etag } of (await rig.store.list(bucket, { prefix: '', delimiter: '', after: '', limit: 1000 }))
        .objects) {
        listed.set(`${bucket.name}/${key}`, etag);
      }
    }
    t.same(Object.fromEntries(mirror), Object.fromEntries(listed));
    t.ok(events.every(({ sequence }, at) => sequence > (events[at - 1]?.sequence ?? 0)));
    await checkRows(rig.objects.pool.index);
  });
}
