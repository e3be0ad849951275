/** Tests how tokens are created, stored and revoked, and what a restore of the index does to them. */
import { join } from 'node:path';
import t from 'tap';
import { run } from '../../support/run.js';
import { ApiRig } from '../http/rig.js';
import { runJob } from '../http/tour.js';

const rig = await ApiRig.create(t);
const statusFor = async (token: string): Promise<number> => (await rig.send('token-list', token)).status;

t.test('a token needs a new, valid name, a known scope and a future end', async (t) => {
  await rig.token('taken');
  await t.rejects(rig.token('taken'), { code: 'EEXIST' });
  await t.rejects(rig.token('a b'), { code: 'EINVAL' });
  for (const pattern of ['stauts', 'restar*', '']) {
    await t.rejects(rig.token('new', { scope: [pattern] }), /matches no operation/);
  }
  await t.rejects(rig.token('new', { expires: 1 }), /expired already/);
});

t.test('the secret is in no file and in no list', async (t) => {
  const token = await rig.token('secret', { scope: ['token-*'], readOnly: true });
  const { items } = await rig.client(token).call('token-list', {});
  t.strictSame(
    { ...items.at(-1), created_at: 0 },
    { name: 'secret', scope: ['token-*'], read_only: true, created_at: 0, expires_at: null },
  );
  await t.rejects(rig.socket.request({ verb: 'token-delete', name: token }), { code: 'ENOENT' });
  const search = async (text: string): Promise<string> =>
    (await run('grep', ['-rlF', text, rig.pool.root], { mayFail: true })).stdout;
  t.match(await search('"name":"secret"'), 'disk0');
  t.equal(await search(token), '');
});

t.test('a deleted token fails at once, and does not return with an older index', async (t) => {
  const kept = await rig.token('kept', { scope: ['*', 'index-export'] });
  const deleted = await rig.token('deleted');
  const client = rig.client(kept);
  const path = join(rig.pool.root, 'export');
  await runJob(client.call.bind(client), 'export', { path });
  t.equal(await statusFor(deleted), 200);
  await rig.socket.request({ verb: 'token-delete', name: 'deleted' });
  t.equal(await statusFor(deleted), 401);
  await rig.stop();
  await rig.start();
  t.same([await statusFor(kept), await statusFor(deleted)], [200, 401]);
  await rig.stop();
  await rig.pool.ostraka(['index', 'import', rig.pool.name, path, '--yes']);
  await rig.start();
  t.same([await statusFor(kept), await statusFor(deleted)], [401, 401], 'a restore revokes all tokens');
  t.equal(await statusFor(await rig.token('kept')), 200);
});
