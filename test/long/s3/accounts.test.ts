/**
 * Runs the commands for users, groups, roles, policies and keys on a real pool, through kill -9, the loss of two disks,
 * and recovery.
 */
import { rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { ListBucketsCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import { mainProgram } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';
import type { NewKeyReport, RotationReport, KeyReport } from '../../../src/admin/accounts/reports.js';

const s3 = await S3Pool.create(t, { mounted: false });
const { pool } = s3;
const document = JSON.stringify(
  { Version: '2012-10-17', Statement: [{ Effect: 'Deny', Action: 's3:DeleteObject', Resource: '*' }] },
  null,
  2,
);
const file = join(pool.root, 'keep.json');

/** Splits a command at its spaces, and puts the pool after the verbs. */
const words = (command: string): string[] => command.split(' ').toSpliced(2, 0, pool.name);
const text = async (command: string): Promise<string> => (await pool.ostraka(words(command))).stdout;
const json = async <T>(command: string): Promise<T> => JSON.parse(await text(`${command} --json`)) as T;

async function refusal(command: string): Promise<string> {
  const { code, stderr } = await pool.ostraka(words(command), { mayFail: true });
  return code === 0 ? 'it succeeded' : stderr;
}

/** Returns "ok", or the code of the error. */
function signIn({ access_key: accessKeyId, secret_key: secretAccessKey }: NewKeyReport): Promise<string> {
  const answer = s3.clientFor({ accessKeyId, secretAccessKey }).send(new ListBucketsCommand({}));
  return answer.then(() => 'ok').catch((error: unknown) => (error as Error).name);
}

async function everything(): Promise<unknown[]> {
  const lists = [];
  for (const noun of ['user', 'group', 'role', 'policy', 'key']) lists.push(await json(`${noun} list`));
  return [...lists, await json('policy show keep'), await refusal('user create gone')];
}

await t.test('the commands work without a daemon', async (t) => {
  await pool.unmount();
  await writeFile(file, `\uFEFF${document}`);
  t.match(await text(`policy create keep file://${file}`), /Stored the policy "keep". It is not attached/);
  t.equal(await text('policy show keep'), `${document}\n`);
  t.match(await text('user create ann --uid 1000 --gid 100'), /policies +own-buckets\n/);
  t.match(await text('group create staff ann --policy readwrite,keep'), /policies +keep, read-write\n +members +ann\n/);
  const role = await text('role create ci --policy read-only --trust-group staff --max-session 8h');
  t.match(role, /arn +arn:aws:iam::000000000000:role\/ci\n[^]*trusts +group staff\n +session +at most 8 h/);
  t.match(await text('user list'), /^ann +enabled +1000:100 +own-buckets +staff$/m);
  await s3.start();
});

await t.test('bad input is refused with its cause', async (t) => {
  await writeFile(file, document.replace('Resource', 'Resources'));
  t.match(await refusal(`policy create other ${file}`), /Resources/);
  await writeFile(file, Buffer.from([0x1f, 0x8b, 8, 0, 0, 0]));
  t.match(await refusal(`policy create other ${file}`), /not text in UTF-8/);
  t.match(await refusal('policy create other /dev/zero'), /at most 20480 bytes/);
  t.match(await refusal(`policy create other ${file}.missing`), /keep\.json\.missing/);
  t.match(await refusal('policy attach keep'), /give --user, --group or --role/);
  t.match(await refusal('policy delete keep'), /attached to group "staff"/);
  t.match(await refusal('key create ann --expires 2001-01-01'), /not in the future/);
  t.match(await refusal('role set ci --max-session 13h'), /12 hours/);
  t.match(await refusal('user set ann'), /give an option/);
});

await t.test('a policy can come from standard input', async (t) => {
  const script = '"$@" policy show "$0" read-only | "$@" policy create "$0" copy';
  await run('sh', ['-c', script, pool.name, process.execPath, mainProgram], { env: { ...pool.env, NODE_OPTIONS: '' } });
  t.equal(await text('policy show copy'), await text('policy show read-only'));
});

await t.test('concurrent commands keep every change', async (t) => {
  const changes = ['policy attach copy --user ann', 'policy attach keep --user ann --role ci', 'user set ann --gid 7'];
  await Promise.all(changes.map(text));
  t.match(await json('user show ann'), { policies: ['copy', 'keep', 'own-buckets'], gid: 7, roles: ['ci'] });
});

await t.test('a user can be deleted once its buckets have another owner', async (t) => {
  const key = await json<NewKeyReport>('key create gone');
  await text('bucket create shared --owner gone');
  t.match(await refusal('user delete gone'), /owns the bucket "shared"/);
  t.match(await refusal('bucket set shared --owner anne --versioning'), /no user "anne"/);
  t.match(await json('bucket set shared --owner ann'), { owner: 'ann', versioning: null });
  t.match(await text('user delete gone'), /and 1 access key\./);
  t.equal(await signIn(key), 'InvalidAccessKeyId');
  t.match(await refusal('key create gone'), /name of a deleted user[^]*--reuse-name/);
  t.match(await json('bucket set shared --no-owner'), { owner: null });
});

await t.test('revocations survive kill -9 with two disks missing', async (t) => {
  await pool.kill9();
  const away = pool.disks.slice(1, 3);
  for (const disk of away) await rename(disk, `${disk}.away`);
  await s3.start();
  const create = (user: string): Promise<NewKeyReport> => json(`key create ${user} --expires 90d`);
  const deleted = await create('ann');
  const disabled = await create('ann');
  const rotated = await create('ann');
  const ofDisabled = await create('ben');
  const keys = [deleted, disabled, rotated, ofDisabled];
  t.same(await Promise.all(keys.map(signIn)), ['ok', 'ok', 'ok', 'ok']);
  t.ok(Math.abs((deleted.expires_at ?? 0) - deleted.created_at - 90 * 86_400) < 600);
  await text(`key delete ${deleted.access_key}`);
  await text(`key disable ${disabled.access_key}`);
  await text('user disable ben');
  const fresh = await json<RotationReport>(`key rotate ${rotated.access_key} --grace 0`);
  await pool.kill9();
  await s3.start();
  const listed = await json<KeyReport[]>('key list');
  const states = keys.map(({ access_key: id }) => listed.find((key) => key.access_key === id)?.state);
  t.same(states, [undefined, 'disabled', 'expired', 'user-disabled']);
  t.same((await Promise.all([...keys, fresh].map(signIn))).indexOf('ok'), keys.length, 'only the new key is accepted');
  await text(`key enable ${disabled.access_key}`);
  await text('user enable ben');
  t.same(await Promise.all([disabled, ofDisabled].map(signIn)), ['ok', 'ok']);
  await pool.unmount();
  for (const disk of away) await rename(`${disk}.away`, disk);
  await s3.start();
  await pool.ostraka(['heal', pool.name, '--watch']);
});

await t.test('export, import and recover keep the accounts', async (t) => {
  const exported = join(pool.root, 'index.export');
  await pool.ostraka(['index', 'export', pool.name, exported]);
  // An import keeps the present accounts, so that what was revoked stays so.
  await text('role delete ci');
  const before = await everything();
  await pool.unmount();
  await pool.ostraka(['index', 'import', pool.name, exported, '--yes']);
  await s3.start();
  t.same(await everything(), before);
  await pool.ostraka(['index', 'backup', pool.name]);
  await pool.unmount();
  for (const disk of pool.disks) await rm(join(disk, 'quorum'), { recursive: true, force: true });
  await pool.ostraka(['recover', pool.name, '--from-index-backup', 'latest', '--yes']);
  await s3.start();
  t.same(await everything(), before);
  t.match(await pool.json(['check', pool.name]), { total: 0 });
});
