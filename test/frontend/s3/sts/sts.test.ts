/** Tests the STS operations, and the use and revocation of their credentials, against a server in this process. */
import { createHmac } from 'node:crypto';
import { Readable } from 'node:stream';
import { deflateRawSync, inflateRawSync } from 'node:zlib';
import { GetObjectCommand, type S3 } from '@aws-sdk/client-s3';
import { createPresignedPost } from '@aws-sdk/s3-presigned-post';
import { getSignedUrl } from '@aws-sdk/s3-request-presigner';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { requestLine } from '../../../../src/admin/monitoring/audit/request-line.js';
import type { EndedRequest } from '../../../../src/frontend/s3/api/audit.js';
import { Keyring } from '../../../../src/frontend/s3/auth/keyring.js';
import { issueToken, openToken } from '../../../../src/frontend/s3/auth/session-token.js';
import type { AccountEdit } from '../../../../src/engine/namespace/api/accounts.js';
import { AccessRig, allow, deny, policyOf } from '../access/fixture.js';
import { codeOf } from '../operations/fixture.js';
import { mutate, until } from '../server-rig.js';
import {
  assuming,
  callSts,
  putRole,
  replyOf,
  shiftedClock,
  type Parameters,
  type StsOptions,
  type StsReply,
} from './fixture.js';

const Bucket = 'photos';
const Key = 'a';
const ANN = 'ANN'.padEnd(20, 'X');
const clock = shiftedClock();
const ended: EndedRequest[] = [];
const rig = await AccessRig.open(t, { clock, signatureV2: true, audit: { record: (request) => ended.push(request) } });
const { accounts } = rig.objects.store;
const ann = await rig.user('ann', 'write-only');
await rig.objects.put(Key);
const reader = { policies: ['read-only'], trustedUsers: ['ann'], sessionSecondsMax: 7200 };
await putRole(rig, 'reader', reader);

const assume = (more: Parameters = {}, options?: StsOptions): Promise<StsReply> =>
  callSts(rig, ann, 'AssumeRole', { ...assuming('reader'), ...more }, options);
const clientOf = async (reply: Promise<StsReply>): Promise<S3> => rig.client((await reply).credentials);
const get = (client: S3): Promise<string> =>
  codeOf(client.getObject({ Bucket, Key }).then(({ Body }) => Body?.transformToString()));
const put = (client: S3): Promise<string> => codeOf(client.putObject({ Bucket, Key: 'new', Body: 'x' }));
const outcomeOf = async (url: string, init?: RequestInit): Promise<string> =>
  (await replyOf(await fetch(url, init))).outcome;
const presign = (client: S3): Promise<string> => getSignedUrl(client, new GetObjectCommand({ Bucket, Key }));
const policyArn = (name: string): string => `arn:aws:iam::000000000000:policy/${name}`;

t.test("a role replaces the user's policies, and a session token keeps them", async (t) => {
  const reply = await assume();
  t.match(
    reply.text,
    /^<\?xml.*\n<AssumeRoleResponse xmlns="https:\/\/sts.amazonaws.com\/doc\/2011-06-15\/"><AssumeRoleResult><Cred/,
  );
  t.match(reply.credentials.accessKeyId, /^ASIA[A-Z2-7]{16}$/);
  const role = rig.client(reply.credentials);
  const session = await clientOf(callSts(rig, ann, 'GetSessionToken', {}, { method: 'GET' }));
  t.same(
    [await get(role), await put(role), await get(session), await put(session)],
    ['none', 'AccessDenied', 'AccessDenied', 'none'],
  );
  const arns = await Promise.all(
    [ann, session, role].map(async (client) => (await callSts(rig, client, 'GetCallerIdentity')).field('Arn')),
  );
  const user = 'arn:aws:iam::000000000000:user/ann';
  t.same(arns, [user, user, 'arn:aws:sts::000000000000:assumed-role/reader/job']);
  t.equal(reply.field('Arn'), arns[2]);
  await putRole(rig, 'other', { trustedUsers: ['ann'] });
  for (const client of [role, session]) {
    for (const [action, parameters] of [['AssumeRole', assuming('other')] as const, ['GetSessionToken', {}] as const]) {
      t.equal(
        (await callSts(rig, client, action, parameters)).outcome,
        'AccessDenied',
        'temporary credentials obtain no further ones',
      );
    }
  }
});

t.test('durations', async (t) => {
  const lasts = async (seconds: number, call: () => Promise<StsReply>): Promise<void> => {
    const before = clock.now().seconds;
    const start = Date.parse((await call()).field('Expiration')) / 1000 - seconds;
    t.ok(start >= before && start <= clock.now().seconds, `${seconds} seconds`);
  };
  await lasts(3600, assume);
  await lasts(7200, () => assume({ DurationSeconds: '7200' }));
  await lasts(43_200, () => callSts(rig, ann, 'GetSessionToken'));
  await lasts(129_600, () => callSts(rig, ann, 'GetSessionToken', { DurationSeconds: '129600' }));
  t.equal((await callSts(rig, ann, 'GetSessionToken', { DurationSeconds: '129601' })).outcome, 'ValidationError');
  const expiresSeconds = clock.now().seconds + 1000;
  await accounts.edit((edit) => edit.changeKey(ANN, { expiresSeconds }));
  t.equal(Date.parse((await assume()).field('Expiration')) / 1000, expiresSeconds, 'a token does not outlive its key');
  await accounts.edit((edit) => edit.changeKey(ANN, { expiresSeconds: undefined }));
});

t.test('bad requests get the errors of STS', async (t) => {
  const random = seededRandom(1);
  const noise = Array.from({ length: 1900 }, () => String.fromCharCode(0x4e00 + random.below(20_000))).join('');
  const eleven = Object.fromEntries(
    Array.from({ length: 11 }, (_, i) => [`PolicyArns.member.${i + 1}.arn`, policyArn('admin')]),
  );
  const cases: [Parameters, string, RegExp, StsOptions?][] = [
    [{ DurationSeconds: '899' }, 'ValidationError', /from 900 to 7200/],
    [{ DurationSeconds: '7201' }, 'ValidationError', /from 900 to 7200/],
    [{ DurationSeconds: '1e3' }, 'ValidationError', /DurationSeconds/],
    [{ RoleSessionName: 'a/b' }, 'ValidationError', /RoleSessionName/],
    [{ RoleArn: 'arn:aws:iam::123456789012:role/reader' }, 'ValidationError', /RoleArn/],
    [{ ExternalId: 'a b' }, 'ValidationError', /ExternalId/],
    [{ SerialNumber: 'x' }, 'ValidationError', /SerialNumber.* is not supported/],
    [{ 'Tags.member.1.Key': 'x' }, 'ValidationError', /Tags.member.1.Key/],
    [{ Policy: '' }, 'MalformedPolicyDocument', /not valid JSON/],
    [{ Policy: policyOf(allow('s3:*')).padEnd(2049) }, 'MalformedPolicyDocument', /2048 characters/],
    [{ Policy: policyOf(allow('s3:*', { Resource: `arn:aws:s3:::b/${noise}` })) }, 'PackedPolicyTooLarge', /4096/],
    [{ 'PolicyArns.member.1.arn': policyArn('absent') }, 'MalformedPolicyDocument', /does not exist/],
    [{ PolicyArns: policyArn('admin') }, 'ValidationError', /is a list/],
    [eleven, 'ValidationError', /at most 10/],
    [{ Policy: 'x'.repeat(40_000) }, 'ValidationError', /at most 32768 bytes/],
    [{ Action: 'AssumeRoleWithSAML' }, 'InvalidAction', /AssumeRoleWithSAML/],
    [{ Version: '2010-05-08' }, 'InvalidAction', /2011-06-15/],
    [{}, 'SignatureDoesNotMatch', /signature/, { alter: (body) => body.replace('job', 'JOB') }],
    [{}, 'IncompleteSignature', /service must be 'sts'/, { service: 's3' }],
    [{}, 'IncompleteSignature', /region/, { region: 'eu-west-1' }],
  ];
  for (const [parameters, code, message, options] of cases) {
    const { text, outcome, field } = await assume(parameters, options);
    t.match([outcome, field('Message'), text], [code, message, /<ErrorResponse .*<Type>Sender</], message.source);
  }
  const stranger = rig.client({ accessKeyId: 'UNKNOWN', secretAccessKey: 'x' });
  t.match(await callSts(rig, stranger, 'GetCallerIdentity'), { status: 403, outcome: 'InvalidClientTokenId' });
  const { host, hostname, protocol } = new URL(rig.url);
  const request = {
    method: 'GET',
    protocol,
    hostname,
    path: '/',
    headers: { host, 'x-amz-content-sha256': 'UNSIGNED-PAYLOAD' },
  };
  const signer = await ann.config.signer();
  const list = async (signingService: string): Promise<string> =>
    outcomeOf(rig.url, { headers: (await signer.sign(request, { signingService })).headers });
  t.same(
    [await list('s3'), await list('sts')],
    ['ok', 'AuthorizationHeaderMalformed'],
    'S3 refuses a signature for STS',
  );
});

t.test('a policy can allow a role, with conditions', async (t) => {
  const Condition = { StringEquals: { 'sts:ExternalId': 'id-1', 'sts:RoleSessionName': '${aws:username}' } };
  const ben = await rig.user('ben', allow('sts:AssumeRole', { Resource: assuming('reader').RoleArn, Condition }));
  const ask = (more: Parameters): Promise<StsReply> =>
    callSts(rig, ben, 'AssumeRole', { ...assuming('reader'), ...more });
  t.equal((await ask({ RoleSessionName: 'ben' })).outcome, 'AccessDenied');
  t.equal((await ask({ ExternalId: 'id-1' })).outcome, 'AccessDenied');
  t.equal(
    await get(await clientOf(ask({ RoleSessionName: 'ben', ExternalId: 'id-1' }))),
    'none',
    'its session needs no trust',
  );
});

t.test('session policies only narrow', async (t) => {
  const outcomes = async (more: Parameters): Promise<string[]> => {
    const client = await clientOf(assume(more));
    return [await get(client), await codeOf(client.listObjectsV2({ Bucket })), await put(client)];
  };
  const denied = 'AccessDenied';
  t.same(await outcomes({ Policy: policyOf(allow(['s3:GetObject', 's3:PutObject', 'sts:GetCallerIdentity'])) }), [
    'none',
    denied,
    denied,
  ]);
  t.same(await outcomes({ Policy: policyOf(deny('s3:GetObject')), 'PolicyArns.member.1.arn': policyArn('admin') }), [
    denied,
    'none',
    denied,
  ]);
  await accounts.edit((edit) =>
    edit.putPolicy({ name: 'long', document: policyOf(allow('s3:GetObject')).padEnd(5000) }),
  );
  const client = await clientOf(assume({ 'PolicyArns.member.1.arn': policyArn('long') }));
  t.same([await get(client), await codeOf(client.listObjectsV2({ Bucket }))], ['none', denied]);
  await accounts.edit((edit) => edit.putPolicy({ name: 'long', document: policyOf(allow('s3:ListBucket')) }));
  t.equal(await get(client), denied, 'a change of a stored policy applies at once');
  await accounts.edit((edit) => edit.deletePolicy('long'));
  t.equal(await get(client), 'InvalidToken');
  t.equal(
    await put(await clientOf(callSts(rig, ann, 'GetSessionToken', { Policy: policyOf(allow('s3:GetObject')) }))),
    denied,
  );
});

t.test('every way to sign takes a token', async (t) => {
  const writer = await clientOf(callSts(rig, ann, 'GetSessionToken'));
  await writer.putObject({ Bucket, Key: 'chunked', Body: Readable.from([Buffer.from('chunks')]), ContentLength: 6 });
  const { url, fields } = await createPresignedPost(writer, { Bucket, Key: 'form' });
  const body = new FormData();
  for (const [name, value] of [...Object.entries(fields), ['file', new Blob(['x'])] as const]) body.append(name, value);
  t.equal(await outcomeOf(url, { method: 'POST', body }), 'ok');
  t.same(
    (await rig.objects.list()).filter((key) => /chunked|form/.test(key)),
    ['chunked', 'form'],
  );
  const { credentials } = await assume();
  const { accessKeyId: id, secretAccessKey: secret, sessionToken: token } = credentials;
  const v2 = (date: string): string =>
    createHmac('sha1', secret).update(`GET\n\n\n${date}\nx-amz-security-token:${token}\n/photos/a`).digest('base64');
  const date = new Date().toUTCString();
  const Expires = String(clock.now().seconds + 3600);
  const headers = { date, 'x-amz-security-token': token, authorization: `AWS ${id}:${v2(date)}` };
  t.equal(await outcomeOf(`${rig.url}/photos/a`, { headers }), 'ok');
  const query = new URLSearchParams({
    AWSAccessKeyId: id,
    Expires,
    Signature: v2(Expires),
    'x-amz-security-token': token,
  });
  for (const signed of [`${rig.url}/photos/a?${query.toString()}`, await presign(rig.client(credentials))]) {
    t.equal(await outcomeOf(signed), 'ok');
    const { outcome, text } = await replyOf(await fetch(signed.replace('/a?', '/b?')));
    t.same([outcome, text.includes(token), text.includes('[token]')], ['SignatureDoesNotMatch', false, true]);
  }
  t.equal(
    await get(rig.client({ accessKeyId: id, secretAccessKey: secret })),
    'InvalidAccessKeyId',
    'the key needs its token',
  );
  t.equal(await get(rig.client({ ...credentials, secretAccessKey: 'secret of ann' })), 'SignatureDoesNotMatch');
  t.equal(
    await get(rig.client({ ...credentials, sessionToken: (await assume()).credentials.sessionToken })),
    'InvalidToken',
  );
  t.equal(
    await get(rig.client({ accessKeyId: ANN, secretAccessKey: 'secret of ann', sessionToken: token })),
    'InvalidToken',
  );
});

t.test('a revocation ends a session and its URLs on the next request', async (t) => {
  const user = must(accounts.user('ann'), 'ann exists');
  const role = { ...reader, name: 'reader', trustedGroups: [] };
  await accounts.edit((edit) => edit.putGroup({ name: 'staff', policies: [] }));
  const revocations: Record<string, (edit: AccountEdit) => unknown> = {
    'disabling the key': (edit) => edit.changeKey(ANN, { disabled: true }),
    'the expiry of the key': (edit) => edit.changeKey(ANN, { expiresSeconds: clock.now().seconds }),
    'replacing the key': (edit) => edit.addKey({ ...edit.deleteKey(ANN) }),
    'disabling the user': (edit) => edit.putUser({ ...user, groups: ['staff'], disabled: true }),
    'deleting the key': (edit) => edit.deleteKey(ANN),
    'leaving the trusted group': (edit) => edit.putUser(user),
    'removing the trust': (edit) => edit.putRole({ ...role, trustedUsers: [] }),
    'deleting the role': (edit) => edit.deleteRole('reader'),
    'replacing the role': (edit) => {
      edit.deleteRole('reader');
      edit.putRole(role);
    },
  };
  for (const [name, revoke] of Object.entries(revocations)) {
    await rig.user('ann', 'write-only');
    await accounts.edit((edit) => {
      edit.changeKey(ANN, { disabled: false, expiresSeconds: undefined });
      edit.putUser({ ...user, groups: ['staff'] });
      edit.putRole({ ...role, trustedUsers: [], trustedGroups: ['staff'] });
    });
    const client = await clientOf(assume());
    const url = await presign(client);
    const before = [await get(client), await outcomeOf(url)];
    await accounts.edit(revoke);
    t.same([...before, await get(client), await outcomeOf(url)], ['none', 'ok', 'InvalidToken', 'InvalidToken'], name);
  }
});

t.test('a token cannot be damaged or altered', async (t) => {
  const { accessKeyId: id, sessionToken: token } = (await assume({ Policy: policyOf(allow('s3:ListBucket')) }))
    .credentials;
  const keyring = new Keyring(accounts);
  const find = (text: string): string => {
    try {
      return keyring.find({ id, token: text }, clock.now().seconds).identity.user.name;
    } catch (error) {
      return String((error as { s3Code?: string }).s3Code);
    }
  };
  t.equal(find(token), 'ann', 'a new server accepts it');
  const random = seededRandom(Number(process.env.SEED ?? 1));
  const damaged = Array.from({ length: 3000 }, () => mutate(random, Buffer.from(token)).toString('latin1'));
  t.same(new Set(damaged.filter((text) => text !== token && text !== '').map(find)), new Set(['InvalidToken']));
  const [keyPart, packed = '', mac] = token.split('.');
  const claims = {
    ...(JSON.parse(inflateRawSync(Buffer.from(packed, 'base64url')).toString()) as object),
    policy: undefined,
  };
  t.equal(find([keyPart, deflateRawSync(JSON.stringify(claims)).toString('base64url'), mac].join('.')), 'InvalidToken');
  const opened = must(openToken(accounts, token), 'the token is valid');
  t.equal(
    find(issueToken({ ...opened.key, tokenSecret: opened.key.secret }, opened.claims).text),
    'InvalidToken',
    "the key's secret",
  );
  const old = { ...opened.key, tokenSecret: '' };
  t.equal(openToken({ accessKey: () => old }, token), undefined);
  const restore = t.capture(rig.served.accounts, 'accessKey', () => old).restore;
  t.match((await assume()).field('Message'), /too old.*ostraka key rotate/);
  restore();
});

t.test('the audit log names the role, and holds no credentials', async (t) => {
  const { credentials } = await assume({ RoleSessionName: 'audited' });
  await get(rig.client(credentials));
  await assume({ ...assuming('absent'), RoleSessionName: 'audited' });
  const lines = (): object[] =>
    ended.map((request) => requestLine(request, '', () => 'alice')).filter(({ session }) => session === 'audited');
  await until(() => lines().length === 3);
  const common = { user: 'ann', access_key: ANN, role: 'reader', session_key: credentials.accessKeyId, result: 'ok' };
  const refused = { operation: 'AssumeRole', role: 'absent', result: 'denied', reason: 'the role does not exist' };
  t.match(lines(), [{ ...common, operation: 'AssumeRole' }, { ...common, operation: 'GetObject' }, refused]);
  t.notOk(
    [credentials.secretAccessKey, credentials.sessionToken].some((secret) => JSON.stringify(lines()).includes(secret)),
  );
});

t.test('STS is subject to the limits on load', async (t) => {
  const frozen = { ...clock, monotonicMs: () => 0 };
  const limited = await AccessRig.open(t, { clock: frozen, limits: { key_rate: 1 } });
  const client = await limited.user('ann');
  let reply = await callSts(limited, client, 'GetCallerIdentity');
  t.equal(reply.outcome, 'ok');
  for (let i = 0; i < 100 && reply.outcome === 'ok'; i++) reply = await callSts(limited, client, 'GetCallerIdentity');
  t.match(reply, { status: 503, outcome: 'Throttling' });
});
