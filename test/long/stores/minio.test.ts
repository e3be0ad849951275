/** Tests the S3 client, and the life of a pool, with MinIO as the store. */
import t from 'tap';
import { checkClient } from '../../data/disk/s3/client-suite.js';
import { TestStore } from '../../data/disk/s3/test-store.js';
import { checkLife } from '../../e2e/stores/store-pool.js';
import { lacksS3Program } from '../../support/s3-programs.js';

t.test('MinIO', { skip: lacksS3Program('minio') }, async (t) => {
  const store = await TestStore.create(t, { kind: 'minio' });
  await t.test('the client', (t) => checkClient(t, store));
  await t.test('a pool of stores', (t) => checkLife(t, store));
});
