/** Tests what the buckets of release 0.6.0 allow after an upgrade, and after `ostraka bucket secure`. */
import t from 'tap';
import type { OperationContext } from '../../../../src/admin/api/operation-context.js';
import { addMissingProtections, listMissingProtections } from '../../../../src/admin/buckets/protections.js';
import { outgoing, receiveStream, streamOf } from '../../../engine/history/mirrors/support.js';
import { rollBack } from '../../../engine/history/rollback/rig.js';
import { DoorsRig, openPolicy, read, SHARED } from './rig.js';

const DENIED = 'AccessDenied';

const contextOf = ({ pool, store }: DoorsRig) => ({ pool, store }) as unknown as OperationContext;
const missing = (rig: DoorsRig, name: string) => listMissingProtections(contextOf(rig), rig.bucket(name));
const secure = (rig: DoorsRig, name: string) => addMissingProtections(contextOf(rig), rig.bucket(name));

t.test('the users of an older bucket keep their access, and the public loses private files', async (t) => {
  const rig = await DoorsRig.open(t);
  const { anonymous } = rig.access;
  const app = await rig.user('app', 65_534);
  await rig.create('shared/secret', 1001, 0o600, 'text');
  await rig.configure('file-permissions', undefined);
  await rig.configure('policy', openPolicy(SHARED));
  await rig.permit('photos', 65_534, 0o755);
  await app.putObject({ Bucket: 'photos', Key: 'key', Body: 'text', ACL: 'public-read' });
  await rig.configure('ignores-public-acls', undefined, 'photos');
  const answers = async () => [
    await read(anonymous, 'secret'),
    await read(app, 'secret'),
    await read(anonymous, 'key', 'photos'),
  ];
  t.same(await answers(), [DENIED, 'text', 'text']);
  t.same(
    [await missing(rig, SHARED), await missing(rig, 'photos')],
    [['file-permissions'], ['closed-directory', 'no-public-acls']],
  );

  await rig.pool.namespace.snapshots.create('before');
  for (const name of [SHARED, 'photos']) await secure(rig, name);
  t.same([await answers(), await rig.stat('photos')], [[DENIED, DENIED, DENIED], '0:65534 700']);
  t.same([await missing(rig, SHARED), await missing(rig, 'photos')], [[], []]);
  await rollBack(rig.pool, 'before');
  t.same(await answers(), [DENIED, DENIED, DENIED], 'a rollback keeps the restrictions');
});

t.test('an older mirror stays open until it is secured', async (t) => {
  const source = await DoorsRig.open(t);
  const target = await DoorsRig.empty(t);
  await source.create('shared/key', 0, 0o644, 'text');
  await source.configure('policy', openPolicy(SHARED));
  await source.pool.namespace.snapshots.create('one');
  await receiveStream(target.pool, await streamOf(await outgoing(source.pool, 'one', undefined, [SHARED])), [SHARED]);
  const namesake = await target.user('app', 65_534, 'own-buckets');
  t.same((await namesake.listBuckets()).Buckets, []);
  await target.configure('access-hold', undefined);
  t.same([await read(target.access.anonymous, 'key'), await missing(target, SHARED)], ['text', ['hold']]);
  await secure(target, SHARED);
  t.same([await read(target.access.anonymous, 'key'), await missing(target, SHARED)], [DENIED, []]);
});
