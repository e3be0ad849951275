/** Tests `ostraka versions` and the versioning options of `ostraka bucket` on a mounted pool. */
import { mkdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { DeleteObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import { exists } from '../../support/pool.js';
import type { RunResult } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';
import { longOnly } from '../../support/tier.js';
import { randomFile, sha256 } from '../../support/tree.js';
import type { VersionReport } from '../../../src/admin/versions/operations.js';

const s3 = await S3Pool.create(t);
const { pool, client } = s3;
const { name } = pool;
const refused = (...args: readonly string[]): Promise<RunResult> => pool.ostraka(args, { mayFail: true });
const versionsOf = async (path: string): Promise<VersionReport[]> =>
  ((await pool.json(['versions', path])) as { versions: VersionReport[] }).versions;

await mkdir(pool.scratch());
await pool.ostraka(['bucket', 'create', name, 'docs', '--versioning']);

t.test('a file is restored after its directory was deleted', async (t) => {
  const file = pool.at('docs/für/plan');
  await mkdir(pool.at('docs/für'));
  const digest = await randomFile(file, 1_200_000);
  await writeFile(file, 'second');
  await rm(pool.at('docs/für'), { recursive: true });
  const versions = await versionsOf(file);
  t.match(versions, [
    { key: 'für/plan', delete_marker: true, latest: true },
    { size: 6, latest: false },
    { size: 1_200_000 },
  ]);
  t.equal(versions.length, 3);
  const first = versions[2]?.id ?? '';
  await pool.ostraka(['versions', file, '--restore', first, '--to', pool.scratch('copy')]);
  t.equal(await sha256(pool.scratch('copy')), digest);
  t.notOk(await exists(file));
  await pool.ostraka(['versions', file, '--restore', first]);
  t.equal(await sha256(file), digest);
});

t.test('the operator locks a bucket', async (t) => {
  t.match(await pool.json(['bucket', 'set', name, 'docs', '--object-lock', '--retention', '2y']), {
    versioning: 'enabled',
    object_lock: { default_retention: { mode: 'governance', days: null, years: 2 }, bypass: 'admins' },
  });
  const { VersionId = '' } = await client.send(new PutObjectCommand({ Bucket: 'docs', Key: 'locked', Body: 'x' }));
  t.match(
    (await pool.ostraka(['versions', pool.at('docs')])).stdout,
    new RegExp(`${VersionId} +locked [^]*governance until`),
  );
  t.match(await refused('versions', pool.at('docs/locked'), '--delete', VersionId), {
    stderr: /retained in governance mode/,
  });
  await pool.ostraka(['versions', pool.at('docs/locked'), '--delete', VersionId, '--bypass-governance']);
  t.notOk(await exists(pool.at('docs/locked')));
});

t.test('long lists, odd keys and sparse files', { skip: longOnly }, async (t) => {
  await pool.ostraka(['bucket', 'create', name, 'many', '--versioning']);
  const put = (Key: string, Body: string): Promise<unknown> =>
    client.send(new PutObjectCommand({ Bucket: 'many', Key, Body }));
  for (let count = 0; count < 230; count++) await put('a//b', 'x'.repeat(count + 1));
  await client.send(new DeleteObjectCommand({ Bucket: 'many', Key: 'a//b' }));
  const sizes = [null, ...Array.from({ length: 230 }, (_, index) => 230 - index)];
  for (const path of ['many', 'many/.s3-keys/a._._b']) {
    t.same(
      (await versionsOf(pool.at(path))).map(({ size }) => size),
      sizes,
    );
  }
  const file = pool.at('many/zeros');
  await writeFile(file, Buffer.alloc(3_000_000));
  const [{ id = '', modified_at: modified } = {}] = await versionsOf(file);
  await mkdir(pool.scratch('into'));
  await pool.ostraka(['versions', file, '--restore', id, '--to', pool.scratch('into')]);
  const copy = await stat(pool.scratch('into/zeros'));
  t.same([copy.size, copy.blocks, Math.floor(copy.mtimeMs / 1000)], [3_000_000, 0, modified]);
  await pool.ostraka(['versions', file, '--delete', id]);
  t.notOk(await exists(file));
});

t.test('bad input is refused, and changes nothing', { skip: longOnly }, async (t) => {
  await pool.ostraka(['bucket', 'create', name, 'plain']);
  const file = pool.at('docs/für/plan');
  const taken = pool.scratch('taken');
  await writeFile(taken, 'kept');
  const [latest = '', marker = ''] = (await versionsOf(file)).map(({ id }) => id);
  const set = ['bucket', 'set', name];
  const cases: [string[], RegExp][] = [
    [['versions', pool.at('outside')], /not in a bucket/],
    [['versions', pool.at('plain/a')], /keeps no versions/],
    [['versions', pool.at('docs/never/was')], /has no versions/],
    [['versions', taken], /not on an Ostraka pool/],
    [['versions', ''], /no such file/i],
    [['versions', file, '--restore', 'abc'], /no version "abc"/],
    [['versions', file, '--restore', marker], /delete marker/],
    [['versions', file, '--restore', latest, '--to', taken], /exists/],
    [['versions', file, '--to', taken], /needs option '--restore/],
    [[...set, 'plain'], /give an option/],
    [[...set, 'plain', '--retention', '30d'], /needs a bucket with Object Lock/],
    [[...set, 'plain', '--object-lock', '--compliance'], /needs a period/],
    ...['30', '12h', '0d', '101y'].map((text): [string[], RegExp] => [
      [...set, 'plain', '--object-lock', '--retention', text],
      /not a valid/,
    ]),
    [[...set, 'docs', '--suspend-versioning'], /Object Lock/],
    [['bucket', 'delete', name, 'docs', '--keep-files'], /version/],
  ];
  for (const [args, message] of cases) {
    const { code, stderr } = await refused(...args);
    t.ok(code !== 0 && message.test(stderr), `${args.join(' ')}: ${stderr}`);
  }
  t.equal(await readFile(taken, 'utf8'), 'kept');
  t.match(JSON.parse((await pool.ostraka(['bucket', 'list', name, '--json'])).stdout), [
    { bucket: 'docs', versioning: 'enabled' },
    { bucket: 'many', versioning: 'enabled', object_lock: null },
    { bucket: 'plain', versioning: null, object_lock: null },
  ]);
});
