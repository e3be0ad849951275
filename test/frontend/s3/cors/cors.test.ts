/** Tests the CORS configuration, preflight requests and the headers of responses. */
import t from 'tap';
import { DeleteBucketCorsCommand, GetBucketCorsCommand, PutBucketCorsCommand } from '@aws-sdk/client-s3';
import { ServerRig, type Reply } from '../server-rig.js';

const Bucket = 'photos';
const CORSRules = [
  {
    ID: 'site',
    AllowedHeaders: ['X-Amz-*', 'content-type'],
    AllowedMethods: ['PUT', 'GET'],
    AllowedOrigins: ['https://*.site.test', 'ab*ba'],
    ExposeHeaders: ['ETag'],
    MaxAgeSeconds: 0,
  },
  { AllowedMethods: ['HEAD'], AllowedOrigins: ['*'] },
];

t.test('CORS', async (t) => {
  const rig = await ServerRig.open(t);
  const origin = 'https://a.site.test';
  const ask = (from: string, method: string, names = '', url = '/photos/k?X-Amz-Signature=0'): Promise<Reply> =>
    rig.send('OPTIONS', url, {
      origin: from,
      'access-control-request-method': method,
      'access-control-request-headers': names,
    });
  const granted = ({ headers }: Reply): object =>
    Object.fromEntries(
      Object.entries(headers).flatMap(([name, value]) =>
        name.startsWith('access-control-') ? [[name.slice(15), value]] : [],
      ),
    );

  t.equal((await ask(origin, 'PUT')).outcome, 'AccessForbidden', 'without rules');
  await rig.client.send(new PutBucketCorsCommand({ Bucket, CORSConfiguration: { CORSRules } }));
  t.strictSame((await rig.client.send(new GetBucketCorsCommand({ Bucket }))).CORSRules, CORSRules);

  const site = {
    'allow-origin': origin,
    'allow-credentials': 'true',
    'allow-methods': 'PUT, GET',
    'expose-headers': 'ETag',
    'max-age': '0',
  };
  t.strictSame(granted(await ask(origin, 'PUT', 'x-amz-date, Content-Type')), {
    ...site,
    'allow-headers': 'x-amz-date, content-type',
  });
  t.strictSame(granted(await ask('other', 'HEAD')), { 'allow-origin': '*', 'allow-methods': 'HEAD' });
  const refused = [
    ask(origin, 'DELETE'),
    ask(origin, 'PUT', 'range'),
    ask(`${origin}.other`, 'PUT'),
    ask('aba', 'PUT'),
    ask(origin, 'PUT', '', '/absent'),
  ];
  for (const reply of await Promise.all(refused)) {
    t.strictSame([reply.outcome, granted(reply)], ['AccessForbidden', {}]);
  }
  t.equal((await rig.send('OPTIONS', '/photos', { origin })).status, 400);

  t.strictSame(granted(await rig.signed('PUT', '/photos/k', { origin }, 'x')), site);
  const denied = await rig.send('GET', '/photos/k', { origin });
  t.strictSame(
    [denied.outcome, granted(denied)],
    ['AccessDenied', site],
    'a rule grants no access, and an error has the headers too',
  );
  const foreign = await rig.signed('GET', '/photos/k', { origin: 'other' });
  t.strictSame([foreign.text, granted(foreign)], ['x', {}]);
  t.match((await rig.signed('GET', '/photos/k')).headers.vary, /^Origin/);

  const rule = (more: string): string =>
    `<CORSRule><AllowedOrigin>a</AllowedOrigin><AllowedMethod>GET</AllowedMethod>${more}</CORSRule>`;
  const invalid = [
    ['', 'MalformedXML'],
    ['<CORSRule/>', 'MalformedXML'],
    [rule('').repeat(101), 'MalformedXML'],
    [rule('<MaxAgeSeconds>-1</MaxAgeSeconds>'), 'MalformedXML'],
    [rule('<Other/>'), 'MalformedXML'],
    [rule('<AllowedMethod>PATCH</AllowedMethod>'), 'InvalidRequest'],
    [rule('<AllowedOrigin>*a*</AllowedOrigin>'), 'InvalidRequest'],
    [rule('<ExposeHeader>a&#10;b</ExposeHeader>'), 'InvalidRequest'],
    [' '.repeat(70_000), 'MaxMessageLengthExceeded'],
  ];
  for (const [rules, code] of invalid) {
    t.equal(
      (await rig.signed('PUT', '/photos?cors=', {}, `<CORSConfiguration>${rules}</CORSConfiguration>`)).outcome,
      code,
    );
  }
  t.equal((await ask(origin, 'PUT')).outcome, 200, 'the rules are unchanged');

  await rig.client.send(new DeleteBucketCorsCommand({ Bucket }));
  t.equal((await rig.signed('GET', '/photos?cors=')).outcome, 'NoSuchCORSConfiguration');
  t.equal((await ask(origin, 'PUT')).outcome, 'AccessForbidden');
});
