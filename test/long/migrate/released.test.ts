/**
 * Continues the migrations that release 0.3.0 has begun. OSTRAKA_RELEASE_0_3 can name a directory with a build of it.
 */
import { DeleteObjectCommand, GetObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import { ModelSource, refusal } from '../../copies/migration/model-source.js';
import { keysIn, migrate } from '../../copies/migration/support.js';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';
import { releasedProgram } from '../operations/release.js';

const { skip, program } = await releasedProgram(t, '7e19a934', process.env.OSTRAKA_RELEASE_0_3, ['undici@6.29.1']);

t.test('a run continues where the release has stopped', { skip, timeout: 600_000 }, async (t) => {
  const [old, served] = await Promise.all([ModelSource.start(t), S3Pool.create(t, { mounted: false, disks: 3 })]);
  const { pool, client } = served;
  const released = (verb: string, ...args: string[]) =>
    run(process.execPath, [program, verb, pool.name, ...args], { env: keysIn(pool, old.credentials), mayFail: true });
  const read = async (Bucket: string, Key: string, VersionId?: string) =>
    (await client.send(new GetObjectCommand({ Bucket, Key, VersionId }))).Body?.transformToString();
  const bodies = ['one', 'two', 'three'];
  const ids = bodies.map((body) => old.put('half', 'reversed', body));
  const byOldIds = () => Promise.all(ids.map((id) => read('half', 'reversed', id)));
  const marker = old.put('half', 'marker');
  old.put('half', 'missing', 'x');
  for (const key of ['deleted', 'kept']) old.put('plain', key, key);
  old.quirk = ({ pathname, searchParams }) =>
    pathname === '/half/missing' && searchParams.size === 1 ? refusal(403, 'AccessDenied') : undefined;
  await pool.unmount();
  t.match(await released('migrate', '--from', old.endpoint, '--bucket', 'half,plain'), {
    code: 1,
    stdout: /half\/missing/,
  });
  old.quirk = () => undefined;

  await served.start();
  t.equal(await read('half', 'reversed'), 'one', 'the release has trusted the order of the listing');
  t.strictSame(await byOldIds(), bodies);
  await client.send(new DeleteObjectCommand({ Bucket: 'plain', Key: 'deleted' }));
  for (const copied of [2, 0]) {
    const outcome = await migrate(pool, old.endpoint, old.credentials, '--bucket', 'half,plain', '--delete');
    t.match(outcome, {
      code: 10,
      copied,
      buckets: { half: { state: 'complete' } },
      problems: [/^plain\/deleted: a client/],
    });
    t.strictSame(
      [await read('half', 'reversed'), await read('half', 'missing'), await byOldIds()],
      ['three', 'x', bodies],
    );
  }
  await t.rejects(read('half', 'marker', marker), { name: 'MethodNotAllowed' });
  await pool.unmount();
  t.match(await released('check'), { stderr: /"origins"/ }, 'the release refuses the pool by name');
});
