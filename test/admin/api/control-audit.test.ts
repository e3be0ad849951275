/** Tests what the audit log records of control requests. */
import { once } from 'node:events';
import { createServer } from 'node:net';
import { createInterface } from 'node:readline';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { OperatingError } from '../../../src/base/errors.js';
import { ControlClient } from '../../../src/admin/socket/control-client.js';
import { ControlServer } from '../../../src/admin/socket/control-server.js';
import { AuditRig, readAll } from '../monitoring/audit/rig.js';
import { operations, type ControlRequest } from '../../../src/admin/operations.js';
import { callOf } from '../ask.js';
import { isChange } from '../../../src/admin/api/operation.js';

const SECRET = 'wJalrXUtnFEMI';
process.env.SUDO_USER = 'dave';
const caller = { uid: 1000, user: 'carol' };

t.test('a request is answered after its line is written, and the line names the caller', async (t) => {
  const rig = await AuditRig.open(t);
  const server = await ControlServer.open(`${rig.folder}.sock`, operations, (call) =>
    rig.control.run(call, async () => ({})),
  );
  const client = must(await ControlClient.connect(`${rig.folder}.sock`), 'it listens');
  t.teardown(() => server.close());
  client.path = '/srv/photos/2031';
  await client.request({ verb: 'status' });
  await client.request({ verb: 'settings', settings: {} });
  await client.request({ verb: 'job', kind: 'scrub', action: 'status' });
  await client.request({ verb: 'quota-set', ino: 7, bytes: 100 });
  client.close();
  const [text = ''] = (await readAll(rig.folder)).values();
  t.match(JSON.parse(text), {
    operation: 'quota-set',
    result: 'ok',
    uid: process.geteuid?.(),
    sudo_user: 'dave',
    pid: process.pid,
    request_id: /^[\dA-F]{16}$/,
    details: { path: '/srv/photos/2031', ino: 7, bytes: 100 },
  });
});

t.test('both sides work with the previous release', async (t) => {
  const rig = await AuditRig.open(t);
  const old = createServer((socket) => {
    createInterface(socket).on('line', (line) => {
      socket.write(
        `${JSON.stringify(line.includes('"caller"') ? { error: { code: 'EPROTO', message: 'unknown' } } : { ok: line })}\n`,
      );
    });
  });
  await once(old.listen(`${rig.folder}.sock`), 'listening');
  const client = must(await ControlClient.connect(`${rig.folder}.sock`), 'it listens');
  t.equal(
    await client.request({ verb: 'stop', lazy: false }),
    '{"verb":"stop","lazy":false}',
    'the request itself is unchanged',
  );
  client.close();
  old.close();
  await rig.control.run(callOf({ verb: 'stop' }), async () => ({}));
  t.match(await rig.find(), [{ operation: 'stop', uid: process.geteuid?.(), pid: undefined }]);
});

t.test('no verb records a secret of its answer, or a field that may hold one', async (t) => {
  const rig = await AuditRig.open(t);
  const secrets = {
    secret_key: SECRET,
    secret: SECRET,
    session_token: SECRET,
    token: SECRET,
    url: SECRET,
    data: SECRET,
  };
  let recorded = 0;
  for (const operation of operations.all) {
    const { name: verb, request: entries } = operation;
    const fields = Object.keys(entries).filter(
      (name) =>
        /secret|token|password/i.test(name) || (name === 'id' && verb.startsWith('key-')) || verb === 'token-delete',
    );
    const given = {
      after: '',
      from: 0,
      settings: { snapshotKeep: 1 },
      ...Object.fromEntries(fields.map((name) => [name, SECRET])),
      verb,
    };
    const request = { ...Object.fromEntries(Object.entries(given).filter(([name]) => name in entries)), verb };
    const call = { operation, request, connection: new AbortController().signal, caller };
    const run = (handle: () => Promise<unknown>): Promise<unknown> => rig.control.run(call, handle);
    await run(async () => ({
      ...secrets,
      done: true,
      cursor: [],
      access_key: 'KEYID',
      items: [secrets],
      key: secrets,
    }));
    if (fields.length > 0) {
      await t.rejects(run(() => Promise.reject(new OperatingError('ENOENT', `there is no key "${SECRET}"`))));
    }
    if (operation.audit?.when?.(request) ?? isChange(call)) recorded += fields.length > 0 ? 2 : 1;
  }
  t.equal((await rig.find()).length, recorded);
  t.notMatch(await rig.text(), SECRET);
  t.match(await rig.find({ accessKey: 'KEYID', operation: 'key-create' }), [{ result: 'ok' }]);
  t.match(await rig.find({ failed: true, operation: 'key-delete' }), [{ error: 'ENOENT' }]);
});

t.test('an action of many steps has two lines', async (t) => {
  const rig = await AuditRig.open(t);
  const closed = new AbortController();
  const run = (request: ControlRequest, answer: object): Promise<unknown> =>
    rig.control.run(callOf(request, caller, closed.signal), async () =>
      answer instanceof Error ? Promise.reject(answer) : answer,
    );
  const lock = { legalHold: true };
  await run({ verb: 'lock-set', ino: 5, lock }, { changed: 1, cursor: [[5, 0]] });
  for (let left = 1000; left >= 0; left--) {
    await run({ verb: 'lock-tree', cursor: [[5, 0]], lock }, { changed: 2, cursor: left > 0 ? [[5, 0]] : [] });
  }
  await run({ verb: 'snapshot-list', sizes: false }, { done: false });
  await run({ verb: 'snapshot-more' }, { done: true });
  await run({ verb: 'snapshot-delete', name: 'held' }, { done: false });
  await t.rejects(run({ verb: 'snapshot-more' }, new OperatingError('EPERM', 'it is held')));
  await run({ verb: 'snapshot-restore', name: 'daily', path: ['a'], to: ['b'] }, { done: false, state: { files: 1 } });
  await run({ verb: 'snapshot-more' }, { done: false, state: { files: 9 } });
  closed.abort();
  const found = await rig.find();
  t.equal(found.length, 6);
  t.match(found, [
    { operation: 'lock-set', result: 'started', details: { lock: { legal_hold: true }, changed: 1 } },
    { operation: 'lock-set', result: 'ok', request_id: found[0]?.request_id, details: { changed: 2003 } },
    { operation: 'snapshot-delete', result: 'started' },
    {
      operation: 'snapshot-delete',
      result: 'denied',
      error: 'EPERM',
      reason: 'it is held',
      details: { snapshot: 'held' },
    },
    { operation: 'snapshot-restore', result: 'started' },
    { operation: 'snapshot-restore', result: 'aborted', details: { state: { files: 9 } } },
  ]);
});

t.test('a step that continues nothing is recorded by itself', async (t) => {
  const rig = await AuditRig.open(t);
  await rig.control.run(callOf({ verb: 'lock-tree', cursor: [[5, 0]], lock: { legalHold: false } }), () => ({
    changed: 2,
    cursor: [],
  }));
  t.match(await rig.find(), [
    { operation: 'lock-tree', result: 'ok', details: { lock: { legal_hold: false }, changed: 2 } },
  ]);
});
