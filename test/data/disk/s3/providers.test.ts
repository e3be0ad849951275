/**
 * Uses mocks of the hosted stores as a disk, for a backup and as a target of replication. A mock is a proxy before an
 * in-memory pool, with the differences that the provider's documentation or its users describe.
 */
import { randomBytes } from 'node:crypto';
import t, { type Test } from 'tap';
import { must } from '../../../../src/base/assert.js';
import { systemClock, systemRandom } from '../../../../src/base/async/clock.js';
import { MigrationSource } from '../../../../src/copies/migration/source.js';
import { ReplicationDestination } from '../../../../src/copies/targets/destination.js';
import { tryStore } from '../../../../src/data/disk/object/store-trial.js';
import { connectS3 } from '../../../../src/data/disk/s3/connect.js';
import { describeStoreRefusal, isTransient } from '../../../../src/data/disk/s3/failures.js';
import type { VersionCursor, VersionedClient } from '../../../../src/data/disk/s3/versioned-client.js';
import { KEY, ServerRig } from '../../../frontend/s3/server-rig.js';
import { type Answer, type Exchange, FaultyProxy, s3Error } from './faulty-proxy.js';

type Quirk = (exchange: Exchange) => Answer | undefined;

const credentials = { accessKeyId: KEY.id, secretAccessKey: KEY.secret };
const LARGE = randomBytes(300_000);
const NOT_IMPLEMENTED = s3Error(501, 'NotImplemented');

const queryOf = (url: string): URLSearchParams => new URLSearchParams(url.split('?')[1]);
const xml = (root: string, content: string): Answer => ({ status: 200, body: `<${root}>${content}</${root}>` });

function onCall(names: readonly string[], answer: Answer): Quirk {
  return ({ url }) => (names.some((name) => queryOf(url).has(name)) ? answer : undefined);
}

function onHeader(pattern: RegExp, answer: Answer): Quirk {
  return ({ headers }) => (Object.keys(headers).some((name) => pattern.test(name)) ? answer : undefined);
}

const lifecycle = (rule: string): Quirk => onCall(['lifecycle'], xml('LifecycleConfiguration', `<Rule>${rule}</Rule>`));
const needsUserAgent: Quirk = ({ headers }) => (headers['user-agent'] ? undefined : { status: 403, body: '<html/>' });
const ignoresCondition: Quirk = ({ headers }) => void delete headers['if-none-match'];

function compliance(deletes: boolean): Quirk {
  const content = `<Status>enabled</Status><DeleteAfterRetention>${deletes}</DeleteAfterRetention>`;
  return onCall(['compliance'], xml('BucketComplianceConfiguration', content));
}

interface Provider {
  readonly quirks: readonly Quirk[];
  readonly server?: string;
  readonly isVersioned?: boolean;
  readonly lacksConditions?: boolean;
}

const PROVIDERS = {
  // https://github.com/nocodb/nocodb/issues/10942, https://github.com/sathinduga/obsidian-s3-sync-and-backup/issues/78
  'Backblaze B2': {
    quirks: [
      onHeader(/^x-amz-(sdk-)?checksum-/, s3Error(400, 'InvalidArgument')),
      onHeader(/^if-none-match$/, NOT_IMPLEMENTED),
    ],
    isVersioned: true,
    lacksConditions: true,
  },
  // https://developers.cloudflare.com/r2/api/s3/api/
  'Cloudflare R2': {
    quirks: [
      onCall(['versioning', 'versions', 'object-lock', 'tagging'], NOT_IMPLEMENTED),
      onHeader(/^x-amz-(checksum-crc32|tagging)$/, NOT_IMPLEMENTED),
    ],
  },
  // https://cloud.google.com/storage/docs/xml-api/get-bucket-lifecycle
  // https://github.com/aws/aws-sdk-java-v2/pull/6055
  'Google Cloud Storage': {
    quirks: [
      ignoresCondition,
      onCall(['delete'], s3Error(400, 'NotImplemented')),
      onHeader(/^x-amz-(sdk-)?checksum-/, s3Error(400, 'ExcessHeaderValues')),
      lifecycle('<Action><SetStorageClass>ARCHIVE</SetStorageClass></Action><Condition><Age>9</Age></Condition>'),
    ],
    lacksConditions: true,
  },
  // https://docs.wasabi.com/apidocs/compliance-policy
  Wasabi: { quirks: [compliance(false)], server: 'WasabiS3/7' },
  // https://docs.hetzner.com/storage/object-storage/supported-actions/
  Hetzner: { quirks: [onCall(['intelligent-tiering', 'restore', 'attributes'], NOT_IMPLEMENTED)] },
} as const satisfies Record<string, Provider>;

/** @param first take the place of the provider's own answers */
async function open(t: Test, { quirks, server = 'mock', isVersioned }: Provider, ...first: Quirk[]) {
  const rig = await ServerRig.open(t);
  if (isVersioned === true) await rig.objects.store.buckets.setVersioning(rig.objects.bucket, { state: 'enabled' });
  const proxy = await FaultyProxy.start(t, rig.server.url);
  proxy.always = async (exchange) => {
    const own = [needsUserAgent, ...first, ...quirks].map((quirk) => quirk(exchange)).find(Boolean);
    const answer = own ?? (await exchange.forward());
    return { ...answer, headers: { ...answer.headers, server } };
  };
  const address = `s3://photos/nas?endpoint=${proxy.endpoint}`;
  const client = await connectS3(address, 60_000, credentials);
  t.teardown(() => client.close());
  return { rig, proxy, address, client };
}

async function allVersions(client: VersionedClient): Promise<string[]> {
  const found: string[] = [];
  let from: VersionCursor | undefined;
  do {
    const { versions, next } = await client.versions.list('', from);
    found.push(...versions.map(({ key, version }) => `${key} ${version}`));
    from = next;
  } while (from !== undefined);
  return found;
}

for (const [name, provider] of Object.entries<Provider>(PROVIDERS)) {
  const { isVersioned = false, lacksConditions = false } = provider;

  t.test(`${name} holds the objects of a backup`, async (t) => {
    const { client } = await open(t, provider);
    t.match(await client.versions.protection(), { isVersioned, hasLock: false });
    const objects = { 'ostraka-backup.1': Buffer.from('header'), 'packs/1': LARGE };
    for (const [key, content] of Object.entries(objects)) {
      await client.create(key, [content], { needsChecksum: true });
      t.ok(content.equals(await client.read(key)), key);
    }
    t.same(await client.risks?.(), []);
    if (isVersioned) {
      const { versions } = await client.versions.list('');
      for (const { key, version } of versions) await client.versions.delete(key, version);
      t.same(await allVersions(client), []);
    } else {
      await client.delete(Object.keys(objects));
    }
    t.same((await client.list({ prefix: '' })).objects, []);
  });

  t.test(`${name} serves as a disk`, async (t) => {
    const freesSpace = isVersioned ? [lifecycle('<Status>Enabled</Status><NoncurrentVersionExpiration/>')] : [];
    const { client } = await open(t, provider, ...freesSpace);
    const warnings = await tryStore(client, systemRandom);
    t.same(
      warnings.map((warning) => warning.includes('ignores conditional writes')),
      lacksConditions ? [true] : [],
    );
  });

  t.test(`${name} takes a replica, and serves a migration`, async (t) => {
    const { rig, proxy, address } = await open(t, provider);
    const { store, bucket } = rig.objects;
    const destination = new ReplicationDestination(address, undefined, credentials, systemClock);
    t.teardown(() => destination.close());
    t.equal(await destination.isVersioned(), isVersioned);
    await rig.objects.put('a', LARGE, { metadata: new Map([['tags', 'a=b']]) });
    const reader = must(await store.open(bucket, 'a'), 'it exists');
    const id = await destination.put(reader, undefined);
    const lacks = await destination.update(reader.info, id, { hasLocks: false, isNew: true });
    await reader.close();
    t.same(lacks, name === 'Cloudflare R2' ? ['tags'] : []);

    const closing = new AbortController();
    t.teardown(() => closing.abort());
    const source = await MigrationSource.open({ from: proxy.endpoint, credentials }, systemClock, closing.signal);
    t.ok(LARGE.equals(await source.bytes({ path: '/photos/nas/a' })));
  });
}

t.test("Google's rule that deletes objects is a certain risk, and bars a disk", async (t) => {
  const rule = lifecycle('<Action><Delete/></Action><Condition><Age>30</Age></Condition>');
  const { client } = await open(t, PROVIDERS['Google Cloud Storage'], rule);
  t.match(await client.risks?.(), [{ isCertain: true, message: /rule number 1 expires/ }]);
  await t.rejects(tryStore(client, systemRandom), { code: 'ENOTSUP', message: /rule number 1 expires/ });
});

t.test('a rule that cannot be understood warns for a backup and for a disk', async (t) => {
  const { client } = await open(t, PROVIDERS.Hetzner, lifecycle('<Status>Enabled</Status><Shred/>'));
  t.match(await client.risks?.(), [{ isCertain: false, message: /cannot be understood \(it has "Shred"\)/ }]);
  t.match(await tryStore(client, systemRandom), [/cannot be understood/]);
});

t.test('Intelligent-Tiering that archives is a risk, unless the store lacks the feature', async (t) => {
  const rule = lifecycle(
    '<Status>Enabled</Status><Transition><StorageClass>INTELLIGENT_TIERING</StorageClass></Transition>',
  );
  const cold =
    '<IntelligentTieringConfiguration><Id>cold</Id><Status>Enabled</Status></IntelligentTieringConfiguration>';
  const amazon = await open(t, { quirks: [rule, onCall(['intelligent-tiering'], xml('Output', cold))] });
  t.match(await amazon.client.risks?.(), [{ isCertain: true, message: /configuration "cold" archives/ }]);
  const hetzner = await open(t, PROVIDERS.Hetzner, rule);
  t.same(await hetzner.client.risks?.(), []);
});

t.test("Wasabi's deletion after retention is a certain risk, and bars a disk", async (t) => {
  const { client } = await open(t, PROVIDERS.Wasabi, compliance(true));
  t.match(await client.risks?.(), [{ isCertain: true, message: /compliance mode deletes/ }]);
  await t.rejects(tryStore(client, systemRandom), { code: 'ENOTSUP', message: /compliance mode deletes/ });
});

t.test("Backblaze's caps are not blamed on the credentials", async (t) => {
  const { client, proxy } = await open(t, PROVIDERS['Backblaze B2']);
  const denial = (message: string) => () => ({
    ...xml('Error', `<Code>AccessDenied</Code><Message>${message}</Message>`),
    status: 403,
  });
  proxy.next(denial('Cannot upload files, storage cap exceeded.'), denial('Download bandwidth cap exceeded.'));
  await t.rejects(client.create('a', [LARGE]), { code: 'ENOSPC', hint: /Raise the cap/ });
  await t.rejects(client.read('a'), { code: 'EACCES', hint: /Raise the cap/ });
});

t.test('a store that keeps reporting an incomplete body may be full', async (t) => {
  const refusal = describeStoreRefusal(400, 'IncompleteBody', 'You did not provide the number of bytes.', 'store');
  t.match(refusal, { code: 'EIO', message: /may be full \(IncompleteBody/, hint: /free space/ });
  t.ok(isTransient(refusal), 'the request is repeated');
});

/** Lists pairs of a key and a generation, three on a page. */
function googleVersions(all: readonly string[]): Quirk {
  return ({ url, headers }) => {
    const query = queryOf(url);
    if (!query.has('versions')) return undefined;
    const isLikeS3 = headers['x-amz-interop-list-objects-format'] === 'enabled';
    const idName = isLikeS3 ? 'VersionId' : 'Generation';
    const start = all.indexOf(`${query.get('key-marker')?.slice('nas/'.length)} ${query.get('version-id-marker')}`) + 1;
    const page = all.slice(start, start + 3).map((pair) => pair.split(' '));
    const entries = page.map(([key, id]) => `<Version><Key>nas/${key}</Key><${idName}>${id}</${idName}></Version>`);
    const [lastKey, lastId] = page.at(-1) ?? [];
    const next = `<NextKeyMarker>nas/${lastKey}</NextKeyMarker><Next${idName}Marker>${lastId}</Next${idName}Marker>`;
    const content = `<IsTruncated>${start + 3 < all.length}</IsTruncated>${next}${entries.join('')}`;
    return xml(isLikeS3 ? 'ListVersionsResult' : 'ListBucketResult', content);
  };
}

t.test("Google's versions are listed with their ids, newest first, also across pages", async (t) => {
  const google = PROVIDERS['Google Cloud Storage'];
  const { client } = await open(t, google, googleVersions(['a 9', 'a 10', 'b 1', 'b 2', 'c 3', 'd 4', 'd 5']));
  t.same(await allVersions(client), ['a 10', 'a 9', 'b 2', 'b 1', 'c 3', 'd 5', 'd 4']);
  const crowded = await open(t, google, googleVersions(['a 1', 'a 2', 'a 3', 'a 4']));
  await t.rejects(allVersions(crowded.client), { code: 'EIO', message: /more versions than one page/ });
});

t.test('a listing of objects does not pass for one without versions', async (t) => {
  const listing = xml('ListBucketResult', '<IsTruncated>false</IsTruncated><Contents><Key>nas/a</Key></Contents>');
  const { client } = await open(t, PROVIDERS.Hetzner, onCall(['versions'], listing));
  await t.rejects(allVersions(client), { code: 'EIO', message: /valid listing of versions/ });
});
