/**
 * Changes a bucket at random by every path: S3, the mount, the deletion of versions, restores, rollbacks and received
 * streams. Replaying its events must give the bucket, and the current objects of its replica must be its own.
 */
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { seededRandom } from '../../../src/base/async/clock.js';
import type { ObjectReader } from '../../../src/engine/namespace/api/object-store.js';
import { Replicator } from '../../../src/copies/targets/replicator.js';
import { scanStep } from '../../../src/copies/targets/scan.js';
import { outgoing, receiveStream, SOURCE, streamOf } from '../../engine/history/mirrors/support.js';
import { rollBack } from '../../engine/history/rollback/rig.js';
import { contentOfReader } from '../../engine/objects/fixture.js';
import { OutboxRig } from '../../engine/objects/outbox/rig.js';
import { bySoak, byTier } from '../../support/tier.js';
import { ignoreFailure } from '../../support/ignore-failure.js';

const SEEDS = Number(process.env.SEEDS ?? byTier(12, bySoak(60, 300)));
const KEYS = ['a', 'b', 'c', 'd/e', 'odd//key', 'a/x', 'b/x'];
const ALL = { prefix: '', delimiter: '', after: '', limit: 1000 };
const RULE = {
  id: '',
  target: 'far',
  prefix: '',
  tags: [],
  enabled: true,
  priority: 0,
  delete_markers: true,
  existing: true,
};

for (let seed = 1; seed <= SEEDS; seed++) {
  t.test(`seed ${seed}`, async (t) => {
    const random = seededRandom(seed);
    const pick = <T>(items: readonly T[]): T => items[random.below(items.length)] as T;
    const rig = await OutboxRig.open(t);
    const { store, queues, namespace } = rig;
    const { pool } = rig.objects;
    const isVersioned = seed % 4 !== 0;
    // A short queue overflows, and leaves the work to the scan.
    const target = {
      ...must(queues.get('hook'), 'the rig has it').target,
      name: 'far',
      kind: 's3',
      backlogMax: pick([2, 1000]),
    } as const;
    await queues.define('far', () => target);
    if (isVersioned) {
      await store.outbox.setRules(await store.buckets.setVersioning(rig.bucket, { state: 'enabled' }), () => ({
        replication: [RULE],
      }));
    }

    const replayed = new Map<string, { etag: string; version: number | undefined }>();
    const copies = new Map<string, string>();
    const destination = {
      put: async (reader: ObjectReader) => {
        copies.set(reader.info.key, String(await contentOfReader(reader)));
        return 'id';
      },
      markDeleted: async (key: string) => {
        copies.delete(key);
        return 'id';
      },
      update: async () => [],
      isVersioned: async () => true,
      close: () => undefined,
    };
    const replicator = new Replicator({ target, store, queues, destination, log: () => undefined });
    const deliverOne = async (): Promise<boolean> => {
      const [first] = await queues.read('far', 0, 1);
      if (first === undefined) {
        return queues.get('far')?.target.scan !== undefined && scanStep(store, queues, 'far').then(() => true);
      }
      await replicator.send([must(first.event, 'it is intact')]);
      await queues.trim('far', first.number + 1);
      return true;
    };

    const snapshots = [await namespace.snapshots.create('first')];
    const done: string[] = [];
    for (let step = 1; step <= 80; step++) {
      const key = pick(KEYS);
      const old = pick(snapshots);
      const text = `text ${step}`;
      const path = `photos/${pick(KEYS.slice(0, 3))}`;
      const other = `photos/${pick(KEYS.slice(0, 3))}`;
      const version = (await store.versions.of(rig.bucket, key, 3))[pick([0, 0, 1, 2])]?.version;
      const receive = async () =>
        receiveStream(pool, await streamOf(await outgoing(pool, old.name, 'first', ['photos'])), ['photos'], {
          pool: SOURCE,
          force: true,
          promote: true,
        });
      const [name, change] = pick(
        Object.entries<() => Promise<unknown>>({
          [`put ${key}`]: () => rig.objects.put(key, text),
          [`put with tags ${key}`]: () => rig.objects.put(key, text, { metadata: new Map([['tags', 'a=b']]) }),
          [`write ${path}`]: () => rig.write(path, text),
          [`unlink ${path}`]: () => rig.unlink(path),
          [`rename ${path} ${other}`]: () => rig.rename(path, other),
          [`delete ${key}`]: () => store.delete(rig.bucket, key),
          [`delete ${key} ${version}`]: () => store.delete(rig.bucket, key, { version }),
          [`snapshot s${step}`]: async () => snapshots.push(await namespace.snapshots.create(`s${step}`)),
          [`restore ${old.name}`]: () => namespace.snapshots.restore(old, ['photos'], ['photos']),
          [`rollback ${old.name}`]: () => rollBack(pool, old.name, pick(['', 'photos'])),
          ...(seed % 3 === 0 && { [`receive ${old.name}`]: receive }),
          deliver: deliverOne,
        }),
      );
      await change().then(() => done.push(name), ignoreFailure);
      if (step % 8 !== 0) continue;

      for (const event of await rig.take()) {
        if (event.name.startsWith('ObjectCreated')) replayed.set(event.key, event);
        const removesCurrent =
          event.name.endsWith('Removed:Delete') && event.version === replayed.get(event.key)?.version;
        if (removesCurrent || event.name.endsWith('DeleteMarkerCreated')) replayed.delete(event.key);
      }
      while (await deliverOne());
      const { objects } = await store.list(rig.bucket, ALL);
      const history = done.splice(0).join(', ');
      t.same(
        [...replayed].map(([key, { etag }]) => `${key} ${etag}`).sort(),
        objects.map(({ key, etag }) => `${key} ${etag}`),
        `the events of: ${history}`,
      );
      const contents = await Promise.all(objects.map(async ({ key }) => [key, String(await rig.objects.get(key))]));
      if (isVersioned) t.same([...copies].sort(), contents, `the copies of: ${history}`);
      if (!t.passing()) return;
    }
  });
}
