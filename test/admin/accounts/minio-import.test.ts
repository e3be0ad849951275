/**
 * Tests the import of MinIO's accounts, and keys with a given secret. long/s3/minio-accounts compares the result with a
 * real MinIO.
 */
import { zipSync } from 'fflate';
import t, { type Test } from 'tap';
import { newUuid } from '../../../src/base/data/ids.js';
import { systemClock, systemRandom } from '../../../src/base/async/clock.js';
import { crashOnBug } from '../../../src/base/errors.js';
import { readIndexFeatures } from '../../../src/metadata/index/schema/pool-rows.js';
import { exportAccounts, importAccounts } from '../../../src/copies/backup/transfer/accounts.js';
import { Authoriser } from '../../../src/frontend/s3/access/authoriser.js';
import { asMinioPolicy } from '../../../src/frontend/s3/policy/minio.js';
import { openPool } from '../../engine/namespace/fixture.js';
import { askHost } from '../ask.js';
import { account, archiveOf, FILES, policy } from './minio-archive.js';

async function open(t: Test) {
  const pool = await openPool(t);
  const host = { store: pool.namespace.objects };
  const load = (
    changes?: Record<string, object | undefined>,
    options: { dryRun?: true; replace?: true; disableMissing?: true; rootUser?: string } = {},
  ) => askHost(host, { verb: 'user-import', archive: archiveOf(changes), ...options });
  const { accounts } = host.store;
  return {
    pool,
    host,
    load,
    accounts,
    keys: () =>
      accounts
        .accessKeys()
        .map(({ id }) => id)
        .sort(),
  };
}

t.test('an import can be tried and repeated', async (t) => {
  const { pool, load, accounts, keys } = await open(t);
  const tried = await load({}, { dryRun: true });
  t.same([keys(), await readIndexFeatures(pool.index)], [[], []]);
  t.same(await load(), { ...tried, dry_run: false });
  t.same([keys(), tried.skipped], [['ann@example.com', 'bob', 'reader'], []]);
  t.has(accounts.user('ann@example.com'), { policies: ['minio-readwrite'] });
  t.match(accounts.user('bob')?.groups, [/^the_staff-[\da-f]{8}$/]);
  t.ok((await readIndexFeatures(pool.index)).includes('key-policies'));
  const again = await load({
    policies: { ...FILES.policies, keep: policy('Deny', ['s3:DeleteBucket', 's3:DeleteObject']) },
  });
  t.same(
    again.counts.map(({ unchanged }) => unchanged),
    [2, 1, 2, 1],
  );
});

t.test('an account is left out with all that depends on it', async (t) => {
  const { load, keys } = await open(t);
  const { skipped } = await load({
    policies: { ...FILES.policies, keep: policy('Deny', ['s3:*'], { StringEquals: { 'svc:Unknown': ['x'] } }) },
    svcaccts: { ...FILES.svcaccts, root: account('minioadmin'), sso: account('bob', { sub: 'x' }) },
    stsuser_mappings: { 'uid=carl': { policy: 'readwrite' } },
  });
  t.same(keys(), ['ann@example.com']);
  const reasons = [
    /"keep".*svc:Unknown/,
    /"the staff": its policy/,
    /"bob": its group/,
    /"reader": its user/,
    /--root-user/,
    /"sso".*provider/,
  ];
  t.match(skipped, [...reasons, /uid=carl/]);
});

t.test('only --replace overwrites, and never the user of another person', async (t) => {
  const { host, load, accounts, keys } = await open(t);
  await askHost(host, { verb: 'user-create', name: 'bob', admin: true });
  await load();
  const users = { ...FILES.users, 'ann@example.com': { secretKey: 'another-secret', status: 'disabled' } };
  const ann = (): unknown => [
    accounts.accessKey('ann@example.com')?.secret,
    accounts.user('ann@example.com')?.disabled,
  ];
  t.match((await load({ users })).skipped[0], /"ann@example.com".*--replace/);
  t.same(ann(), ['secret-8', false]);
  t.match((await load({ users }, { replace: true })).skipped, [/"bob".*another user/, /"reader"/]);
  t.same([ann(), keys(), accounts.user('bob')?.policies], [['another-secret', true], ['ann@example.com'], ['admin']]);
  await askHost(host, { verb: 'user-delete', name: 'ann@example.com' });
  t.match((await load({}, { replace: true })).skipped[0], /deleted user/);
});

t.test('a bad archive changes nothing, and its secrets are not shown', async (t) => {
  const { host, load, accounts } = await open(t);
  for (const archive of ['', 'bm90IGEgemlw', archiveOf().slice(0, -60)]) {
    await t.rejects(askHost(host, { verb: 'user-import', archive }), { code: 'EINVAL', message: /not a zip archive/ });
  }
  await t.rejects(load({ group_mappings: undefined }), { message: /no file iam-assets\/group_mappings.json/ });
  await t.rejects(load({ users: { bob: { secretKey: 12_345_678 } } }), {
    message: /invalid value at users.json.bob.secretKey$/,
  });
  await t.rejects(load({}, { rootUser: 'bob' }), { message: /ordinary user/ });
  t.equal(accounts.revision, 0);
});

t.test('an archive that lies about its files, or has too much in them, is refused', async (t) => {
  const { host, load, accounts } = await open(t);
  const refuses = (zip: Buffer, message: RegExp): Promise<unknown> =>
    t.rejects(askHost(host, { verb: 'user-import', archive: zip.toString('base64') }), { message });
  const zipOf = (text: string, level: 0 | 1 = 1): Buffer =>
    Buffer.from(zipSync({ 'iam-assets/policies.json': Buffer.from(text) }, { level }));
  const withSize = (zip: Buffer, bytes: number): Buffer => {
    zip.writeUInt32LE(bytes, zip.lastIndexOf('PK\x01\x02') + 24);
    return zip;
  };
  await refuses(withSize(zipOf(`{}${' '.repeat(100_000)}`), 2), /damaged/);
  await refuses(withSize(zipOf('{}'), 2 ** 31), /more than \d+ bytes/);
  const flipped = zipOf('{"keep":"Deny"}', 0);
  await refuses(flipped.fill('d', flipped.indexOf('Deny'), flipped.indexOf('Deny') + 1), /damaged/);
  const deep = `${'['.repeat(10_000)}${']'.repeat(10_000)}`;
  await refuses(zipOf(`{"a\\"":${deep}}`), /nested too deeply/);
  t.throws(() => asMinioPolicy(`{"Statement":${deep}}`), /nested too deeply/);
  await t.rejects(load({ user_mappings: { bob: { policy: ','.repeat(600_001) } } }), {
    code: 'EFBIG',
    message: /items/,
  });
  t.equal(accounts.revision, 0);
  const whole = Buffer.from(archiveOf(), 'base64');
  for (let at = 0; at < whole.length; at += 23) {
    const archive = Buffer.from(whole)
      .fill(0xff, at, at + 1)
      .toString('base64');
    await askHost(host, { verb: 'user-import', archive, dryRun: true }).catch(crashOnBug);
  }
});

t.test('the policy of a key survives a rotation, a restart and a copy to another pool', async (t) => {
  const from = await open(t);
  const to = await open(t);
  await from.load();
  const { access_key: keyId } = await askHost(from.host, { verb: 'key-rotate', id: 'reader', graceSeconds: 0 });
  const exported = exportAccounts(from.accounts);
  t.match(exported.toString(), /^{"version":2/, 'an earlier release refuses it');
  t.same(await importAccounts({ accounts: to.accounts, index: to.pool.index }, newUuid(systemRandom), exported), []);
  const { accounts, buckets } = (await openPool(t, { entries: to.pool.log.entries, epoch: 2 })).namespace.objects;
  const bucket = await buckets.create({ name: 'box', owner: 'bob', creator: { uid: 1, gid: 1 } });
  const authoriser = new Authoriser(accounts, { region: 'here', clock: systemClock });
  const [bob] = accounts.users().filter(({ name }) => name === 'bob');
  const sender = {
    signature: undefined,
    client: { address: '::1', secure: false },
    headers: new Map(),
    query: new Map(),
  };
  const decisions = (['s3:GetObject', 's3:PutObject'] as const).map(
    (action) =>
      authoriser.authorise({ ...sender, identity: bob && { user: bob, keyId } }, { action, bucket, key: 'a' }).by,
  );
  t.same(decisions, ['identity policy', 'key policy']);
});

t.test('a key with a given id and secret', async (t) => {
  const { host, accounts } = await open(t);
  const create = (accessKey: string, secretKey: string) =>
    askHost(host, { verb: 'key-create', user: 'app', accessKey, secretKey });
  await t.rejects(create('a/b', 'long enough'), { message: /3 to 128/ });
  for (const secret of ['seven77', 'two\nlines here']) {
    await t.rejects(create('app', secret), { message: /one line of 8 to 256/ });
  }
  t.same(accounts.users(), []);
  await create('app', 'pä ss/+=');
  await t.rejects(create('app', 'another one'), { code: 'EEXIST' });
  t.equal(accounts.accessKey('app')?.secret, 'pä ss/+=');
});

t.test("MinIO's words load in any policy, with warnings", async (t) => {
  const { host } = await open(t);
  const Statement = [
    { Effect: 'Allow', Action: ['admin:*', 'kms:Status'] },
    {
      Effect: 'Allow',
      Action: ['s3:HeadBucket', 's3:ForceDeleteBucket'],
      Resource: 'arn:aws:s3:::${ldap:user}/${jwt:sub}',
    },
  ];
  const { warnings } = await askHost(host, {
    verb: 'policy-create',
    name: 'p',
    document: JSON.stringify({ Version: '2012-10-17', Statement }),
  });
  t.same(
    warnings?.map((text) => text.split('"')[1]),
    ['admin:*', 'kms:Status', 's3:HeadBucket', 'ldap:user'],
  );
});

t.test('the keys that MinIO has revoked are named, and disabled on request', async (t) => {
  const { host, load, accounts } = await open(t);
  await askHost(host, { verb: 'key-create', user: 'local', admin: true });
  t.same((await load()).missing, []);
  const later = { users: { bob: FILES.users.bob }, user_mappings: {}, svcaccts: {} };
  const disabled = () =>
    accounts
      .accessKeys()
      .flatMap(({ id, disabled }) => (disabled ? id : []))
      .sort();
  t.match((await load(later, { replace: true })).missing?.toSorted(), [/"ann@example.com"/, /"reader"/]);
  await load(later, { disableMissing: true, dryRun: true });
  t.same(disabled(), []);
  t.same([(await load(later, { disableMissing: true })).missing, disabled()], [[], ['ann@example.com', 'reader']]);
});
