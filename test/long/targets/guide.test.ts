/** Runs the commands of docs/guides/notifications.md against a real daemon, and takes the pool through a recovery. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, writeFile } from 'node:fs/promises';
import * as s3 from '@aws-sdk/client-s3';
import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import t from 'tap';
import { BUCKET, TestStore } from '../../data/disk/s3/test-store.js';
import { natsServer } from '../../copies/targets/rig.js';
import { TestPool, until } from '../../support/pool.js';
import { isClean } from '../backups/rig.js';
import { drain, Hook, targetsOf } from './rig.js';
import { freePort } from '../../support/ports.js';

await t.test('the guide', { timeout: 900_000 }, async (t) => {
  const [pool, far, hook] = await Promise.all([
    TestPool.create(t, { name: 'photos', disks: 3 }),
    TestStore.create(t),
    Hook.start(t),
  ]);
  await mkdir(pool.scratch(), { recursive: true });
  const ostraka = async (command: string, mayFail = false): Promise<string> => {
    const { stdout, stderr } = await pool.ostraka(command.split(' '), { cwd: pool.scratch(), mayFail });
    return stdout + stderr;
  };
  const port = await freePort();
  const nats = spawn(natsServer, ['-a', '127.0.0.1', '-p', String(port), '-js', '-sd', pool.scratch('nats')], {
    stdio: 'ignore',
  });
  const ended = once(nats, 'exit');
  t.teardown(async () => void (nats.kill('SIGKILL') && (await ended)));
  await writeFile(pool.scratch('token'), 'word\n', { mode: 0o600 });

  t.match(
    await ostraka(`target add photos indexer --webhook ${hook.url} --token-file token --backlog 3`),
    /only while the pool is mounted/,
  );
  await pool.mount();
  const reader = await connect({ servers: `127.0.0.1:${port}`, waitOnFirstConnect: true });
  t.teardown(() => reader.close());
  const { streams } = await jetstreamManager(reader);
  await streams.add({ name: 'all', subjects: ['photos'] });
  await ostraka(`target add photos bus --nats nats://127.0.0.1:${port} --subject photos --jetstream`);
  t.match(
    await ostraka(`target add photos far --s3 ${far.address('copy')} --bucket site`),
    /versioning is not enabled at the target/,
  );
  t.match(await ostraka('target test photos indexer'), /has answered/);
  await ostraka('bucket create photos site');
  await writeFile(pool.at('site/old.jpg'), 'old');
  await ostraka('notification add photos site indexer --event created --suffix .jpg');
  await ostraka('notification add photos site bus');
  t.match(await ostraka('replication add photos site far', true), /versioning of a bucket must be enabled/);
  await ostraka('bucket set photos site --versioning');
  await ostraka('replication add photos site far');
  // The scan would see a new file while it is empty, and that version would then get an event of its own.
  await until('the existing objects are copied', async () =>
    (await targetsOf(pool)).every(({ scanning, backlog }) => !scanning && backlog === 0),
  );

  hook.isDown = true;
  for (const name of 'abcde') await writeFile(pool.at(`site/${name}.jpg`), name);
  await until('the backlog overflows', async () => (await targetsOf(pool))[2]?.dropped === 2);
  t.equal((await pool.status()).health, 'degraded');
  t.match(
    await ostraka('target list photos'),
    /indexer +webhook +3 [^]*full for 2 changes[^]*target\s+clear\s+--oldest\s+0/,
  );
  t.match(await ostraka('target clear photos indexer --oldest 0'), /Discarded 0 changes/);
  t.match(await ostraka('target clear photos indexer --oldest 1'), /Discarded 1 change/);
  t.equal((await pool.status()).health, 'good');

  await ostraka('index export photos index');
  await pool.unmount();
  await ostraka('index import photos index --yes');
  hook.isDown = false;
  await pool.mount();
  t.match(await ostraka('target list photos'), /indexer +webhook +2 [^]*until\s+the\s+recovery\s+is\s+accepted/);
  await pool.unmount();
  await ostraka('recover photos --discard-unknown --yes');
  await pool.mount();
  await drain(pool);
  t.same(hook.mirror('site'), { 'b.jpg': 1, 'c.jpg': 1 });
  t.equal((await streams.info('all')).state.messages, 5, 'JetStream drops the events that are repeated');
  t.equal((await far.objects('copy/')).size, 6);

  await far.withClient((client) => client.send(new s3.DeleteObjectCommand({ Bucket: BUCKET, Key: 'copy/a.jpg' })));
  for (const [option, count] of Object.entries({ '': 5, ' --all': 6 })) {
    await ostraka(`target resync photos far${option}`);
    await drain(pool);
    t.equal((await far.objects('copy/')).size, count);
  }
  t.match(await ostraka('target remove photos far', true), /used by site/);
  await ostraka('replication remove photos site far');
  await ostraka('target remove photos far');
  await isClean(t, pool);
});
