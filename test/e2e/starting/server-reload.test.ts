/** Tests that SIGHUP makes `ostraka server` load its certificates and its file again, and never stops it. */
import { once } from 'node:events';
import { copyFile, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { connect } from 'node:tls';
import t from 'tap';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { certificate } from '../../base/net/rig.js';
import { pidsOf } from '../../support/janitor.js';
import { mainProgram, until } from '../../support/pool.js';
import { kill, run } from '../../support/run.js';
import { TestServer } from './rig.js';

const LIMIT_MS = 120_000;
const SHOP = { accessKeyId: 'shop-key', secretAccessKey: 'dummy-secret' };
const WITH_SHOP = `
users:
  shop: { keys: { shop-key: { secret-env: SHOP_SECRET } } }
buckets:
  data: { owner: shop }
`;

/** Returns the common name of the certificate that a new connection gets. */
async function servedName(url: string): Promise<unknown> {
  const socket = connect({ host: '127.0.0.1', port: Number(new URL(url).port), rejectUnauthorized: false });
  await once(socket, 'secureConnect');
  const { subject } = socket.getPeerCertificate();
  socket.destroy();
  return subject.CN;
}

const reloads = ({ stdout }: TestServer): number => stdout.match(/^The reload /gm)?.length ?? 0;

async function reload(server: TestServer): Promise<void> {
  const before = reloads(server);
  kill(server.pid, 'SIGHUP');
  await until('the reload has ended', async () => reloads(server) > before || server.hasExited, LIMIT_MS);
  if (server.hasExited) throw new Error(`the server has exited: ${server.stdout}${server.stderr}`);
}

async function bucketNames(server: TestServer): Promise<string[]> {
  const buckets = await server.json<{ bucket: string }[]>('bucket', 'list', 'main');
  return buckets.map(({ bucket }) => bucket);
}

t.test('the certificates of all three servers', async (t) => {
  const server = await TestServer.create(t, { disks: 1 });
  const { disks, root } = server.place;
  const first = await certificate(root, 'first');
  const second = await certificate(root, 'second');
  const https = ['--cert', first.file, '--key', first.keyFile];
  await server.start([...disks, ...https, '--workers', '2']);
  await server.json('website', 'enable', 'main', '--listen', '127.0.0.1:0', '--domain', 'sites.test', ...https);
  const { s3, daemon_pid } = await server.json<StatusReport>('status', 'main');
  const urls = [server.endpoint, server.console, s3?.website?.url ?? ''];
  const names = (): Promise<unknown[]> => Promise.all(urls.map(servedName));

  await copyFile(second.file, first.file);
  await reload(server);
  t.match(server.stderr, /warning: the old certificate stays in use: cannot use the certificate/);
  t.match(server.stdout, /^The reload has failed/m);
  t.same(await names(), ['first', 'first', 'first']);

  await copyFile(second.keyFile, first.keyFile);
  await reload(server);
  t.match(server.stdout, /^The reload is complete/m);
  t.equal(await servedName(server.console), 'second');
  await until('the workers have it', async () => (await names()).every((name) => name === 'second'), LIMIT_MS);
  t.match(await server.json('status', 'main'), { daemon_pid });
  t.equal(await server.stop(), 0);
});

t.test('the file', async (t) => {
  const server = await TestServer.create(t, { disks: 1 });
  const file = join(server.place.root, 'ostraka.yaml');
  await writeFile(file, WITH_SHOP);
  await server.start([...server.place.disks, '--config', file], { SHOP_SECRET: SHOP.secretAccessKey });

  await writeFile(file, `${WITH_SHOP}  more: { owner: shop }\n`);
  await reload(server);
  t.same(await bucketNames(server), ['data', 'more'], 'the secret variable of the start still counts');

  await writeFile(file, `${WITH_SHOP}  never: { owner: shop }\ncolour: red\n`);
  await reload(server);
  t.match(server.stderr, /ostraka.yaml:7: .*colour[^]*warning: .*mistake/);
  t.same(await bucketNames(server), ['data', 'more']);
  await t.resolves(server.put('key', 'content', SHOP));

  // A service manager may send the signal to all processes of the service.
  await writeFile(file, `${WITH_SHOP}  more: { owner: shop }\n  third: { owner: shop }\n`);
  const { daemon_pid } = await server.json<StatusReport>('status', 'main');
  const before = reloads(server);
  for (const pid of await pidsOf([join(server.place.root, 'config')])) kill(pid, 'SIGHUP');
  await until('the reload has ended', async () => reloads(server) > before || server.hasExited, LIMIT_MS);
  t.match(await server.json('status', 'main'), { daemon_pid });
  t.same(await bucketNames(server), ['data', 'more', 'third']);

  await writeFile(file, `${WITH_SHOP}  fourth: { owner: shop }\n`);
  kill(daemon_pid ?? NaN, 'SIGKILL');
  await until('the keeper has noticed', async () => server.stdout.includes('starting a new one'), LIMIT_MS);
  await reload(server);
  t.ok((await bucketNames(server)).includes('fourth'), 'a reload waits for the next daemon');
  t.equal(await server.stop(), 0);
});

t.test('many signals to the process group, from the start on', async (t) => {
  const server = await TestServer.create(t, { disks: 1 });
  const file = join(server.place.root, 'ostraka.yaml');
  await writeFile(file, 'buckets: { early: {} }');
  server.spawn([...server.place.disks, '--config', file]);
  // No program can handle a signal while Node itself starts. The last bit of this mask stands for SIGHUP.
  const isHandled = async (): Promise<boolean> =>
    /^SigCgt:\s*\w*[13579bdf]$/m.test(await readFile(`/proc/${server.pid}/status`, 'utf8'));
  await until('the command handles SIGHUP', isHandled, LIMIT_MS, 1);
  const signalUntil = (what: string, pattern: RegExp): Promise<void> => {
    const signal = async (): Promise<boolean> => {
      kill(-server.pid, 'SIGHUP');
      return pattern.test(server.stdout) || server.hasExited;
    };
    return until(what, signal, LIMIT_MS, 1);
  };

  await signalUntil('the pool exists', /^Created pool/m);
  await writeFile(file, 'buckets: { early: {}, late: {} }');
  await signalUntil('the file was applied again', /^bucket "late"/m);
  t.notOk(server.hasExited, server.stderr);
  t.same(await bucketNames(server), ['early', 'late']);
  t.equal(await server.stop(), 0);
});

t.test('a file that can be read only once', async (t) => {
  const server = await TestServer.create(t, { disks: 1 });
  const started = server.start([...server.place.disks, '--config', '-']);
  server.endInput('buckets: { data: {} }');
  await started;
  await reload(server);
  t.match(server.stderr, /warning: .*cannot be read again/);
  t.equal(await server.stop(), 0);
});

t.test('a reload with a mistake changes nothing, and does not claim success', async (t) => {
  const server = await TestServer.create(t, { disks: 1 });
  const file = join(server.place.root, 'ostraka.yaml');
  await writeFile(file, 'buckets: { data: {} }');
  await server.start([...server.place.disks, '--config', file]);
  await writeFile(file, 'buckets: { data: { quota: { bytes: much } }, more: {} }');
  await reload(server);
  t.match(server.stdout, 'The reload has failed');
  t.same(await bucketNames(server), ['data']);

  const hasProblem = async (): Promise<boolean> => {
    const { stdout } = await server.ostraka(['status', 'main', '--json']);
    return (JSON.parse(stdout) as StatusReport).problems.some(({ code }) => code === 'config');
  };
  for (const unusable of ['buckets: { da', '']) {
    await writeFile(file, 'buckets: { data: {}, more: {} }');
    await reload(server);
    t.notOk(await hasProblem());
    await writeFile(file, unusable);
    await reload(server);
    t.ok(await hasProblem(), 'the health shows a file that cannot be used');
  }
  t.equal(await server.stop(), 0);
});

/** Runs a command on a terminal that closes once the server is ready, then stops it, and prints its exit code. */
const ON_CLOSING_TERMINAL = `
import os, pty, signal, sys, time
pid, terminal = pty.fork()
if pid == 0: os.execv(sys.argv[1], sys.argv[1:])
seen = b""
while b"doctor" not in seen: seen += os.read(terminal, 4096)
os.close(terminal)
os.kill(pid, signal.SIGTERM)
print(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))`;

t.test('a server whose terminal has closed stops cleanly', async (t) => {
  const server = await TestServer.create(t, { disks: 1 });
  const words = ['-c', ON_CLOSING_TERMINAL, process.execPath, mainProgram, 'server', ...server.place.disks];
  const { stdout } = await run('/usr/bin/python3', words, { env: server.env, limitMs: LIMIT_MS });
  t.equal(stdout.trim(), '0');
});
