/** Tests AssumeRoleWithWebIdentity, and the use and revocation of its credentials, against a server in this process. */
import { createHmac } from 'node:crypto';
import type { ServerResponse } from 'node:http';
import type { S3 } from '@aws-sdk/client-s3';
import t from 'tap';
import { changedSettings, defaultSettings, type ProviderSettingsChange } from '../../../../src/admin/sso/settings.js';
import { must } from '../../../../src/base/assert.js';
import { seededRandom, systemClock, systemRandom, type Clock } from '../../../../src/base/async/clock.js';
import { Sessions } from '../../../../src/frontend/console/sessions.js';
import type { EndedRequest } from '../../../../src/frontend/s3/api/audit.js';
import * as limits from '../../../../src/frontend/s3/sso/limits.js';
import { hasRights, personToUser } from '../../../../src/frontend/s3/sso/persons.js';
import { parseTrustPolicy } from '../../../../src/frontend/s3/sso/trust.js';
import { requestLine } from '../../../../src/admin/monitoring/audit/request-line.js';
import type { Provider } from '../../../../src/engine/namespace/api/accounts.js';
import { AccessRig, allow, deny, policyOf } from '../access/fixture.js';
import { codeOf } from '../operations/fixture.js';
import { mutate, until } from '../server-rig.js';
import {
  assuming,
  callSts,
  EARLY,
  LATE,
  putRole,
  replyOf,
  shiftedClock,
  type Parameters,
  type StsReply,
} from '../sts/fixture.js';
import { CLIENT, FakeProvider, newKey, signerOf } from './fake-provider.js';

const Bucket = 'photos';
const SECRET = 'the secret of the client';
let skippedMs = 0;
/** Ends the latest request to a provider, as its timeout would. */
let timeOut = (): void => undefined;
const clock: Clock & { offsetSeconds: number } = {
  ...shiftedClock(),
  monotonicMs: () => systemClock.monotonicMs() + skippedMs,
  after(delayMs, action) {
    if (delayMs !== limits.PROVIDER_TIMEOUT_MS) return systemClock.after(delayMs, action);
    timeOut = action;
    return () => undefined;
  },
};
const ended: EndedRequest[] = [];
const audit = { record: (request: EndedRequest) => ended.push(request) };
const rig = await AccessRig.open(t, { clock, audit, limits: { failures: 1_000_000, address_failures: 1_000_000 } });
const { accounts } = rig.objects.store;
const idp = await FakeProvider.start(t);
const stranger = await FakeProvider.start(t);
const ISSUER = idp.issuer.replace('http://', '');
await rig.objects.put('a');

const putGroup = (name: string, ...policies: string[]): Promise<unknown> =>
  accounts.edit((edit) => edit.putGroup({ name, policies }));
const putPolicy = (name: string, ...statements: object[]): Promise<unknown> =>
  accounts.edit((edit) => edit.putPolicy({ name, document: policyOf(...statements) }));

/** Adds the provider, or resets its settings and the keys that the server has kept. */
function configure(change: Partial<ProviderSettingsChange> = {}): Promise<Provider> {
  const settings = changedSettings(defaultSettings('corp', idp.issuer), { name: 'corp', clientId: CLIENT, ...change });
  const secrets = accounts.provider('corp')?.secrets ?? {
    clientSecret: SECRET,
    tokenSecret: systemRandom.bytes(32).join(),
  };
  return accounts.edit((edit) => edit.putProvider({ name: 'corp', settings, sealed: secrets, secrets }));
}

async function exchange(token: string, more: Parameters = {}): Promise<StsReply> {
  const body = new URLSearchParams({
    Action: 'AssumeRoleWithWebIdentity',
    Version: '2011-06-15',
    WebIdentityToken: token,
    ...more,
  });
  return replyOf(await fetch(rig.url, { method: 'POST', body }));
}

const outcome = async (claims: object = {}, more?: Parameters): Promise<string> =>
  (await exchange(idp.token(claims), more)).outcome;
const signIn = async (claims: object = {}, more?: Parameters): Promise<S3> =>
  rig.client((await exchange(idp.token(claims), more)).credentials);
const get = (client: S3, Key = 'a'): Promise<string> =>
  codeOf(client.getObject({ Bucket, Key }).then(({ Body }) => Body?.transformToString()));
const put = (client: S3, Key = 'new'): Promise<string> => codeOf(client.putObject({ Bucket, Key, Body: 'x' }));
const rights = async (client: S3): Promise<string[]> => [await get(client), await put(client)];
const READS = ['none', 'AccessDenied'];
const WRITES = ['AccessDenied', 'none'];
const BOTH = ['none', 'none'];

await putGroup('staff', 'read-only');
await putGroup('writers', 'write-only');
t.beforeEach(() => configure());

t.test('a token gives credentials with the policies of its groups, and the audit log names the person', async (t) => {
  const reply = await exchange(`${idp.token({ email: 'alice@example.com' })}\n`);
  const fields = ['SubjectFromWebIdentityToken', 'Audience', 'Provider', 'Arn'].map(reply.field);
  t.same(fields, [
    'id-1',
    CLIENT,
    `arn:aws:iam::000000000000:oidc-provider/${ISSUER}`,
    'arn:aws:iam::000000000000:user/sso:corp:id-1',
  ]);
  const client = rig.client(reply.credentials);
  t.same(await rights(client), READS);
  t.equal((await callSts(rig, client, 'GetSessionToken')).outcome, 'AccessDenied', 'they cannot prolong themselves');
  await until(() => ended.length === 4);
  const person = {
    user: 'sso:corp:alice',
    access_key: 'sso:corp:id-1',
    session_key: reply.credentials.accessKeyId,
    result: 'ok',
  };
  const lines = ended.slice(0, 2).map((request) => requestLine(request, '', () => undefined));
  t.match(lines, [
    { ...person, operation: 'AssumeRoleWithWebIdentity' },
    { ...person, operation: 'GetObject' },
  ]);
});

t.test('a token with a wrong issuer, audience, signature, algorithm or time is refused', async (t) => {
  const now = clock.now().seconds;
  const { publicKey } = must(idp.keys[0], 'there is a key');
  const hmac = (key: string) => (data: Buffer) => createHmac('sha256', key).update(data).digest();
  const own = must(stranger.keys[0], 'there is a key');
  const pointers = {
    jku: `${stranger.issuer}/keys`,
    x5u: `${stranger.issuer}/keys`,
    jwk: own.publicKey.export({ format: 'jwk' }),
  };
  const [head, , signature] = idp.token().split('.');
  const cases: [string, string, RegExp][] = [
    ['another issuer', stranger.token(), /not from a provider/],
    ['an issuer below the right one', idp.token({ iss: `${idp.issuer}/other` }), /not from a provider/],
    ['an issuer with another scheme', idp.token({ iss: `https://${ISSUER}` }), /claim .*iss/],
    ['no issuer', idp.token({ iss: undefined }), /not from a provider/],
    ['another audience', idp.token({ aud: 'other', azp: CLIENT }), /claim .*aud/],
    ['no audience', idp.token({ aud: undefined }), /claim .*aud/],
    ['another key', idp.token({}, {}, signerOf(own.privateKey)), /no valid signature/],
    [
      'a key that the token names',
      idp.token({}, { ...pointers, kid: pointers.jku }, signerOf(own.privateKey)),
      /no valid signature/,
    ],
    [
      'altered claims',
      `${head}.${idp.token({ groups: ['writers'] }).split('.')[1]}.${signature}`,
      /no valid signature/,
    ],
    ['the algorithm none', idp.token({}, { alg: 'none' }, () => Buffer.alloc(0)), /must be signed with/],
    [
      'HS256 with the public key',
      idp.token({}, { alg: 'HS256' }, hmac(publicKey.export({ format: 'pem', type: 'spki' }).toString())),
      /must be signed/,
    ],
    ['HS256 with the client secret', idp.token({}, { alg: 'HS256' }, hmac(SECRET)), /must be signed with/],
    ['a start in the future', idp.token({ nbf: now + 300 }), /not valid yet/],
    ['an issue in the future', idp.token({ iat: now + 300 }), /not valid yet/],
    ['no expiry', idp.token({ exp: undefined }), /claim .*exp/],
    ['no subject', idp.token({ sub: '' }), /no subject/],
    ['a logout token', idp.token({ events: {} }), /announces an event/],
    ['no token at all', 'opaque', /not a signed JSON Web Token/],
  ];
  for (const [name, token, message] of cases) {
    const { status, outcome, field } = await exchange(token);
    t.match([status, outcome, field('Message')], [400, 'InvalidIdentityToken', message], name);
  }
  t.equal(await outcome({ exp: now - 120 }), 'ExpiredTokenException');
  t.equal(await outcome({ nbf: now + 30, iat: now + 30 }), 'ok', "the provider's clock may be a little ahead");
  t.same(stranger.asked, [], 'no token makes the server contact another address');
  await configure({ audiences: ['other'] });
  t.equal((await exchange(idp.token({ aud: ['third', 'other'] }))).field('Audience'), 'other');
});

t.test('odd claims and damaged tokens crash nothing', async (t) => {
  const odd = {
    sub: '\ud800\n'.repeat(100),
    preferred_username: { a: [] },
    groups: [null, 1, ['x'], '__proto__', 'staff'],
    policy: true,
  };
  t.same(await rights(await signIn(odd)), READS);
  const random = seededRandom(1);
  const { credentials } = await exchange(idp.token());
  const outcomes = new Set<string>();
  for (let i = 0; i < 30; i++) {
    outcomes.add((await exchange(mutate(random, Buffer.from(idp.token().slice(0, -4))).toString())).outcome);
  }
  t.same(
    [...outcomes].filter((each) => each !== 'ValidationError'),
    ['InvalidIdentityToken'],
  );
  const { sessionToken: text } = credentials;
  const flipped = `${text.slice(0, 40)}${text[40] === 'A' ? 'B' : 'A'}${text.slice(41)}`;
  for (const sessionToken of [
    flipped,
    text.slice(0, 30),
    'web.',
    (await exchange(idp.token())).credentials.sessionToken,
  ]) {
    t.equal(await get(rig.client({ ...credentials, sessionToken })), 'InvalidToken');
  }
});

t.test('claims name groups and policies', async (t) => {
  t.same(
    [await outcome({ groups: ['other', '/other/staff'] }), await outcome({ groups: undefined })],
    ['AccessDenied', 'AccessDenied'],
  );
  t.same(await rights(await signIn({ groups: ['/staff', 'writers'] })), BOTH);
  t.same(await rights(await signIn({ groups: [], policy: 'unknown, writeonly' })), WRITES);
  await putPolicy('minio-readwrite', allow('s3:PutObject'));
  t.same(
    await rights(await signIn({ groups: [], policy: 'readwrite' })),
    WRITES,
    'an imported policy goes before the built-in one',
  );
  const many = Array.from({ length: 200 }, () => crypto.randomUUID());
  await configure({
    groupsClaim: 'realm.roles',
    policyClaim: '',
    groupMap: [{ value: many[7] ?? '', group: 'writers' }],
  });
  t.same(await rights(await signIn({ realm: { roles: many }, policy: 'admin' })), WRITES);
  await configure({ groupMap: [{ value: '*', group: 'staff' }] });
  t.same(await rights(await signIn({ groups: undefined })), READS);
  await putPolicy('home', allow('s3:PutObject', { Resource: 'arn:aws:s3:::photos/${jwt:preferred_username}/*' }));
  const alice = await signIn({ policy: 'home' });
  const star = await signIn({ policy: 'home', preferred_username: '*' });
  t.same(
    [await put(alice, 'alice/x'), await put(alice, 'bob/x'), await put(star, 'alice/x')],
    ['none', 'AccessDenied', 'AccessDenied'],
  );
});

t.test('a mapped group cannot be deleted, and its persons are refused if it is lost', async (t) => {
  await putGroup('barred');
  await configure({ groupMap: [{ value: 'barred', group: 'barred' }] });
  await t.rejects(
    accounts.edit((edit) => edit.deleteGroup('barred')),
    { code: 'EBUSY', message: /mapped by provider "corp"/ },
  );
  const lost = {
    group: (name: string) => (name === 'barred' ? undefined : accounts.group(name)),
    policy: () => undefined,
  };
  const admits = (...groups: string[]): boolean =>
    hasRights(
      lost,
      personToUser(
        lost,
        must(accounts.provider('corp'), 'it exists'),
        new Map(Object.entries({ sub: 'id-1', groups })),
      ),
    );
  t.same([admits('staff', 'unknown'), admits('staff', 'barred')], [true, false]);
});

t.test('a person is neither the stored user nor another person of the same name', async (t) => {
  const local = await rig.user('alice', 'own-buckets');
  await local.createBucket({ Bucket: 'of-local' });
  const named = (sub: string): Promise<S3> => signIn({ sub, groups: [], policy: 'own-buckets' });
  const person = await named('alice');
  const namesake = await named('id-2');
  await person.createBucket({ Bucket: 'of-person' });
  const lists = (client: S3): Promise<string[]> =>
    Promise.all(['of-local', 'of-person'].map((Bucket) => codeOf(client.listObjects({ Bucket }))));
  t.same(
    [await lists(local), await lists(person), await lists(namesake)],
    [READS, WRITES, ['AccessDenied', 'AccessDenied']],
  );
  await putRole(rig, 'of-alice', { policies: ['admin'], trustedUsers: ['alice'] });
  t.equal(await outcome({ sub: 'alice' }, assuming('of-alice')), 'AccessDenied');
});

t.test('durations and session policies', async (t) => {
  const durations = await Promise.all(
    ['899', '43200', '43201'].map((DurationSeconds) => outcome({}, { DurationSeconds })),
  );
  t.same(durations, ['ValidationError', 'ok', 'ValidationError']);
  t.same(await rights(await signIn({ policy: 'read-write' }, { Policy: policyOf(allow('s3:PutObject')) })), WRITES);
  t.equal(await outcome({}, { Policy: '{' }), 'MalformedPolicyDocument');
  clock.offsetSeconds = EARLY;
  const client = await signIn({ iat: undefined }, { DurationSeconds: '900' });
  t.equal(await get(client), 'none');
  clock.offsetSeconds = LATE;
  t.equal(await get(client), 'ExpiredToken');
  clock.offsetSeconds = 0;
});

t.test("a role's trust policy decides who may assume it", async (t) => {
  const statement = (Effect: string, Condition: object): object => {
    return {
      Effect,
      Principal: { Federated: `arn:aws:iam::000000000000:oidc-provider/${ISSUER}` },
      Action: 'sts:AssumeRoleWithWebIdentity',
      Condition,
    };
  };
  const trust = (...statements: object[]): Promise<void> =>
    accounts.edit((edit) => edit.setTrustPolicy('job', policyOf(...statements)));
  const jobs = statement('Allow', {
    StringLike: { [`${ISSUER}:sub`]: 'job:*' },
    StringEquals: { [`${ISSUER}:aud`]: CLIENT },
  });
  await putRole(rig, 'job', { policies: ['write-only'], trustedGroups: ['writers'] });
  await trust(jobs);
  const job = assuming('job');
  const client = await signIn({ sub: 'job:1' }, job);
  t.same(await rights(client), WRITES, "the role's policies replace those of the groups");
  t.equal(
    (await callSts(rig, client, 'GetCallerIdentity')).field('Arn'),
    'arn:aws:sts::000000000000:assumed-role/job/job',
  );
  const refused = [
    await outcome({}, job),
    await outcome({ sub: 'job:1', azp: 'other' }, job),
    await outcome({}, assuming('absent')),
  ];
  t.same(refused, ['AccessDenied', 'AccessDenied', 'AccessDenied']);
  t.equal(await outcome({ sub: 'job:1' }, { ...job, DurationSeconds: '3601' }), 'ValidationError');
  t.equal(await outcome({ groups: 'writers' }, job), 'ok', 'a trusted group counts too');
  await trust(jobs, statement('Deny', { StringEquals: { 'jwt:sub': ['job:1', 'id-1'] } }));
  t.same(
    [await put(client), await outcome({ groups: 'writers' }, job), await outcome({ sub: 'job:2' }, job)],
    ['InvalidToken', 'AccessDenied', 'ok'],
  );
  const robot = { sub: 'job:2', azp: 'robot', groups: 'writers' };
  await trust({ ...jobs, Condition: undefined });
  t.same(
    [await outcome({}, job), await outcome(robot, job)],
    ['ok', 'AccessDenied'],
    'another client needs a condition',
  );
  await trust(statement('Allow', { StringEquals: { 'jwt:sub': 'job:2' } }));
  t.equal(await outcome(robot, job), 'ok');
  await trust({ ...jobs, Principal: { Federated: 'other.example' }, Condition: undefined });
  t.equal(await outcome({ sub: 'job:2' }, job), 'AccessDenied', 'the trust in another provider does not count');
  await trust(jobs);
  await accounts.edit((edit) => edit.deleteRole('job'));
  await putRole(rig, 'job', { policies: ['write-only'] });
  t.same(
    [await put(client), await outcome({ sub: 'job:1' }, job)],
    ['InvalidToken', 'AccessDenied'],
    'a new role inherits nothing',
  );
  t.throws(
    () => parseTrustPolicy(policyOf(statement('Deny', { StringEquals: { 'other.example:sub': 'a' } }))),
    /not supported/,
  );
  t.throws(() => parseTrustPolicy(policyOf({ ...jobs, Principal: '*' })), /must name one provider/);
  t.throws(() => parseTrustPolicy(policyOf({ ...jobs, Action: 'sts:AssumeRole' })), /Action must be/);
});

t.test('a removal takes effect at once on credentials and on sessions of the console', async (t) => {
  const sessions = new Sessions(accounts, clock, systemRandom);
  const enter = (...groups: string[]): string =>
    sessions.signInPerson(
      must(accounts.provider('corp'), 'it exists'),
      new Map(Object.entries({ sub: 'id-1', groups })),
    ).cookie;
  const roles = (...cookies: string[]): unknown[] => cookies.map((cookie) => sessions.find(cookie)?.role);
  await putPolicy('no-reads', deny('s3:GetObject'));
  await putGroup('guests');
  await configure({ adminGroups: ['admins'] });
  const barred = await signIn({ policy: 'no-reads' });
  const guest = await signIn({ groups: ['staff', 'guests'] });
  const plain = await signIn();
  const cookies = [enter('admins'), enter('guests'), enter('staff')];
  t.same(roles(...cookies), ['operator', 'user', 'user']);
  t.throws(() => enter('other'), /no group and no policy/);
  t.same([await get(barred), await get(guest)], ['AccessDenied', 'none']);
  await accounts.edit((edit) => [edit.deletePolicy('no-reads'), edit.deleteGroup('guests')]);
  await configure();
  t.same([await get(barred), await get(guest), await get(plain)], ['InvalidToken', 'InvalidToken', 'none']);
  t.same(roles(...cookies), [undefined, undefined, 'user']);
  await putGroup('staff', 'write-only');
  t.same(await rights(plain), WRITES);
  await putGroup('staff', 'read-only');
  await accounts.edit((edit) => edit.deleteProvider('corp'));
  t.same([await get(plain), await outcome()], ['InvalidToken', 'InvalidIdentityToken']);
  await configure();
  t.same(
    [await get(plain), ...roles(...cookies)],
    ['InvalidToken', undefined, undefined, undefined],
    'a new provider revives nothing',
  );
});

t.test('new keys are fetched, but not for every unknown one', async (t) => {
  const old = idp.token();
  t.equal(await outcome(), 'ok');
  idp.keys = [{ kid: 'second', ...newKey() }];
  skippedMs += limits.REFETCH_MS_MIN;
  idp.asked.length = 0;
  await Promise.all(Array.from({ length: 8 }, (_, i) => exchange(idp.token({}, { kid: `unknown-${i}` }))));
  t.same([await outcome(), (await exchange(old)).outcome, idp.asked.length], ['ok', 'InvalidIdentityToken', 2]);
  const unnamed = idp.token({}, { kid: undefined });
  idp.keys.unshift({ kid: 'third', ...newKey() });
  skippedMs += limits.REFETCH_MS_MIN;
  t.same([await outcome(), (await exchange(unnamed)).outcome], ['ok', 'ok'], 'a token need not name its key');
});

t.test('a provider that fails', async (t) => {
  const client = await signIn();
  idp.fault = () => undefined;
  idp.asked.length = 0;
  skippedMs += limits.KEYS_FRESH_MS;
  t.equal(await outcome(), 'ok', 'known keys serve while the provider hangs');
  await until(() => idp.asked.length === 1);
  timeOut();
  skippedMs += limits.KEYS_USABLE_MS;
  const faults: Record<string, (response: ServerResponse) => void> = {
    'has not answered': () => timeOut(),
    'status 302': (response) => response.writeHead(302, { location: stranger.issuer }).end(),
    'status is 404': (response) => response.writeHead(404).end(),
    'more than \\d+ bytes': (response) => response.write(Buffer.alloc(limits.PROVIDER_RESPONSE_BYTES_MAX + 1)),
    'cannot be reached': (response) => response.destroy(),
    'discovery has failed': (response) => response.end('<html>'),
  };
  const fails = async (reason: string): Promise<void> => {
    skippedMs += limits.REFETCH_MS_MIN;
    t.equal(await outcome(), 'IDPCommunicationError');
    await until(() => new RegExp(reason).test(ended.at(-1)?.notes.refusal ?? ''));
  };
  for (const [reason, fault] of Object.entries(faults)) {
    idp.fault = fault;
    await fails(reason);
  }
  idp.fault = undefined;
  idp.metadata = { issuer: stranger.issuer };
  await fails('calls itself');
  idp.metadata = { jwks_uri: 'file:///keys' };
  await fails('does not use https');
  t.same([await get(client), stranger.asked], ['none', []], 'credentials outlast the outage');
  idp.metadata = {};
  skippedMs += limits.REFETCH_MS_MIN;
  t.equal(await outcome(), 'ok');
});

t.test('the settings of a provider are checked', async (t) => {
  const issuerOf = (address: string, more: Partial<ProviderSettingsChange> = {}): string =>
    changedSettings(defaultSettings('a', address), { name: 'a', clientId: CLIENT, ...more }).issuer;
  t.equal(issuerOf('https://login.example/a/.well-known/openid-configuration'), 'https://login.example/a');
  t.throws(() => issuerOf('http://login.example'), /does not use https/);
  t.equal(issuerOf('http://login.example/', { allowHttp: true }), 'http://login.example');
  for (const address of ['login.example', 'https://a:b@login.example', 'https://login.example/?a', 'https://[']) {
    t.throws(() => issuerOf(address), /not a valid address/);
  }
  t.throws(
    () => issuerOf('https://login.example', { ca: '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----' }),
    /not a certificate/,
  );
});

t.test('a token of another client, or without all its groups, gets nothing', async (t) => {
  await configure({ groupMap: [{ value: '*', group: 'staff' }], audiences: ['known'] });
  for (const claims of [
    { azp: 'other' },
    { appid: 'other' },
    { client_id: 'other' },
    { _claim_names: { groups: 'src1' } },
    { hasgroups: true },
  ]) {
    t.equal(await outcome({ policy: 'read-only', ...claims }), 'AccessDenied', JSON.stringify(claims));
  }
  for (const claims of [{ azp: CLIENT }, { azp: 'known' }, { _claim_names: { address: 'src1' } }]) {
    t.equal(await outcome(claims), 'ok');
  }
});

t.test('the namespace of a pod is a claim', async (t) => {
  await configure({ groupsClaim: 'kubernetes.io.namespace' });
  t.same(
    [
      await outcome({ 'kubernetes.io': { namespace: 'staff' } }),
      await outcome({ 'kubernetes.io': { namespace: 'dev' } }),
    ],
    ['ok', 'AccessDenied'],
  );
});
