/** Tests the requests of `ostraka share`, `policy test` and `bucket set` against a server in this process. */
import { hostname } from 'node:os';
import t from 'tap';
import { systemClock } from '../../../src/base/async/clock.js';
import type { AccessContext } from '../../../src/admin/access/authoriser.js';
import { bucketNamed } from '../../../src/pool/lifecycle/bucket-names.js';
import { testPolicy } from '../../../src/admin/access/policy-test.js';
import { share } from '../../../src/admin/access/share.js';
import type { DecisionReport, ShareReport } from '../../../src/admin/access/reports.js';
import type { Bucket } from '../../../src/engine/namespace/api/object-store.js';
import { AccessRig, allow, deny, policyOf, toEveryone } from '../../frontend/s3/access/fixture.js';
import { putRole } from '../../frontend/s3/sts/fixture.js';
import type { ControlRequest } from '../../../src/admin/operations.js';
import {
  type AccessChange,
  planAccessSettings,
  exposures,
  accessReport,
} from '../../../src/admin/buckets/bucket-access.js';

type Server = Partial<NonNullable<AccessContext['server']>> | null;

const rig = await AccessRig.open(t);
const { store } = rig.objects;
const main = await rig.user('main', 'own-buckets');
await rig.user('ann');
await main.putObject({ Bucket: 'photos', Key: 'a', Body: 'a', Tagging: 'class=open' });
const photos = (): Bucket => bucketNamed(store, 'photos');
const running = {
  endpoint: rig.url,
  listen: '127.0.0.1:0',
  cert: null,
  domain: null,
  region: 'us-east-1',
  block_public_access: false,
};
const contextOf = (server: Server): AccessContext => ({
  store,
  clock: systemClock,
  server: server && { ...running, ...server },
});

const link = (fields: Partial<ControlRequest<'share'>> = {}, server: Server = {}): Promise<ShareReport> =>
  share(contextOf(server), photos(), { verb: 'share', bucket: 'photos', key: 'a', seconds: 3600, ...fields });

function ask(fields: Partial<Parameters<typeof testPolicy>[1]>, server: Server = null): Promise<DecisionReport> {
  const request = { verb: 'policy-test', action: 's3:GetObject', resource: 's3://photos/a', tls: false } as const;
  return testPolicy(contextOf(server), { ...request, context: [], ...fields });
}

t.test('a shared URL gives its object', async (t) => {
  for (const key of ['größe 100%+?#&.txt', 'x/../a', 'x//y', '..', "a/b/(c)'"]) {
    await rig.objects.put(key, key);
    t.equal(await (await fetch((await link({ key })).url)).text(), key);
  }
  t.match(await link(), { user: 'main', warnings: [/only on this machine/] });
  const wildcard = { endpoint: 'http://0.0.0.0:9000' };
  t.equal(new URL((await link({}, wildcard)).url).host, `${hostname().toLowerCase()}:9000`);
  t.match(await link({}, { ...wildcard, domain: 's3.test' }), {
    url: /^http:\/\/s3.test:9000\/photos\/a\?/,
    warnings: [/all addresses/],
  });
  t.match(
    (await link({ endpoint: 'https://photos.s3.test:443/' }, { domain: 's3.test' })).url,
    /^https:\/\/photos.s3.test\/a\?/,
  );
  await t.rejects(link({ endpoint: 'https://other.s3.test' }, { domain: 's3.test' }), /for the bucket "other"/);
  for (const endpoint of ['s3.test', 'ftp://s3.test', 'http://s3.test/path']) {
    await t.rejects(link({ endpoint }), /the endpoint is not valid/);
  }
  await t.rejects(link({}, null), /S3 is not enabled/);
  await t.rejects(link({ key: 'missing' }), /no object "missing"/);
  await t.rejects(link({ key: 'x'.repeat(2000) }), { code: 'ENAMETOOLONG' });
});

t.test('share chooses the key that lasts longest', async (t) => {
  const now = systemClock.now().seconds;
  await rig.user('ben', 'read-only');
  await store.accounts.edit((edit) => {
    edit.changeKey('BEN'.padEnd(20, 'X'), { disabled: true });
    edit.addKey({ id: 'SHORT', secret: 's', user: 'ben', expiresSeconds: now + 1000 });
    edit.addKey({ id: 'LONG', secret: 's', user: 'ben', expiresSeconds: now + 2000 });
  });
  const shared = await link({ user: 'ben' });
  t.match(shared, { access_key: 'LONG', expires_at: now + 2000, warnings: [/this machine/, /the access key expires/] });
  t.equal((await link({ accessKey: 'SHORT' })).access_key, 'SHORT');
  await t.rejects(link({ accessKey: 'BEN'.padEnd(20, 'X') }), /disabled or has expired/);
  t.equal((await fetch(shared.url)).status, 200);
  await store.accounts.edit((edit) => edit.changeKey('LONG', { disabled: true }));
  t.equal((await fetch(shared.url)).status, 403, 'disabling the key revokes the URL');
});

t.test('share asks the authoriser', async (t) => {
  const denyIf = (Condition: object): Promise<void> =>
    rig.configure('policy', policyOf(deny('s3:GetObject', { ...toEveryone, Condition })));
  await t.rejects(link({ user: 'ann' }), /"ann" may not read this object: no policy or ACL allows/);
  await denyIf({ StringEquals: { 's3:ExistingObjectTag/class': 'open' } });
  await t.rejects(link(), /statement 1 of the bucket policy denies/);
  await denyIf({ StringEquals: { 's3:authType': 'REST-QUERY-STRING' } });
  await t.rejects(link(), /denies/);
  await denyIf({ Bool: { 'aws:SecureTransport': false } });
  t.match((await link()).warnings, [/refused without TLS/]);
  t.same((await link({ endpoint: 'https://s3.test' })).warnings, []);
  await t.rejects(link({ user: 'ann' }), /no policy or ACL/);
  await denyIf({ NotIpAddress: { 'aws:SourceIp': '10.0.0.0/8' } });
  t.match((await link()).warnings, [/only for clients that meet the conditions/]);
  await t.rejects(link({ user: 'ann' }), /no policy or ACL/);
  await rig.configure('policy', undefined);
});

t.test('policy test names the statement', async (t) => {
  t.match(await ask({ user: 'main' }), {
    allowed: true,
    policy: 'own-buckets',
    statement: { number: 2, text: /UseOwnBuckets/ },
  });
  t.match(await ask({ user: 'main', action: 'createbucket', resource: 'fresh' }), {
    allowed: true,
    resource: 'arn:aws:s3:::fresh',
  });
  t.match(await ask({ user: 'ann' }), { allowed: false, decided_by: 'default', statement: null });
  t.match(await ask({ user: 'main', versionId: 'null' }), { action: 's3:GetObjectVersion' });
  const Condition = {
    StringEquals: { 's3:ExistingObjectTag/class': 'open' },
    IpAddress: { 'aws:SourceIp': '10.0.0.0/8' },
  };
  const plain = deny('s3:*', { ...toEveryone, Sid: 'Tls', Condition: { Bool: { 'aws:SecureTransport': 'false' } } });
  await rig.configure('policy', policyOf(allow('s3:GetObject', { ...toEveryone, Condition }), plain));
  const refused = await ask({ user: 'main' });
  t.match(refused, { allowed: false, decided_by: 'bucket policy', statement: { sid: 'Tls' } });
  t.same(JSON.parse(refused.statement?.text ?? ''), plain);
  const inside = { tls: true, sourceIp: '10.1.2.3' };
  t.match(await ask(inside), { allowed: true, statement: { number: 1 } }, "it reads the object's tags");
  t.match(await ask({ tls: true }), { allowed: false, notes: [/127.0.0.1/] });
  t.match(await ask({ ...inside, resource: 'arn:aws:s3:::photos/x//y' }), { allowed: false });
  t.match(await ask({ ...inside, context: [['s3:ExistingObjectTag/class', 'secret']] }), { allowed: false });
  await rig.configure('policy', undefined);
  await main.putObject({ Bucket: 'photos', Key: 'public', Body: '', ACL: 'public-read' });
  t.match(await ask({ resource: 'photos/public' }), { allowed: false });
  t.match(await ask({ resource: 'photos/public' }, { public_acls: true }), { allowed: true });
  await rig.configure('acls', 'on');
  t.match(await ask({ resource: 'photos/public' }), { allowed: true, decided_by: 'object ACL' });
  t.match(await ask({ resource: 'photos/public' }, { block_public_access: true }), { allowed: false });
});

t.test('policy test for roles, sessions and disabled users', async (t) => {
  await putRole(rig, 'reader', { policies: ['read-only'], trustedUsers: ['ann'] });
  t.match(await ask({ role: 'reader' }), { allowed: true, policy: 'read-only' });
  const sessionPolicy = policyOf(allow('s3:*'), deny('s3:GetObject'));
  t.match(await ask({ role: 'reader', sessionPolicy }), {
    allowed: false,
    decided_by: 'session policy',
    statement: { text: /Deny/ },
  });
  const assume = { user: 'ann', action: 'sts:AssumeRole', resource: 'reader' };
  t.match(await ask(assume), { allowed: true, decided_by: 'role trust' });
  t.match(await ask({ ...assume, sessionPolicy: policyOf(allow('*')) }), { allowed: false, reason: /temporary/ });
  await store.accounts.edit((edit) =>
    edit.putUser({ name: 'off', uid: 1, gid: 1, policies: ['admin'], groups: [], disabled: true }),
  );
  t.match(await ask({ user: 'off' }), { allowed: false, reason: /"off" is disabled/, notes: [/"admin" allows/] });
  const mistakes: [Parameters<typeof ask>[0], RegExp][] = [
    [{ user: 'absent' }, /no user "absent"/],
    [{ action: 's3:Get*' }, /not an action/],
    [{ resource: 'photos' }, /give BUCKET\/KEY/],
    [{ resource: 'absent/a' }, /no bucket "absent"/],
    [{ action: 's3:DeleteBucket' }, /give no key/],
    [{ sourceIp: '10.0.0.0/8' }, /not an IP address/],
    [{ versionId: 'zz' }, /not the id of a version/],
    [{ context: [['aws:Nothing', '']] }, /not a condition key/],
    [{ user: 'ann', sessionPolicy: '{' }, /not valid JSON/],
  ];
  for (const [fields, message] of mistakes) await t.rejects(ask(fields), message);
});

t.test("the operator sees and changes a bucket's public access", async (t) => {
  const change = async (wanted: AccessChange, server: Server = null): Promise<unknown> => {
    for (const [name, value] of planAccessSettings(contextOf(server), photos(), wanted)) {
      await rig.configure(name, value);
    }
    return [...(await exposures(contextOf(server), [photos()])).values()][0];
  };
  const policy = policyOf(allow('s3:GetObject', toEveryone));
  t.equal(await change({}), 'objects');
  t.equal(await change({}, { block_public_access: true }), 'no');
  await main.putBucketAcl({ Bucket: 'photos', ACL: 'public-read' });
  t.equal(await change({}), 'yes');
  t.equal(await change({ private: true }), 'no');
  t.same(accessReport(contextOf(null), photos()).acl, [{ grantee: 'bucket-owner', permission: 'FULL_CONTROL' }]);
  t.equal(accessReport(contextOf(null), photos()).public_access_blocks.length, 4);
  await t.rejects(change({ policy }), /Block Public Access forbids/);
  await t.rejects(change({ policy, private: false }, { block_public_access: true }), /Block Public Access forbids/);
  await t.rejects(change({ policy: policy.replace('photos/*', 'other/*') }), /other/);
  t.equal(await change({ policy, private: false }), 'yes');
  t.equal(await change({ policy: null }), 'objects');
});
