/**
 * Kills the daemon amid versioned writes, with and without two disks. Every acknowledged version keeps its content and
 * its lock (I7, I12).
 */
import { randomBytes } from 'node:crypto';
import { rename } from 'node:fs/promises';
import { DeleteObjectCommand, GetObjectCommand, ListObjectVersionsCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import { until } from '../../support/pool.js';
import { S3Pool } from '../../support/s3-pool.js';

const Bucket = 'vault';
const WRITES_MAX = 200;

t.test('versions and locks survive kill -9 and the loss of two disks', async (t) => {
  const s3 = await S3Pool.create(t, { mounted: false });
  const { pool, client } = s3;
  await pool.ostraka(['bucket', 'create', pool.name, Bucket, '--object-lock', '--retention', '1d', '--compliance']);
  const versions: { Key: string; VersionId: string | undefined; Body: Buffer }[] = [];
  const markers: (string | undefined)[] = [];

  /** Resolves with the error that ends it. */
  async function write(Key: string): Promise<unknown> {
    try {
      for (let count = 0; count < WRITES_MAX; count++) {
        const Body = randomBytes(count % 2 === 0 ? 100 : 300_000);
        const { VersionId } = await client.send(new PutObjectCommand({ Bucket, Key, Body }));
        versions.push({ Key, VersionId, Body });
        if (count % 3 === 0) markers.push((await client.send(new DeleteObjectCommand({ Bucket, Key }))).VersionId);
      }
      return undefined;
    } catch (error) {
      return error;
    }
  }

  async function verify(): Promise<void> {
    const faults: string[] = [];
    for (const { Key, VersionId, Body } of versions) {
      const removal = client.send(new DeleteObjectCommand({ Bucket, Key, VersionId, BypassGovernanceRetention: true }));
      const outcome = await removal.catch((error: unknown) => (error as Error).name);
      if (outcome !== 'AccessDenied') {
        faults.push(`${VersionId} is not locked`);
      }
      const read = await (
        await client.send(new GetObjectCommand({ Bucket, Key, VersionId }))
      ).Body?.transformToByteArray();
      if (read === undefined || !Body.equals(read)) faults.push(`${VersionId} differs`);
    }
    const listed = new Set<string | undefined>();
    for (let from = {}, more = true; more;) {
      const page = await client.send(new ListObjectVersionsCommand({ Bucket, ...from }));
      for (const { VersionId } of page.DeleteMarkers ?? []) listed.add(VersionId);
      from = { KeyMarker: page.NextKeyMarker, VersionIdMarker: page.NextVersionIdMarker };
      more = page.IsTruncated === true;
    }
    t.same(
      [...faults, ...markers.filter((id) => !listed.has(id))],
      [],
      `${versions.length} versions and ${markers.length} markers`,
    );
  }

  for (let round = 0; round < 3; round++) {
    const goal = versions.length + 30;
    const writers = Promise.all(['a', 'b/c', 'b/c', 'd//e'].map(write));
    await until('versions are written', async () => versions.length >= goal, 120_000);
    await pool.kill9();
    for (const error of await writers) {
      t.notOk((error as { Code?: string } | undefined)?.Code, 'the server refused no write');
    }
    if (round === 0) {
      for (const disk of pool.disks.slice(1, 3)) await rename(disk, `${disk}.away`);
    }
    await s3.start();
    await verify();
  }
  await pool.unmount();
  for (const disk of pool.disks.slice(1, 3)) await rename(`${disk}.away`, disk);
  await pool.ostraka(['heal', pool.name, '--watch']);
  t.equal((await pool.ostraka(['check', pool.name], { mayFail: true })).code, 0);
});
