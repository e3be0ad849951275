/**
 * Continues the migrations that release 0.3.0 has begun. OSTRAKA_RELEASE_0_3 can name a directory with a build of it.
 */
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { DeleteObjectCommand, GetObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import { ModelSource, refusal } from '../../copies/migration/model-source.js';
import { keysIn, migrate } from '../../copies/migration/support.js';
import { TestPool } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';
import { releasedProgram } from '../operations/release.js';

const { skip, program } = await releasedProgram(t, '7e19a934', process.env.OSTRAKA_RELEASE_0_3, ['undici@6.29.1']);

t.test('a run continues where the release has stopped', { skip, timeout: 600_000 }, async (t) => {
  const [old, pool] = await Promise.all([ModelSource.start(t), TestPool.create(t, { raw: true, disks: 3 })]);
  const released = (verb: string, ...args: string[]) =>
    run(process.execPath, [program, verb, pool.name, ...args], { env: keysIn(pool, old.credentials), mayFail: true });
  await released('init', '--disk', ...pool.disks);
  const definition = join(pool.root, 'config', `${pool.name}.json`);
  const oldDefinition = await readFile(definition);
  const served = S3Pool.around(t, pool, false);
  const read = async (Bucket: string, Key: string, VersionId?: string) =>
    (await served.client.send(new GetObjectCommand({ Bucket, Key, VersionId }))).Body?.transformToString();
  const bodies = ['one', 'two', 'three'];
  const ids = bodies.map((body) => old.put('half', 'reversed', body));
  const byOldIds = () => Promise.all(ids.map((id) => read('half', 'reversed', id)));
  const marker = old.put('half', 'marker');
  old.put('half', 'missing', 'x');
  for (const key of ['deleted', 'kept']) old.put('plain', key, key);
  old.quirk = ({ pathname, searchParams }) =>
    pathname === '/half/missing' && searchParams.size === 1 ? refusal(403, 'AccessDenied') : undefined;
  t.match(await released('migrate', '--from', old.endpoint, '--bucket', 'half,plain'), {
    code: 1,
    stdout: /half\/missing/,
  });
  old.quirk = () => undefined;

  await pool.ostraka(['s3', 'enable', pool.name, '--listen', '127.0.0.1:0']);
  await served.start();
  served.credentials = await served.createKey('admin', '--admin');
  t.equal(await read('half', 'reversed'), 'one', 'the release has trusted the order of the listing');
  t.strictSame(await byOldIds(), bodies);
  await served.client.send(new DeleteObjectCommand({ Bucket: 'plain', Key: 'deleted' }));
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
  // The release would otherwise stop at the new fields of the definition.
  await writeFile(definition, oldDefinition);
  t.match(await released('check'), { stderr: /"origins"/ }, 'the release refuses the pool by name');
});
