/** Tests the control socket: requests and replies, forwarded errors, limits, and the stale socket of a dead daemon. */
import t from 'tap';
import { mkdtemp, rm, stat, writeFile } from 'node:fs/promises';
import { createConnection } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { OperatingError } from '../../../src/base/errors.js';
import { ControlClient } from '../../../src/admin/socket/control-client.js';
import { ControlServer, type ControlHandler } from '../../../src/admin/socket/control-server.js';
import type { Teardown } from '../../support/pool.js';
import { operations } from '../../../src/admin/operations.js';
import { CONTROL_LINE_BYTES_MAX } from '../../../src/admin/limits.js';

async function serve(t: Teardown, handler: ControlHandler): Promise<{ path: string; server: ControlServer }> {
  const folder = await mkdtemp(join(tmpdir(), 'ostraka-control-'));
  const path = join(folder, 'a.sock');
  const server = await ControlServer.open(path, operations, handler);
  t.teardown(async () => {
    await server.close();
    await rm(folder, { recursive: true });
  });
  return { path, server };
}

async function connect(t: Teardown, path: string): Promise<ControlClient> {
  const client = await ControlClient.connect(path);
  if (client === undefined) throw new Error('nobody listens');
  t.teardown(() => {
    client.close();
  });
  return client;
}

t.test('answers in order, errors with all they carry', async (t) => {
  const seen: object[] = [];
  const { path } = await serve(t, async ({ request }) => {
    seen.push(request);
    if (request.verb === 'sync') {
      throw new OperatingError('EROFS', 'no majority', { disk: '/a', path: '/a/b', hint: 'bring disks back' });
    }
    return { verb: request.verb };
  });
  t.equal((await stat(path)).mode & 0o777, 0o600);
  const client = await connect(t, path);
  const [first, second, third] = await Promise.allSettled([
    client.request({ verb: 'status' }),
    client.request({ verb: 'sync' }),
    client.request({ verb: 'writers' }),
  ]);
  t.match(first, { value: { verb: 'status' } });
  t.match(second, {
    reason: { code: 'EROFS', message: 'no majority', disk: '/a', path: '/a/b', hint: 'bring disks back' },
  });
  t.match(third, { value: { verb: 'writers' } });
  t.equal(seen.length, 3);
});

t.test('its socket is removed by somebody', async (t) => {
  const { path, server } = await serve(t, async ({ request: { verb } }) => ({ verb }));
  const before = await connect(t, path);
  await server.restore();
  const { ino } = await stat(path);
  await rm(path);
  t.equal(await ControlClient.connect(path), undefined);
  await server.restore();
  t.not((await stat(path)).ino, ino);
  t.equal((await stat(path)).mode & 0o777, 0o600);
  for (const client of [before, await connect(t, path)]) {
    t.match(await client.request({ verb: 'status' }), { verb: 'status' });
  }
  server.stopListening();
  await server.restore();
  t.equal(await ControlClient.connect(path), undefined, 'not after its end');
});

t.test('what is no request is refused, what is too long ends the connection', async (t) => {
  const { path } = await serve(t, async () => t.fail('the handler is not asked'));
  const answer = (text: string): Promise<string> =>
    new Promise((resolve) => {
      const socket = createConnection(path);
      let got = '';
      socket.on('data', (data: Buffer) => {
        got += data.toString();
        socket.end();
      });
      socket.on('error', () => undefined);
      socket.on('close', () => {
        resolve(got);
      });
      socket.write(text);
    });
  t.match(await answer('{"verb":"format"}\n'), /EPROTO/);
  t.match(await answer('{"verb":"status","more":1}\n'), /EPROTO/);
  t.match(await answer('not JSON\n'), /error/);
  t.match(await answer(`${'['.repeat(100_000)}${']'.repeat(100_000)}\n`), /nested too deeply/);
  t.equal(await answer('x'.repeat(CONTROL_LINE_BYTES_MAX + 2)), '');
});

t.test('a socket that nobody serves', async (t) => {
  const { path, server } = await serve(t, async () => ({}));
  const client = await connect(t, path);
  await server.close();
  await t.rejects(client.request({ verb: 'status' }), { code: 'ECONNRESET' });
  t.equal(await ControlClient.connect(path), undefined, 'gone');
  await writeFile(path, '');
  t.equal(await ControlClient.connect(path), undefined, 'a file of that name');
  const again = await ControlServer.open(path, operations, async () => ({ pid: 1 }));
  t.teardown(() => again.close());
  t.same(await (await connect(t, path)).request({ verb: 'status' }), { pid: 1 }, 'is replaced by the next daemon');
});

t.test('a daemon that dies before it answers', async (t) => {
  const { path, server } = await serve(t, async () => new Promise(() => undefined));
  const client = await connect(t, path);
  const asked = client.request({ verb: 'status' });
  const refused = t.rejects(asked, { code: 'ECONNRESET' });
  await server.close();
  await refused;
});

t.test('a path that is too long', async (t) => {
  await t.rejects(
    ControlServer.open(`/tmp/${'x'.repeat(110)}`, operations, async () => ({})),
    { code: 'ENAMETOOLONG' },
  );
});
