/** What `ObjectClient` promises, checked against a real store. */
import { randomBytes } from 'node:crypto';
import { appendFile } from 'node:fs/promises';
import type { Test } from 'tap';
import type { StoreListOptions } from '../../../../src/data/disk/object/object-client.js';
import { connectS3 } from '../../../../src/data/disk/s3/connect.js';
import { BUCKET, credentialsFile, type TestStore } from './test-store.js';
import { freePort } from '../../../support/ports.js';

export async function checkClient(t: Test, store: TestStore): Promise<void> {
  const client = await connectS3(store.address('suite/one'));
  t.teardown(() => {
    client.close();
  });
  for (const bytes of [0, 1000, 1_500_000]) {
    const key = `size/${bytes}`;
    const data = randomBytes(bytes);
    await client.create(key, [data.subarray(0, 100), Buffer.alloc(0), data.subarray(100)]);
    await client.create(key, [data]);
    await t.rejects(client.create(key, [randomBytes(bytes || 1)]), { code: 'EEXIST' }, 'other content is refused');
    t.ok(data.equals(await client.read(key)), `${bytes} bytes`);
    for (const [offset = 0, count = 0] of [
      [0, 0],
      [7, 900],
      [990, 100_000],
      [bytes, 5],
      [bytes + 9, 5],
    ]) {
      // prettier-ignore
      t.ok(data.subarray(offset, offset + count).equals(await client.read(key, { offset, bytes: count })), `${count} at ${offset}`);
    }
  }
  await t.rejects(client.read('missing'), { code: 'ENOENT' });

  const keys = ['l/a', 'l/b/1', 'l/b/2', 'l/c', 'l/d/1', 'l/e'];
  await Promise.all(keys.map((key) => client.create(key, [Buffer.from(key)])));
  const listed = async (options: Partial<StoreListOptions>): Promise<string[]> => {
    const found: string[] = [];
    let token: string | undefined;
    do {
      const page = await client.list({ prefix: 'l/', limit: 2, token, ...options });
      found.push(...page.objects.map(({ key }) => key), ...page.prefixes);
      token = page.next;
    } while (token !== undefined);
    return found.sort();
  };
  t.same(await listed({}), keys);
  t.same(await listed({ delimited: true }), ['l/a', 'l/b/', 'l/c', 'l/d/', 'l/e']);
  t.same(await listed({ after: 'l/c' }), ['l/d/1', 'l/e']);
  await client.delete(['l/a']);
  await client.delete(['l/a']);
  await client.delete(['l/b/1', 'l/b/2', 'l/none', 'l/c']);
  t.same([...(await store.objects('suite/one/l/')).keys()], ['suite/one/l/d/1', 'suite/one/l/e']);

  await appendFile(credentialsFile, '[wrong]\naws_access_key_id=WRONG\naws_secret_access_key=wrong\n');
  const good = store.address('suite');
  for (const [address, code, message] of [
    [good.replace(BUCKET, 'absent'), 'ENXIO', /bucket does not exist/],
    [good.replace(/profile=.*/, 'profile=wrong'), 'EACCES', /refused access/],
    [good.replace(/profile=.*/, 'profile=unknown'), 'EACCES', /no credentials .* "unknown"/],
    [good.replace(/&profile=.*/, ''), 'EACCES', /no credentials .* "default"/],
    [store.address('suite', `http://127.0.0.1:${await freePort()}`), 'ENOTCONN', /cannot be reached/],
  ] as const) {
    const failing = await connectS3(address);
    await t.rejects(failing.list({ prefix: '' }), { code, message });
    failing.close();
  }
}
