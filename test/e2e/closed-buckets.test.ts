/** Tests with a real mount that local users cannot enter new buckets, and that older buckets can be secured (I24). */
import { chmod, mkdir, writeFile } from 'node:fs/promises';
import { CreateBucketCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import type { DoctorReport } from '../../src/admin/doctor/report.js';
import { run } from '../support/run.js';
import { S3Pool } from '../support/s3-pool.js';

const s3 = await S3Pool.create(t);
const { pool, client } = s3;
const bucket = (verb: string, ...more: string[]) => pool.json(['bucket', verb, pool.name, ...more]);
await chmod(pool.root, 0o755);

/** Returns true if a shell command succeeds in the mount, for a user with this uid and gid. */
function succeeds(uid: number, gid: number, command: string): Promise<boolean> {
  const ids = ['--reuid', String(uid), '--regid', String(gid), '--clear-groups'];
  const ran = run('setpriv', [...ids, 'sh', '-c', `cd "$0" && ${command}`, pool.at('')]);
  return ran.then(
    () => true,
    () => false,
  );
}

async function point(id: string): Promise<DoctorReport['points'][number] | undefined> {
  const { stdout } = await pool.ostraka(['doctor', pool.name, '--json'], { mayFail: true });
  return (JSON.parse(stdout) as DoctorReport).points.find((each) => each.id === id);
}

t.test('a new bucket admits root, the uid that was chosen for it, and its group', async (t) => {
  await client.send(new CreateBucketCommand({ Bucket: 'made' }));
  await bucket('create', 'owned', '--uid', '1001', '--gid', '1001');
  await bucket('create', 'team', '--group', '2000');
  for (const Bucket of ['made', 'owned', 'team']) {
    await client.send(new PutObjectCommand({ Bucket, Key: 'dir/key', Body: 'secret' }));
    const readers = [0, 1002, 65_534].map((uid) => succeeds(uid, uid, `cat ${Bucket}/dir/key`));
    t.same(await Promise.all(readers), [true, false, false], Bucket);
  }
  t.ok(await succeeds(1001, 1001, 'cat owned/dir/key'));
  t.ok(await succeeds(1002, 2000, 'cat team/dir/key && echo new >team/dir/new'));
  await client.send(new PutObjectCommand({ Bucket: 'team', Key: 'dir/new', Body: 'newer' }));
  t.ok(await succeeds(1002, 2000, 'echo own >team/own && chmod 600 team/own'));
  await t.rejects(client.send(new PutObjectCommand({ Bucket: 'team', Key: 'own', Body: 'new' })), {
    name: 'AccessDenied',
  });
  await bucket('set', 'made', '--group', '2000');
  await bucket('set', 'team', '--group', 'none');
  t.same([await succeeds(1002, 2000, 'cat made/dir/key'), await succeeds(1002, 2000, 'ls team')], [true, false]);
  t.equal(await point('bucket-access'), undefined);
});

t.test('the doctor names an open bucket, and one command closes it', async (t) => {
  await chmod(pool.at('made'), 0o755);
  t.ok(await succeeds(1002, 1002, 'cat made/dir/key'));
  t.match(await point('bucket-access'), {
    state: 'open',
    message: /: made\./,
    command: `ostraka bucket secure ${pool.name}`,
  });
  t.match(await bucket('secure'), { buckets: [{ bucket: 'made', added: ['closed-directory'] }] });
  t.same([await succeeds(1002, 1002, 'cat made/dir/key'), await point('bucket-access')], [false, undefined]);
});

t.test('the operator learns that the permissions of a file refuse a request', async (t) => {
  await mkdir(pool.at('home'));
  await writeFile(pool.at('home/key'), 'secret', { mode: 0o600 });
  await bucket('create', 'home', '--path', '/home');
  await writeFile(pool.at('home/notes'), 'readable', { mode: 0o644 });
  const decide = async (action = 'GetObject', key = 'key'): Promise<unknown> => {
    const test = ['policy', 'test', pool.name, action, `home/${key}`, '--user', 'admin', '--json'];
    return JSON.parse((await pool.ostraka(test, { mayFail: true })).stdout);
  };
  const refused = { allowed: false, decided_by: 'file permissions' };
  t.match(await decide(), refused);
  t.match(await decide('GetObject', 'notes'), { allowed: true });
  t.match(await decide('PutObject', 'new'), { allowed: true });
  for (const action of ['PutObject', 'DeleteObject', 'PutObjectTagging']) {
    t.match(await decide(action, 'notes'), refused, action);
  }
  await bucket('set', 'home', '--no-file-permissions');
  t.match(await decide(), { allowed: true });
  t.equal(await point('bucket-access'), undefined, 'it was a choice');
});
