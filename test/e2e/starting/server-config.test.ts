/**
 * Tests `ostraka server --config` with real processes. `golden/server-applied.tar.xz` holds the directories and the
 * file of a server of commit ce833b7b, whose operator has revoked much by hand. Never regenerate it.
 */
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import type { ApplyReport } from '../../../src/cli/commands/apply/apply-config.js';
import { extract } from '../../support/golden.js';
import { TestServer } from './rig.js';

const SHOP = { accessKeyId: 'shop-key', secretAccessKey: 'dummy-second' };
const PUBLIC =
  "{ Statement: { Effect: Allow, Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::data/*' } }";

const actionsIn = (list: ApplyReport['changes']): string[] =>
  list.map(({ subject, action }) => `${subject}: ${action}`);

await t.test('what was revoked under release 0.5 stays so, and its file still changes the pool', async (t) => {
  const server = await TestServer.create(t, { disks: 0 });
  const { root } = server.place;
  const file = join(root, 'ostraka.yaml');
  const words = [...['a', 'b', 'c'].map((name) => join(root, name)), '--config', file];
  await extract('server-applied', root);
  server.env.SHOP_SECRET = SHOP.secretAccessKey;
  const text = await readFile(file, 'utf8');
  await writeFile(file, text.replace('9d', '10d').replace('1G', '2G'));

  await server.start(words);
  t.same(server.stdout.match(/^(user|key|bucket|snapshots|setting).*/gm), [
    'user "shop": detach the policy "write-only"',
    'user "shop": limit the bytes to 2.0 GiB',
    'bucket "data": set the lifecycle rule "kept"',
    'setting "scrub-interval": set to 14d (drifted)',
  ]);
  t.equal(server.stderr.match(/did not/g)?.length, 10, server.stderr);
  t.equal(await server.stop(), 0);

  await server.start(words, { SHOP_SECRET: 'dummy-first' });
  t.match(server.stderr, 'key "shop-key": did not replace the secret. A command has revoked');
  t.notMatch(server.stdout, /^(user|bucket|snapshots|setting|key "shop)/m, 'a second start revives nothing either');
  await server.put('object', 'text', SHOP);

  const report = await server.json<ApplyReport>('apply', 'main', file);
  t.same(actionsIn(report.skipped).slice(0, 1), ['key "leaked-key": create for the user "shop"']);
  t.same(new Set(report.changes.map(({ state }) => state)), new Set(['drifted']));
});

await t.test('a server with data serves although its file has a mistake, which changes nothing', async (t) => {
  const server = await TestServer.create(t, { disks: 1 });
  const file = join(server.place.root, 'ostraka.yaml');
  const start = async (text: string): Promise<void> => {
    await writeFile(file, text);
    await server.start([...server.place.disks, '--config', file]);
  };
  await t.rejects(start('buckets: { data: {}, Bad_Name: {} }'), /none of it was applied/, 'a new pool needs all of it');
  await start('buckets: { data: {} }');
  t.match(server.stdout, 'bucket "data": create');
  await server.put('object', 'text');

  const versioned = 'buckets: { data: { versioning: true } }';
  for (const mistake of ['users: { ann: { groups: [none] } }', 'users: { ann: { disabld: true } }', 'users: {']) {
    await server.stop();
    await start(`${versioned}\n${mistake}`);
    t.equal(await server.get('object'), 'text');
    t.match(await server.json('bucket', 'show', 'main', 'data'), { versioning: null });
    t.match(await server.json('status', 'main'), { health: 'degraded', problems: [{ code: 'config' }] });
  }
  await writeFile(file, versioned);
  await server.ostraka(['apply', 'main', file]);
  t.match(await server.json('status', 'main'), { health: 'good' });
});

await t.test('a backup with the accounts carries the revocations, and what the file manages', async (t) => {
  const first = await TestServer.create(t, { disks: 1 });
  const at = (name: string): string => join(first.place.root, name);
  const env = { SHOP_SECRET: SHOP.secretAccessKey };
  const repository = [at('repository'), '--backup-key-file', at('key')];
  await mkdir(at('repository'));
  await writeFile(at('key'), 'dummy key of the repository');
  await writeFile(
    at('file'),
    `users: { shop: { keys: { shop-key: { secret-env: SHOP_SECRET } } }, leaver: {} }\nbuckets: { data: { policy: ${PUBLIC} } }`,
  );
  await first.start([...first.place.disks, '--config', at('file')], env);
  await first.put('object', 'text');
  await first.json('key', 'delete', 'main', 'shop-key');
  await first.json('bucket', 'set', 'main', 'data', '--no-policy');
  await first.json('backup', 'add', 'main', 'copy', '--accounts', '--every', '1h', '--to', ...repository);
  await first.json('backup', 'run', 'main', 'copy');
  await first.stop();

  const second = await TestServer.create(t, { disks: 1 });
  await second.start();
  await second.json('backup', 'restore', 'main', '--accounts', '--into', '/', '--from', ...repository);
  await second.stop();
  await second.start([...second.place.disks, '--config', at('file')], env);
  t.equal(await second.get('object'), 'text');
  await t.rejects(second.get('object', SHOP), { name: 'InvalidAccessKeyId' });
  t.match(await second.json('bucket', 'show', 'main', 'data'), { public: 'no' });

  await writeFile(at('file'), 'users: { shop: {} }\nbuckets: { data: {} }');
  const { changes } = await second.json<ApplyReport>('apply', 'main', at('file'), '--prune');
  t.same(actionsIn(changes), ['user "leaver": delete']);
});
