/** Tests that no single disk reveals a secret, and that the secrets survive whatever the pool's data survives. */
import { Buffer } from 'node:buffer';
import { cp, mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { destroyPool } from '../../src/admin/offline/destroy-pool.js';
import { importPool } from '../../src/admin/offline/import-pool.js';
import { must } from '../../src/base/assert.js';
import { systemRandom } from '../../src/base/async/clock.js';
import { SharedKey } from '../../src/base/crypto/key-shares.js';
import { UNSEALED } from '../../src/base/crypto/stored-secrets.js';
import { newUuid } from '../../src/base/data/ids.js';
import { Keyring } from '../../src/frontend/s3/auth/keyring.js';
import { accessKeyKey, encodeAccessKey } from '../../src/metadata/index/schema/account-rows.js';
import { readIndexFeatures, secretKeyKey } from '../../src/metadata/index/schema/pool-rows.js';
import { reportPool } from '../../src/admin/monitoring/status/pool-report.js';
import { Definitions, type Backup } from '../../src/copies/backup/common/definitions.js';
import type { PoolCheckResult } from '../../src/pool/jobs/check-job.js';
import type { Pool } from '../../src/pool/pool.js';
import { shareRisks } from '../../src/pool/secrets/share-risks.js';
import { exportAccounts } from '../../src/copies/backup/transfer/accounts.js';
import { ask } from '../admin/ask.js';
import { runJob } from '../support/cluster/partition.js';
import { exists, until } from '../support/pool.js';
import { run } from '../support/run.js';
import { longOnly } from '../support/tier.js';
import { PoolRig } from './pool-rig.js';

const SECRET = 'the-secret-of-the-key';
const user = { name: 'ann', uid: 1, gid: 1, policies: [], groups: [], disabled: false };
const target = {
  address: 's3://bucket/copy?endpoint=http://127.0.0.1:1',
  key: { store: newUuid(systemRandom), master: '5e'.repeat(32) },
  credentials: { accessKeyId: 'store-user', secretAccessKey: 'the-secret-of-the-store' },
};
const backup: Backup = {
  name: 'copy',
  target,
  path: [],
  accounts: false,
  expiresOthers: false,
  createdSeconds: 0,
  snapshots: [],
};

const accountsOf = (pool: Pool): Pool['namespace']['objects']['accounts'] => pool.namespace.objects.accounts;
const secretsOf = async (pool: Pool): Promise<unknown> => [
  accountsOf(pool).accessKey('KEY')?.secret,
  (await new Definitions(pool.index, pool.secrets).get('copy')).target,
];
const problemsOf = async (pool: Pool): Promise<string[]> =>
  (await reportPool({ pool, name: 'p', mountpoint: undefined, readOnly: false })).problems.map(({ code }) => code);
const messagesOf = async (pool: Pool): Promise<string> =>
  (await reportPool({ pool, name: 'p', mountpoint: undefined, readOnly: false })).messages.join('\n');
const shareOf = (disk: string): string => join(disk, 'ostraka.share');

/** Returns all that must not be on a disk. */
async function store(pool: Pool): Promise<string[]> {
  const { tokenSecret } = await accountsOf(pool).addKey(user, { id: 'KEY', secret: SECRET });
  await new Definitions(pool.index, pool.secrets).put(backup);
  return [SECRET, tokenSecret, target.key.master, target.credentials.secretAccessKey];
}

/** Searches every byte of the disks, the witnesses and the machine's own folders. */
async function filesWith(rig: PoolRig, texts: readonly string[]): Promise<string> {
  const patterns = texts.flatMap((text) => ['-e', text]);
  return (await run('grep', ['-rlF', '--exclude=ostraka.reserve', ...patterns, rig.root], { mayFail: true })).stdout;
}

async function removeMachineShare({ folders: { config } }: PoolRig): Promise<void> {
  await rm(
    join(
      config,
      must(
        (await readdir(config)).find((name) => name.endsWith('.share')),
        'the machine has a share',
      ),
    ),
  );
}

t.test('any two shares give the key, also those that were made later', async (t) => {
  const key = await SharedKey.create(systemRandom);
  const [a, b, c] = await Promise.all([key.shareAt(2), key.shareAt(7), key.shareAt(255)]);
  const again = must(await SharedKey.recover(key.id, [b, c]), 'two shares suffice');
  t.same([again.reveal(), await again.shareAt(2)], [key.reveal(), a]);
  t.equal(
    (await SharedKey.recover(key.id, [Buffer.alloc(33, 9), await again.shareAt(100), a]))?.id,
    key.id,
    'a damaged one is passed over',
  );
  t.equal(await SharedKey.recover(key.id, [a, a]), undefined);
  // In the field of AES, the line through (1, 0x57) and (2, 0xae) is 0x57 times x.
  const released = [Buffer.alloc(33, 0x57).fill(1, 32), Buffer.alloc(33, 0xae).fill(2, 32)];
  const zero = must(await SharedKey.recover('c9a461592021c594', released), 'the format is unchanged');
  t.same([Buffer.from(zero.reveal()), (await zero.shareAt(0x83))[0]], [Buffer.alloc(32), 0xc1]);
});

t.test('no file holds a secret, and the secrets survive two lost disks on a new machine', async (t) => {
  const rig = await PoolRig.create(t);
  let pool = await rig.open();
  const secrets = await store(pool);
  const key = Buffer.from(
    must([...(pool.sealing?.shares.keys.values() ?? [])][0], 'the pool has a key').reveal(),
  ).toString('hex');
  t.equal(await filesWith(rig, [...secrets, key]), '', 'in the log');
  t.match(await filesWith(rig, ['KEY']), /quorum/, 'the search finds what is there');
  // Index backups and exports compress these rows, so a search of their files would prove nothing.
  const rows = await pool.index.scan({ start: Buffer.from([0]), end: Buffer.from([0xff]), limit: 1000 });
  t.notOk(
    rows.some(({ value }) => [...secrets, key].some((text) => value.includes(text))),
    'in any row',
  );
  await rig.close(pool);
  t.equal(await filesWith(rig, [...secrets, key]), '', 'in the replicas');
  const shares = await Promise.all(rig.disks().map((disk) => readFile(shareOf(disk), 'utf8')));
  t.same(
    shares.map((text) => /^\w{16} \w{64}(\w\w)\n$/.exec(text)?.[1]),
    ['01', '02', '03', '04', '05', '06'],
  );

  for (const disk of rig.disks(2)) await rm(disk, { recursive: true });
  await removeMachineShare(rig);
  pool = await rig.open();
  t.same(await secretsOf(pool), [SECRET, target]);
  await accountsOf(pool).addKey(user, { id: 'LATER', secret: 'another-secret' });
  t.match(exportAccounts(accountsOf(pool)).toString(), SECRET, 'a copy of the accounts has usable keys');
  await rig.close(pool);
  await removeMachineShare(rig);
});

t.test('a pool without its key opens, refuses the old keys, and issues new ones', { skip: longOnly }, async (t) => {
  const rig = await PoolRig.create(t, 2);
  const [first = '', second = ''] = rig.disks(2);
  let pool = await rig.open();
  await store(pool);
  const witness = must(
    pool.diskSet.membership.members.find(({ role }) => role === 'witness'),
    'two disks need a witness',
  ).directory;
  await rig.close(pool);
  await removeMachineShare(rig);
  await rename(shareOf(witness), join(rig.root, 'kept'));
  await writeFile(shareOf(second), 'damaged');
  pool = await rig.open();
  t.match(rig.warnings, [/cannot be found/]);
  t.same(await problemsOf(pool), ['secrets-lost']);
  t.throws(() => new Keyring(accountsOf(pool)).find({ id: 'KEY', token: undefined }, 0), /access key/i);
  t.throws(() => exportAccounts(accountsOf(pool)), { code: 'ENOKEY' });
  t.has(await ask(pool, { verb: 'key-set', id: 'KEY', disabled: false }), { state: 'secret-lost' });
  await new Definitions(pool.index, pool.secrets).update('copy', { startsOver: true });
  const made = await ask(pool, { verb: 'key-create', user: 'ann' });
  await rig.close(pool);
  t.equal((await readFile(shareOf(first), 'utf8')).trim().split('\n').length, 2, 'the last share of the old key stays');

  await rename(join(rig.root, 'kept'), shareOf(witness));
  pool = await rig.open();
  t.same(await secretsOf(pool), [SECRET, target], 'a second share brings the old secrets back');
  t.same([accountsOf(pool).accessKey(made.access_key)?.secret, await problemsOf(pool)], [made.secret_key, []]);
});

t.test('the secrets open without a restart when a disk with a second share returns', async (t) => {
  const rig = await PoolRig.create(t);
  const [, late = '', ...others] = rig.disks();
  let pool = await rig.open();
  await store(pool);
  const witnesses = pool.diskSet.membership.members.filter(({ role }) => role === 'witness');
  await rig.close(pool);
  await removeMachineShare(rig);
  for (const place of [...others, ...witnesses.map(({ directory }) => directory)]) await rm(shareOf(place));
  await rename(late, `${late}.away`);
  pool = await rig.open();
  const find = (): unknown => new Keyring(accountsOf(pool)).find({ id: 'KEY', token: undefined }, 0);
  t.throws(find, /access key/i);

  await rename(`${late}.away`, late);
  await pool.diskSet.probeNow();
  await until('the key is open', async () => accountsOf(pool).accessKey('KEY')?.unopened === undefined);
  t.doesNotThrow(find);
  t.same(await secretsOf(pool), [SECRET, target]);
});

t.test('secrets in the clear are sealed at the start, and leave nothing behind', async (t) => {
  const rig = await PoolRig.create(t, 3);
  let pool = await rig.open();
  await pool.sealing?.close();
  await accountsOf(pool).edit((edit) => edit.putUser(user));
  const row = {
    secret: SECRET,
    user: 'ann',
    createdSeconds: 0,
    disabled: false,
    expiresSeconds: undefined,
    tokenSecret: 'for-tokens',
  };
  // So many rows make SQLite move them between pages.
  for (const id of ['KEY', ...Array.from({ length: 300 }, (_, at) => `KEY${(at * 7919) % 1000}`)]) {
    await pool.index.transact((tx) => tx.put(accessKeyKey(id), encodeAccessKey({ ...row, id })));
  }
  await new Definitions(pool.index, UNSEALED).put(backup);
  await rig.close(pool);
  const secrets = [SECRET, row.tokenSecret, target.key.master, target.credentials.secretAccessKey];
  const onDisks = async (): Promise<string[]> =>
    (await filesWith(rig, secrets)).split('\n').filter((path) => /\/(disk\d|witness)/.test(path));
  t.notSame(await onDisks(), []);
  await rig.close(await rig.open());
  t.same(await onDisks(), []);
  pool = await rig.open(true);
  t.same(
    [await secretsOf(pool), await readIndexFeatures(pool.index)],
    [
      [SECRET, target],
      ['s3', 'sealed-secrets'],
    ],
  );
});

t.test('the check finds a bad share, a scrub repairs it, and a new disk gets one', { skip: longOnly }, async (t) => {
  const rig = await PoolRig.create(t, 3);
  const [first = '', second = '', third = '', added = ''] = rig.disks(4);
  let pool = await rig.open();
  await store(pool);
  const share = await readFile(shareOf(first), 'utf8');
  await writeFile(
    shareOf(first),
    share.replace(/ ./, (found) => (found === ' 0' ? ' 1' : ' 0')),
  );
  await rm(shareOf(second));
  t.match(await runJob<PoolCheckResult>(pool, 'check', {}), {
    metadata: { damaged: 2, problems: [{ message: /share of the key/ }] },
  });
  t.match(await runJob(pool, 'scrub', {}), { metadata: { damaged: 0, repaired: 2 } });
  t.equal(await readFile(shareOf(first), 'utf8'), share);
  await mkdir(added);
  await ask(pool, { verb: 'disk-add', directory: added, zone: null }, { checkNewDisk: () => Promise.resolve([]) });
  await rig.close(pool);
  await removeMachineShare(rig);
  for (const disk of [second, third]) await rm(shareOf(disk));
  pool = await rig.open();
  t.same(await secretsOf(pool), [SECRET, target]);
});

t.test('no secret is stored while too few places take a share', { skip: longOnly }, async (t) => {
  const rig = await PoolRig.create(t, 3);
  const obstacles = rig.disks(2).map((disk) => `${shareOf(disk)}.new`);
  for (const path of obstacles) await mkdir(path);
  const pool = await rig.open();
  await t.rejects(store(pool), { message: /share of the key for secrets could not be written/ });
  t.same(
    [accountsOf(pool).accessKeys(), await readIndexFeatures(pool.index), await problemsOf(pool)],
    [[], [], ['service']],
  );
  for (const path of obstacles) await rm(path, { recursive: true });
  await store(pool);
  t.same(await problemsOf(pool), []);
});

t.test('an encrypted pool has no shares', { skip: longOnly }, async (t) => {
  const rig = await PoolRig.create(t, 2, { encrypt: true });
  const pool = await rig.open();
  await store(pool);
  t.same([await secretsOf(pool), await readIndexFeatures(pool.index)], [[SECRET, target], ['s3']]);
  await t.rejects(readFile(shareOf(rig.disks(1).join())), { code: 'ENOENT' });
});

t.test('old secrets stay as they are until every disk can take a share', { skip: longOnly }, async (t) => {
  const rig = await PoolRig.create(t, 2);
  const [first = '', second = ''] = rig.disks(2);
  let pool = await rig.open();
  await pool.sealing?.close();
  await accountsOf(pool).edit((edit) => edit.putUser(user));
  const row = {
    id: 'KEY',
    secret: SECRET,
    user: 'ann',
    createdSeconds: 0,
    disabled: false,
    expiresSeconds: undefined,
    tokenSecret: '',
  };
  await pool.index.transact((tx) => tx.put(accessKeyKey('KEY'), encodeAccessKey(row)));
  await new Definitions(pool.index, UNSEALED).put(backup);
  await rig.close(pool);

  await rename(second, `${second}.away`);
  pool = await rig.open();
  await new Definitions(pool.index, pool.secrets).update('copy', { startsOver: true });
  await pool.sealing?.close();
  t.match(await messagesOf(pool), /still stored in the clear.*all its disks are online/);
  await rig.close(pool);
  await rename(`${second}.away`, second);
  await rename(first, `${first}.away`);
  pool = await rig.open();
  t.same(await secretsOf(pool), [SECRET, target], 'the disk that was away suffices, as it does for the old files');
  await rig.close(pool);

  await rename(`${first}.away`, first);
  await rig.close(await rig.open());
  t.ok((await readIndexFeatures((await rig.open(true)).index)).includes('sealed-secrets'));
});

t.test('a pool whose index does not name the key still finds it', { skip: longOnly }, async (t) => {
  const rig = await PoolRig.create(t, 3);
  const pool = await rig.open();
  await store(pool);
  await pool.index.transact((tx) => tx.delete(secretKeyKey()));
  await rig.close(pool);
  t.same(await secretsOf(await rig.open()), [SECRET, target]);
});

t.test('a pool with enough disks does without the share of its machine', { skip: longOnly }, async (t) => {
  const rig = await PoolRig.create(t, 3);
  const pool = await rig.open();
  await mkdir(join(rig.folders.config, `${pool.diskSet.membership.poolId}.share`, 'obstacle'), { recursive: true });
  await store(pool);
  t.same([await problemsOf(pool), rig.warnings.length], [[], 1]);
});

t.test('a disk gives up its share when it leaves, unless the key depends on it', { skip: longOnly }, async (t) => {
  const rig = await PoolRig.create(t, 3);
  const [first = '', second = '', third = '', added = ''] = rig.disks(4);
  const pool = await rig.open();
  await store(pool);
  await mkdir(added);
  const members = must(pool.members, 'the pool is writable');
  await members.replace(3, { directory: added, zone: undefined }, false);
  await until('the new disk has its share', () => exists(shareOf(added)));
  const obstacles = [first, second].map((disk) => `${shareOf(disk)}.new`);
  for (const path of obstacles) await mkdir(path);
  await t.rejects(ask(pool, { verb: 'disk-remove', disk: third, force: false }), {
    message: /share of the key for secrets could not be written/,
  });
  t.ok(await exists(shareOf(third)));
  for (const path of obstacles) await rm(path, { recursive: true });
  await ask(pool, { verb: 'disk-remove', disk: third, force: false });
  t.same(await Promise.all(rig.disks(4).map((disk) => exists(shareOf(disk)))), [true, true, false, true]);
});

t.test('destroying a copy of a pool with one disk leaves the share of the machine', { skip: longOnly }, async (t) => {
  const rig = await PoolRig.create(t, 1);
  const [disk = ''] = rig.disks(1);
  let pool = await rig.open();
  await store(pool);
  t.match(await messagesOf(pool), /\.share and .*disk0 are on one device/);
  await rig.close(pool);
  await cp(disk, `${disk}.copy`, { recursive: true });
  await importPool({ folders: rig.folders, directories: [`${disk}.copy`], name: 'copy' });
  const destroy = (name: string): Promise<unknown> =>
    destroyPool({ folders: rig.folders, name, confirm: () => Promise.resolve(), progress: () => undefined });
  await destroy('copy');
  pool = await rig.open();
  t.same(await secretsOf(pool), [SECRET, target]);
  await rig.close(pool);
  await destroy('p');
  t.notMatch((await readdir(rig.folders.config)).join(), /\.share/);
});

t.test('the status names a device with two shares, and a share that a pool cannot do without', async (t) => {
  const unused = (): Promise<never> => Promise.reject(new Error('the file is not needed'));
  const machine = { name: '/etc/p.share', read: unused, write: unused, fileSystem: () => Promise.resolve('system') };
  const member = (directory: string, fileSystem: string) => ({
    directory,
    fileSystem,
    isWitness: directory === '/witness',
  });
  const risks = (...members: ReturnType<typeof member>[]): Promise<string[]> => shareRisks(members, machine);
  t.same(await risks(member('/a', 'a'), member('/b', 'b'), member('/witness', 'system')), []);
  t.match(await risks(member('/a', 'a'), member('/b', 'b'), member('/witness', 'b')), [
    /^\/witness and \/b are on one device/,
  ]);
  t.match(await risks(member('/a', 'system'), member('/b', 'b')), [/^\/etc\/p.share and \/a are on one device/]);
  t.match(await risks(member('/a', 'a')), [/only one disk.*\/etc\/p.share/]);
});
