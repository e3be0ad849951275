/** Reads the listings of sources that behave unlike MinIO and this server. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import t, { type Test } from 'tap';
import { systemClock } from '../../../src/base/async/clock.js';
import { sourceKeys } from '../../../src/copies/migration/listings.js';
import { MigrationSource, redirected } from '../../../src/copies/migration/source.js';

function entry(kind: 'Version' | 'DeleteMarker', key: string, id: string, second: number, isLatest = false): string {
  const time = `<LastModified>2030-01-01T00:00:0${second}Z</LastModified>`;
  return `<${kind}><Key>${key}</Key><VersionId>${id}</VersionId><IsLatest>${isLatest}</IsLatest>${time}<Size>0</Size></${kind}>`;
}

function page(entries: readonly string[], next?: string): string {
  const more = next === undefined ? '' : `<IsTruncated>true</IsTruncated><NextKeyMarker>${next}</NextKeyMarker>`;
  return `<ListVersionsResult><EncodingType>url</EncodingType>${more}${entries.join('')}</ListVersionsResult>`;
}

/** Returns each key with the ids of its history. The server repeats its last answer. */
async function listed(t: Test, answers: string[]): Promise<string[]> {
  const server = createServer((_, response) => {
    response.end(answers[0]);
    if (answers.length > 1) answers.shift();
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const abort = new AbortController();
  t.teardown(() => {
    abort.abort();
    server.close();
  });
  const from = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const source = await MigrationSource.open(
    { from, credentials: { accessKeyId: 'a', secretAccessKey: 'b' } },
    systemClock,
    abort.signal,
  );
  const keys: string[] = [];
  for await (const batch of sourceKeys({ source, name: 'bucket', isVersioned: true })) {
    keys.push(...batch.map(({ key, there }) => `${key}: ${there.map(({ id }) => id).join(' ')}`));
  }
  return keys;
}

t.test('delete markers that are listed apart find their places', async (t) => {
  const markers = [entry('DeleteMarker', 'a', 'm', 2), entry('DeleteMarker', 'b', 'm', 1, true)];
  const versions = [
    entry('Version', 'a', 'new', 3, true),
    entry('Version', 'a', 'old', 1),
    entry('Version', 'b', 'old', 1),
  ];
  t.strictSame(await listed(t, [page([...markers, ...versions])]), ['a: old m new', 'b: old m']);
  t.strictSame(await listed(t, [page([...versions, ...markers])]), ['a: old m new', 'b: old m']);
});

t.test('a history is joined across pages, also past an empty one and a repeated version', async (t) => {
  const [newest, middle, oldest] = ['3', '2', '1'].map((id) => entry('Version', 'a+%2B', id, 1, id === '3'));
  const pages = [
    page([newest ?? '', middle ?? ''], 'x'),
    page([], 'y'),
    page([middle ?? '', oldest ?? '', entry('Version', 'b', '1', 1, true)]),
  ];
  t.strictSame(await listed(t, pages), ['a +: 1 2 3', 'b: 1']);
});

t.test('a listing goes on however the source spells that', async (t) => {
  for (const flag of ['<IsTruncated> True </IsTruncated>', '']) {
    const first = page([entry('Version', 'a', '1', 1)], 'a').replace('<IsTruncated>true</IsTruncated>', flag);
    t.strictSame(await listed(t, [first, page([entry('Version', 'b', '1', 1)])]), ['a: 1', 'b: 1']);
  }
});

t.test('a listing that is endless or malformed fails', async (t) => {
  await t.rejects(listed(t, [page([entry('Version', 'a', '1', 1)], 'a')]), /does not advance/);
  await t.rejects(listed(t, ['<html></html>']), /no valid ListVersionsResult/);
  await t.rejects(listed(t, [page(['<Version><Key>a</Key></Version>'])]), /without a key, a time or a size/);
  await t.rejects(listed(t, [page([], 'a').replace('true', 'maybe')]), /neither true nor false/);
});

t.test('the latest version is last and times order the others, whatever the order of the listing', async (t) => {
  const entries = [
    entry('Version', 'a', 'old', 1),
    entry('Version', 'a', 'new', 3),
    entry('Version', 'a', 'null', 3, true),
  ];
  t.strictSame(await listed(t, [page(entries)]), ['a: old new null']);
});

t.test('a redirect is followed only within the domain of the source', async (t) => {
  const to = (from: string, host: string) =>
    redirected(new URL(from), { bucket: 'b', region: 'eu-west-1', host })?.origin;
  t.equal(to('https://s3.amazonaws.com', 'b.s3.amazonaws.com'), 'https://s3.eu-west-1.amazonaws.com');
  t.equal(to('https://s3.store.example', 'b.s3.eu.store.example'), 'https://s3.eu.store.example');
  t.equal(to('http://127.0.0.1:1', '127.0.0.1:2'), 'http://127.0.0.1:2');
  for (const host of ['other.example', 'nostore.example', 'a.store.example@other.example']) {
    t.equal(to('https://s3.store.example', host), undefined);
  }
  t.equal(to('https://store.example', 'other.example'), undefined);
});
