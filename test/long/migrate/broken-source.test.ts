/**
 * Migrates from a server that has one kind of broken answer for each bucket. None may end the daemon, or pass for a
 * success.
 */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import t from 'tap';
import { migrate } from '../../copies/migration/support.js';
import { S3Pool } from '../../support/s3-pool.js';

const CONTENT = 'hello';
const MD5 = createHash('md5').update(CONTENT).digest('hex');
const ENTRY = { Key: 'a', VersionId: 'v', LastModified: '2020-01-01T00:00:00Z', ETag: MD5, Size: '5' };

interface Quirk {
  readonly entry?: Partial<Record<keyof typeof ENTRY | 'StorageClass', string>>;
  readonly headers?: Readonly<Record<string, string>>;
  /** The answers to the requests with these parameters. */
  readonly documents?: Readonly<Record<string, string>>;
  readonly answer?: (request: IncomingMessage, response: ServerResponse) => void;
}

const xml = (name: string, ...children: readonly string[]): string => `<${name}>${children.join('')}</${name}>`;
const fields = (given: object): string[] => Object.entries(given).map(([name, value]) => xml(name, String(value)));
const locking = (rule: object): Record<string, string> => ({
  'object-lock': xml(
    'ObjectLockConfiguration',
    xml('ObjectLockEnabled', 'Enabled'),
    xml('Rule', xml('DefaultRetention', ...fields(rule))),
  ),
});
const lifecycle = (rule: string): Quirk => ({
  documents: { lifecycle: xml('LifecycleConfiguration', xml('Rule', xml('Status', 'Enabled'), xml('Filter'), rule)) },
});
const retained = (until: string) => ({
  'x-amz-object-lock-mode': 'COMPLIANCE',
  'x-amz-object-lock-retain-until-date': until,
});
const policy = (text: string): Quirk => ({ documents: { policy: text } });
const grant = xml('Grant', xml('Grantee', xml('URI', 'http://acs.amazonaws.com/groups/global/AllUsers')));

/** These are odd, but can be copied. */
const COPIED: Readonly<Record<string, Quirk>> = {
  sound: {},
  'key-with-nul': { entry: { Key: 'a%00b' } },
  'key-of-slashes': { entry: { Key: '//../' } },
  'first-time': { entry: { LastModified: '0000-01-01T00:00:00Z' } },
  'last-time': { entry: { LastModified: '9999-12-31T23:59:59.999Z' } },
  'odd-id': { entry: { VersionId: '%\n &amp;🙂' } },
  'odd-checksum': { headers: { 'x-amz-checksum-crc64nvme': '%%%' } },
  'odd-etag': { entry: { ETag: '*:%' } },
  'parts-unknown': { entry: { ETag: `${MD5}-99999999999999999999` } },
  'last-retention': { documents: locking({}), headers: retained('9999-12-31T23:59:59.999Z') },
};

const REPORTED: Readonly<Record<string, Quirk>> = {
  'key-not-text': { entry: { Key: '%ff' } },
  'key-too-long': { entry: { Key: 'k'.repeat(5000) } },
  'id-too-long': { entry: { VersionId: 'ü'.repeat(10_000) } },
  'size-huge': { entry: { Size: String(Number.MAX_SAFE_INTEGER) } },
  'size-small': { entry: { Size: '0' } },
  'size-large': { entry: { Size: '6' } },
  'size-fraction': { entry: { Size: '1.5' } },
  'no-etag': { entry: { ETag: '' } },
  'odd-class': { entry: { StorageClass: '__proto__' } },
  'much-metadata': { headers: { 'x-amz-meta-a': 'v'.repeat(100_000) } },
  'long-metadata-name': { headers: { [`x-amz-meta-${'n'.repeat(300)}`]: 'v' } },
  'missing-metadata': { headers: { 'x-amz-missing-meta': '1' } },
  'lock-without-bucket': { headers: retained('2999-01-01T00:00:00Z') },
  'odd-retention': { documents: locking({}), headers: retained('soon') },
  'endless-default': { documents: locking({ Days: 'Infinity' }) },
  'odd-default': { documents: locking({ Mode: 'COMPLIANCE', Days: 'many' }) },
  'object-acl': { documents: { acl: xml('AccessControlPolicy', xml('AccessControlList', grant)) } },
  'policy-not-json': policy('{'),
  'policy-null': policy('null'),
  'policy-statements': policy('{"Statement":[null,1,[],{"Action":[{}],"Condition":null,"Principal":null}]}'),
  'policy-deep': policy(`{"Statement":${'['.repeat(9000)}${']'.repeat(9000)}}`),
  'policy-deeper': policy(`{"Statement":[{"Condition":${'['.repeat(500_000)}${']'.repeat(500_000)}}]}`),
  'lifecycle-days': lifecycle(xml('Expiration', xml('Days', '1e400'))),
  'lifecycle-date': lifecycle(xml('Expiration', xml('Date', '+999999-01-01'))),
  'empty-cors-rule': { documents: { cors: xml('CORSConfiguration', xml('CORSRule')) } },
  'part-without-length': {
    entry: { ETag: `${MD5}-1` },
    answer({ method }, response) {
      if (method === 'HEAD') response.writeHead(200, { 'x-amz-mp-parts-count': '1', 'content-length': '5' });
      else response.write(CONTENT);
      response.end();
    },
  },
  redirect: { answer: (_, response) => response.writeHead(307, { location: '/sound/a' }).end() },
  upgrade: { answer: (_, response) => response.writeHead(101, { connection: 'upgrade', upgrade: 'other' }).end() },
};

const QUIRKS = { ...COPIED, ...REPORTED };
let isMinio = false;

const server = createServer({ maxHeaderSize: 2 ** 20 }, (request, response) => {
  const [path = '', text] = (request.url ?? '').split('?');
  const query = new URLSearchParams(text);
  const name = path.split('/')[1] ?? '';
  const { entry, headers, documents, answer } = QUIRKS[name] ?? {};
  const all: Record<string, string> = {
    versioning: xml('VersioningConfiguration', xml('Status', 'Enabled')),
    versions: xml('ListVersionsResult', xml('EncodingType', 'url'), xml('Version', ...fields({ ...ENTRY, ...entry }))),
    'list-type': xml(
      'ListBucketResult',
      xml('EncodingType', 'url'),
      xml('Contents', ...fields({ ...ENTRY, ...entry })),
    ),
    ...documents,
  };
  const asked = [...query.keys()].filter((each) => each !== 'versionId' && each !== 'partNumber');
  const document = asked.map((each) => all[each]).find((each) => each !== undefined);
  if (isMinio) response.setHeader('server', 'MinIO');
  if (document !== undefined) response.end(document);
  else if (asked.length > 0) response.writeHead(501).end();
  else if (answer !== undefined) answer(request, response);
  else response.writeHead(200, { ...headers, 'content-length': CONTENT.length }).end(CONTENT);
}).listen(0, '127.0.0.1');
await once(server, 'listening');
t.teardown(() => server.close().closeAllConnections());
const from = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
const { pool } = await S3Pool.create(t, { mounted: false, disks: 3 });

for (const round of ['a first run', 'a second run, from a MinIO']) {
  await t.test(round, async (t) => {
    const keys = { accessKeyId: 'dummy', secretAccessKey: 'dummy' };
    const { buckets, problems, refused } = await migrate(
      pool,
      from,
      keys,
      '--delete',
      '--bucket',
      Object.keys(QUIRKS).join(','),
    );
    t.strictSame(refused, []);
    t.strictSame(
      Object.keys(QUIRKS).filter((name) => buckets[name]?.state === 'complete'),
      [...Object.keys(COPIED), ...(isMinio ? ['missing-metadata'] : [])],
    );
    if (!isMinio) t.ok(problems.includes('object-acl/a: its ACL: grant the same with a policy'));
    isMinio = true;
    await pool.ostraka(['check', pool.name]);
  });
}
