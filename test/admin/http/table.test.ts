/** Walks the whole table with tokens that must be refused, and reaches an added operation by every way. */
import t from 'tap';
import * as v from 'valibot';
import { operation, type AdminOperation } from '../../../src/admin/api/operation.js';
import { OperationTable } from '../../../src/admin/api/table.js';
import { operations } from '../../../src/admin/operations.js';
import { changeTokens } from '../../../src/admin/tokens/token-store.js';
import { ApiRig, EVERYTHING } from './rig.js';

const greet = operation({
  name: 'greet',
  summary: 'Greet someone',
  route: 'one',
  access: 'token',
  changes: true,
  request: { whom: v.string(), secret: v.optional(v.string()) },
  answer: v.object({ greeting: v.string() }),
  audit: { fields: ['whom'] },
  run: (_, { whom }) => ({ greeting: `Hello, ${whom}` }),
});

const expire = operation({
  name: 'expire',
  summary: 'Let a token expire',
  route: 'one',
  access: 'token',
  changes: true,
  request: { name: v.string() },
  answer: v.unknown(),
  run: ({ pool, clock }, { name }) =>
    changeTokens(pool.index, (all) =>
      all.map((each) => (each.name === name ? { ...each, expires_at: clock.now().seconds } : each)),
    ),
});

const rig = await ApiRig.create(t, { table: new OperationTable<AdminOperation>([...operations.all, greet, expire]) });
const names = operations.all.map(({ name }) => name);

/** Returns the operations that refuse a token. No operation accepts the request, so none runs. */
async function refusing(token: string | undefined, status: number, among = names): Promise<string[]> {
  const refused: string[] = [];
  for (const name of among) {
    const reply = await rig.send(name, token, { noSuchField: true });
    if (reply.status === status) refused.push(name);
    else if (reply.status !== 400) t.fail(`${name} has answered with ${reply.status}`);
  }
  return refused;
}

t.test('an added operation is served on the socket and over HTTP, and is recorded', async (t) => {
  t.same(await rig.socket.forward({ verb: 'greet', whom: 'socket' }), { greeting: 'Hello, socket' });
  const token = await rig.token('greeter', { scope: ['greet'] });
  const reply = await rig.send('greet', token, { whom: 'HTTP', secret: 'hidden' }, { 'x-forwarded-for': '192.0.2.7' });
  t.same(reply.body, { greeting: 'Hello, HTTP' });
  const lines = await rig.audited({ operation: 'greet' }, 2);
  t.match(lines, [
    { kind: 'admin', pid: process.pid, result: 'ok', details: { whom: 'socket' } },
    { kind: 'admin', user: 'token:greeter', address: '192.0.2.7', result: 'ok', details: { whom: 'HTTP' } },
  ]);
  t.notMatch(JSON.stringify(lines), 'hidden');
  t.match((await rig.send('openapi.json', undefined)).body, {
    paths: { '/api/v1/greet': { post: { summary: 'Greet someone' } } },
  });
});

t.test('each operation on a pool declares how it spans the partitions of a cluster', async (t) => {
  const namesOf = (chosen: (each: AdminOperation) => boolean): string[] =>
    operations.all.filter(chosen).map(({ name }) => name);
  t.same(
    namesOf(({ on, route }) => (on === 'pool') !== (route !== undefined)),
    ['status'],
  );
  t.same(
    namesOf(({ route }) => typeof route === 'object' && 'definition' in route),
    namesOf(({ request }) => 'partitions' in request),
  );
});

t.test('each operation is refused without a token, and with an unknown or expired one', async (t) => {
  const token = await rig.token('old', { scope: EVERYTHING });
  t.equal((await rig.send('status', token)).status, 200);
  await rig.socket.forward({ verb: 'expire', name: 'old' });
  for (const each of [undefined, token]) t.same(await refusing(each, 401), names);
  t.equal((await rig.send('status', `${await rig.token('valid')}x`)).status, 401);
  const [line] = await rig.audited({ user: 'token:old', operation: 'AdminApi stop' });
  t.match(line, { kind: 'untrusted', result: 'denied', status: 401, reason: 'the token "old" has expired' });
});

t.test('each operation is refused out of scope', async (t) => {
  t.same(
    await refusing(await rig.token('other', { scope: ['greet'] }), 403),
    names.filter((name) => name !== 'cluster-partitions' && name !== 'partitions-more'),
  );
  const token = await rig.token('some', { scope: ['token-*', 'lock-set', 'stop'] });
  const among = ['stop', 'stop-progress', 'lock-set', 'lock-tree', 'lock-show', 'token-list', 'token-create'];
  t.same(await refusing(token, 403, among), ['stop-progress', 'lock-show', 'token-create']);
});

t.test('* does not reach what names a path or a command, or controls access to the API', async (t) => {
  const token = await rig.token('star');
  const refused = [
    's3',
    'clock-trust',
    'console',
    'console-login',
    'restart',
    'stop',
    'disk-add',
    'disk-preview',
    'disk-replace',
    'disk-smart-type',
    'lost-put-back',
    'encryption-slots',
    'encryption-change',
    'token-create',
    'token-delete',
    'website',
    'alert-add-all',
    'alert-set-all',
    'backup-set',
    'target-set',
    'alert-remove-all',
    'alert-add',
    'alert-set',
    'alert-remove',
    'console-password',
    'server-start',
    'server-listen',
    'server-reload',
    'server-store',
    'sso-add',
    'sso-edit',
    'sso-set',
    'target-add',
    'migrate-buckets',
    'migrate-start',
    'backup-access',
    'backup-header',
    'backup-add',
    'backup-change-key',
    'backup-confirm',
    'backup-forget',
    'backup-restore',
    'send',
    'receive',
    'backup-serve',
    'stream-exchange',
  ];
  t.same((await refusing(token, 403)).sort(), refused.sort());
  const backups = await rig.token('backups', { scope: ['*', 'backup-header', 'backup-add', 'backup-restore'] });
  for (const [verb, fields] of [
    ['backup-header', {}],
    ['backup-add', { name: 'usb' }],
    ['backup-restore', { into: '/back' }],
  ] as const) {
    for (const address of [rig.pool.scratch(), `FILE://${rig.pool.scratch()}`]) {
      t.match(await rig.send(verb, backups, { ...fields, address }), {
        status: 403,
        body: { error: { message: /"backup-directory"/ } },
      });
    }
  }
  const exporting = { kind: 'export', action: 'start', options: { path: rig.pool.scratch() } };
  t.match(await rig.send('job', token, exporting), { status: 403, body: { error: { message: /"index-export"/ } } });
  t.equal(
    (await rig.send('job', await rig.token('exporter', { scope: ['job', 'index-export'] }), exporting)).status,
    200,
  );
});

t.test('a read-only token changes nothing, and reads no file or key', async (t) => {
  const token = await rig.token('reader', { scope: EVERYTHING, readOnly: true });
  const changing = operations.all.filter(({ changes }) => changes === true).map(({ name }) => name);
  const disclosing = [
    'share',
    'version-read',
    'encryption-slots',
    'backup-access',
    'backup-header',
    'stream-exchange',
    'user-import',
    'key-secret',
    'apply-config',
    'target-test',
  ];
  disclosing.push('migrate-buckets');
  t.same((await refusing(token, 403)).sort(), [...changing, ...disclosing].sort());
  const next = { prefix: 0, key: '', noncurrent: 0 };
  const requests: Record<string, readonly [reads: object, changes: object]> = {
    settings: [{}, { settings: { snapshotKeep: 1 } }],
    job: [
      { kind: 'scrub', action: 'status' },
      { kind: 'scrub', action: 'cancel' },
    ],
    'snapshot-schedule': [{}, { counts: {} }],
    'scrub-schedule': [{}, { days: 0 }],
    'lifecycle-run': [{ bucket: 'a', dryRun: {} }, { bucket: 'a' }],
    'lifecycle-step': [
      { bucket: 'a', next, dryRun: {} },
      { bucket: 'a', next },
    ],
  };
  for (const { name } of operations.all.filter(
    (each) => typeof each.changes === 'function' && !disclosing.includes(each.name),
  )) {
    const [reads, changes] = requests[name] ?? [];
    t.match(String((await rig.send(name, token, reads)).status), /^(200|404)$/, name);
    t.equal((await rig.send(name, token, changes)).status, 403, name);
  }
  t.match(await rig.audited({ user: 'token:reader', operation: 'AdminApi settings' }), [
    { reason: 'the token is read-only' },
  ]);
});
