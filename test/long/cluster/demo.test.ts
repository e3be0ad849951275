/**
 * The cluster demo starts, survives the loss of a host as it tells its user, stops completely, and keeps its objects.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import { s3ClientOf } from '../../support/cluster/rig/load.js';
import { environmentIn, killAllIn } from '../../data/disk/s3/test-store.js';
import { leaveNothing, pidsOf } from '../../support/janitor.js';
import { mainProgram, until } from '../../support/pool.js';
import { run } from '../../support/run.js';

/** Below the range from which the kernel picks ports. */
const PORT = 20_000 + (process.pid % 100) * 60;

interface Demo {
  readonly endpoints: string[];
  readonly commands: string[];
  readonly access_key: string;
  readonly secret_key: string;
  readonly console: string;
}

t.test('the demo', async (t) => {
  const root = await mkdtemp(join(tmpdir(), 'ostraka-demo-'));
  leaveNothing(root);
  t.teardown(async () => {
    await killAllIn(root);
    await rm(root, { recursive: true, force: true });
  });
  const start = async () => {
    const words = [mainProgram, 'demo-cluster', root, '--port', String(PORT), '--json'];
    const child = spawn(process.execPath, words, { env: environmentIn(root), stdio: ['ignore', 'pipe', 'inherit'] });
    let text = '';
    child.stdout.on('data', (piece: Buffer) => (text += piece.toString()));
    await until('the demo runs', () => Promise.resolve(text.endsWith('}\n') || child.exitCode !== null), 600_000);
    const demo = JSON.parse(text) as Demo;
    const clients = demo.endpoints.map((url) =>
      s3ClientOf(url, { accessKeyId: demo.access_key, secretAccessKey: demo.secret_key }),
    );
    const stop = async (): Promise<void> => {
      child.kill('SIGINT');
      t.same(await once(child, 'exit'), [0, null]);
      await until('nothing of the demo runs', async () => (await pidsOf([root])).length === 0, 120_000);
    };
    return { demo, clients, stop };
  };
  const object = { Bucket: 'demo', Key: 'kept' };
  const Body = 'x'.repeat(200_000);
  const first = await start();
  await first.clients[0]?.send(new PutObjectCommand({ ...object, Body }));
  t.equal((await fetch(new URL('/healthz', first.demo.console))).status, 200);
  const [node = ''] = first.demo.commands;
  await run(node, ['cluster', 'stop', 'demo'], { limitMs: 200_000 });
  t.equal(
    await (await first.clients[2]?.send(new GetObjectCommand(object)))?.Body?.transformToString(),
    Body,
    'without a host',
  );
  await first.stop();
  const second = await start();
  t.equal(
    await (await second.clients[1]?.send(new GetObjectCommand(object)))?.Body?.transformToString(),
    Body,
    'after a restart',
  );
  await second.stop();
});
