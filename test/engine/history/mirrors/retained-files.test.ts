/** A whole copy may bring a file that is retained in compliance mode again, but only as it is (I12). */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import type { Change, NodeAttributes } from '../../../../src/engine/namespace/api/tree-changes.js';
import { checkRows } from '../../namespace/check.js';
import { openPool, pattern, ROOT, writeFile } from '../../namespace/fixture.js';
import { BucketRig, owner } from '../../objects/fixture.js';
import { assertSameTree, changesOf, describeTree, encodeStream, outgoing, receiveStream, streamOf } from './support.js';

const INTO = ['copy'];
const retention = { mode: 'compliance', untilMs: Date.now() + 1e9 } as const;

t.test('a whole copy keeps a retained file, and cannot remove, alter or unlock it', async (t) => {
  const source = await openPool(t);
  const target = await openPool(t);
  const { namespace } = source;
  const tax = await writeFile(namespace, ROOT, 'tax', pattern(200_000, 1));
  await namespace.locker.set(tax, { parent: ROOT, name: 'tax' }, { retention });
  for (const name of ['one', 'two']) await namespace.snapshots.create(name);
  await receiveStream(target, await streamOf(await outgoing(source, 'one')), INTO);
  const sender = await outgoing(source, 'two');
  const before = await describeTree(target.namespace, INTO);
  const changes = await changesOf(sender);
  const last = must(
    changes.findLast((change) => change.kind === 'data'),
    'data',
  );
  const withNode = (more: Partial<NodeAttributes>, name = 'tax'): Change[] =>
    changes.map((change) =>
      change.kind === 'node' && change.id === tax
        ? { ...change, place: { kind: 'name', parent: ROOT, name }, attributes: { ...change.attributes, ...more } }
        : change,
    );
  const attempts: Record<string, Change[]> = {
    removed: changes.slice(0, 1),
    renamed: withNode({}, 'other'),
    unlocked: withNode({ flags: 0 }),
    'locked for less long': withNode({ lockedUntilMs: retention.untilMs - 1000 }),
    longer: withNode({ size: 200_001 }),
    altered: changes.with(-1, { ...last, data: Buffer.alloc(last.bytes, 1) }),
    'with a hole': changes.slice(0, -1),
    lost: changes.with(-1, { ...last, kind: 'lost' }),
  };
  for (const [what, attempt] of Object.entries(attempts)) {
    await t.rejects(
      receiveStream(target, encodeStream(sender.transfer, attempt), INTO, { force: true }),
      /compliance mode/,
      what,
    );
    assertSameTree(await describeTree(target.namespace, INTO), before);
  }
  await receiveStream(target, encodeStream(sender.transfer, changes), INTO, { force: true });
  assertSameTree(await describeTree(target.namespace, INTO), before);
  await checkRows(target.index);
});

t.test('a retained object may have become an older version', async (t) => {
  const source = await openPool(t);
  const target = await openPool(t);
  const { objects, snapshots } = source.namespace;
  const versioning = { state: 'enabled', objectLock: true } as const;
  const rig = new BucketRig(
    source,
    objects,
    await objects.buckets.create({ name: 'vault', owner: 'main', creator: owner, versioning }),
  );
  for (const name of ['one', 'two', 'three']) {
    for (const key of ['a/b', `odd//${'key.'.repeat(80)}`]) {
      await rig.put(key, name, { lock: { retention, legalHold: false } });
    }
    await snapshots.create(name);
    await receiveStream(target, await streamOf(await outgoing(source, name)), INTO, { force: true });
    assertSameTree(await describeTree(target.namespace, INTO), await describeTree(source.namespace, []));
  }
});
