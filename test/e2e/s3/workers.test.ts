/** A mounted pool serves S3 from two workers. test/long/s3/workers has the thorough tests. */
import { randomBytes } from 'node:crypto';
import { readFile, rm, writeFile } from 'node:fs/promises';
import { CreateBucketCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import { S3Pool } from '../../support/s3-pool.js';
import {
  Bucket,
  Line,
  outcomeOf,
  replacementOf,
  TWO_WORKERS,
  untilInFlight,
  workerPids,
} from '../../support/workers/worker-rig.js';

t.test(
  'the workers and the mount share one namespace, and the death of a worker costs only its connections',
  async (t) => {
    const s3 = await S3Pool.create(t, TWO_WORKERS);
    const { pool } = s3;
    const daemon = await pool.pid();
    const [first = 0, second = 0] = await workerPids(s3);
    const a = await Line.to(s3, first);
    const b = await Line.to(s3, second);
    const large = randomBytes(1_200_000);
    await a.client.send(new CreateBucketCommand({ Bucket }));
    await b.put('large', large);
    t.ok((await a.get('large')).equals(large));
    await writeFile(pool.at(Bucket, 'small'), 'from the mount');
    // Each worker may keep an answer from its second request on.
    const seen = async (): Promise<string[]> => {
      const found = new Set<string>();
      for (const line of [a, b, a, b]) found.add(await line.get('changing').then(String, () => 'absent'));
      return [...found];
    };
    t.equal(String(await b.get('small')), 'from the mount');
    t.strictSame(await seen(), ['absent']);
    await a.put('changing', 'first');
    t.strictSame(await seen(), ['first']);
    await writeFile(pool.at(Bucket, 'changing'), 'FI', { flag: 'r+' });
    t.strictSame(await seen(), ['FIrst']);
    await rm(pool.at(Bucket, 'changing'));
    t.strictSame(await seen(), ['absent']);

    const cut = a.startPut('large', randomBytes(large.length));
    const spared = b.startPut('spared', large);
    await untilInFlight(s3, 2);
    // A terminal sends this to all of the daemon's processes.
    process.kill(second, 'SIGINT');
    await pool.killPid(first);
    t.match(await cut.outcome, /^(ECONNRESET|EPIPE)$/);
    t.equal(await spared.finish(), 'ok');
    for (const name of ['large', 'spared']) t.ok((await readFile(pool.at(Bucket, name))).equals(large), name);
    const pids = await replacementOf(s3, first);
    t.strictSame([pids[0], await pool.pid()], [second, daemon]);

    const c = await Line.to(s3, pids[1] ?? 0);
    t.equal(String(await c.get('small')), 'from the mount');
    await pool.ostraka(['key', 'delete', pool.name, s3.credentials.accessKeyId]);
    for (const line of [b, c]) {
      t.ok(await line.reachesWorker());
      t.equal(await outcomeOf(line.get('small')), 'InvalidAccessKeyId', 'a revoked key fails at once');
    }
  },
);
