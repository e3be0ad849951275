/**
 * Tests that `npm start` creates and mounts the demo pool, stays in the foreground and unmounts on Ctrl-C, and that a
 * second start finds the same files.
 */
import t from 'tap';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, mkdtemp, readFile, rm, writeFile, rename } from 'node:fs/promises';
import { createServer, type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PutObjectCommand, S3Client } from '@aws-sdk/client-s3';
import { packageRoot } from '../../src/base/package-root.js';
import { exists, until } from '../support/pool.js';
import { run } from '../support/run.js';

t.test('npm start, twice', async (t) => {
  const root = await mkdtemp(join(tmpdir(), 'ostraka-start-'));
  const mountpoint = join(root, 'mnt');
  const env = {
    ...process.env,
    HOME: root,
    XDG_DATA_HOME: join(root, 'data'),
    OSTRAKA_CONFIG_DIR: join(root, 'config'),
    OSTRAKA_STATE_DIR: join(root, 'state'),
    OSTRAKA_RUN_DIR: join(root, 'run'),
    NO_COLOR: '1',
  };
  const mounted = async (): Promise<boolean> => (await readFile('/proc/mounts', 'utf8')).includes(` ${mountpoint} `);
  t.teardown(async () => {
    await run('umount', ['-l', mountpoint], { mayFail: true });
    await rm(root, { recursive: true, force: true });
  });
  await mkdir(mountpoint);

  const taken = createServer().listen(0, '127.0.0.1');
  await once(taken, 'listening');
  t.teardown(() => void taken.close());
  const port = String((taken.address() as AddressInfo).port);
  const args = ['start', '--', mountpoint, '--port', port, '--console-port', port];

  const session = async (work: () => Promise<void>): Promise<string> => {
    // A group of its own, so that Ctrl-C reaches npm and what it started, as a terminal does it.
    const child = spawn('npm', args, { cwd: packageRoot, env, detached: true, stdio: ['ignore', 'pipe', 'pipe'] });
    const group = -(child.pid ?? 0);
    let output = '';
    child.stdout.on('data', (data: Buffer) => (output += data.toString()));
    child.stderr.on('data', (data: Buffer) => (output += data.toString()));
    const ended = new Promise<void>((resolve) => child.on('close', resolve));
    try {
      await until('mounted', mounted, 240_000).catch((error: unknown) => {
        throw new Error(`${String(error)}\n${output}`);
      });
      await until('it says what to try', async () => /status[^]*Ctrl-C unmounts/.test(output));
      const [, accessKeyId = '', secretAccessKey = '', endpoint = ''] =
        /KEY_ID=(\w+) AWS_SECRET_ACCESS_KEY=(\w+).*\n +aws s3 cp \S+ s3:\/\/demo\/ --endpoint-url (http:\/\/127\.0\.0\.1:\d+)/.exec(
          output,
        ) ?? [];
      if (endpoint === '') throw new Error(`no aws command is printed:\n${output}`);
      const client = new S3Client({
        endpoint,
        region: 'us-east-1',
        forcePathStyle: true,
        credentials: { accessKeyId, secretAccessKey },
      });
      await client.send(new PutObjectCommand({ Bucket: 'demo', Key: 'key', Body: accessKeyId }));
      client.destroy();
      t.equal(
        await readFile(join(mountpoint, 'demo', 'key'), 'utf8'),
        accessKeyId,
        'the printed key works, on another port',
      );
      const [, origin = '', link] = /(http:\/\/127\.0\.0\.1:\d+)\/#login=(\S+)/.exec(output) ?? [];
      const signIn = {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify({ link }),
      };
      t.match(
        await (await fetch(`${origin}/api/session`, signIn)).json(),
        { role: 'operator' },
        'so does the link to the console',
      );
      await work();
      process.kill(group, 'SIGINT');
      await ended;
    } finally {
      try {
        process.kill(group, 'SIGKILL');
      } catch {
        // ended already
      }
    }
    t.notOk(await mounted(), 'unmounted after Ctrl-C');
    t.notMatch(output, /"level"|Recovering/, 'the tour has no log lines');
    return output;
  };

  const first = await session(async () => writeFile(join(mountpoint, 'hello'), 'hello'));
  t.match(first, /protect/i, 'it says what six folders of one disk are worth');
  t.match(await readFile(join(root, 'state', 'demo.log'), 'utf8'), /"msg":"mounted"/);
  const disks = (await run('find', [join(root, 'data'), '-name', 'ostraka.superblock'])).stdout
    .trim()
    .split('\n')
    .sort();
  t.equal(disks.length, 6);
  const lost = join(disks[1] ?? '', '..');
  await rename(lost, `${lost}.gone`);
  await session(async () => {
    t.equal(
      await readFile(join(mountpoint, 'hello'), 'utf8'),
      'hello',
      'the second start finds the file again, with one folder gone',
    );
  });
  t.notOk(await exists(lost), 'what is missing is not created again');
});
