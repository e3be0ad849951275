/** Tests how many S3 workers a partition gets. */
import t from 'tap';
import { encodeRegistryRecord } from '../../../../src/cluster/registry/records.js';
import type { StoredValue } from '../../../../src/cluster/api/key-value.js';
import { GiB } from '../../../../src/base/limits.js';
import { defaultWorkers } from '../../../../src/daemon/s3-service.js';
import { withSharedSettings } from '../../../../src/cluster/node/partition/shared-settings.js';

t.test('the number of workers is a setting of the cluster', async (t) => {
  const stored = {
    key: 's3',
    value: encodeRegistryRecord({ region: 'here', signatureV2: false, workers: 3 }),
  } as StoredValue;
  t.equal(withSharedSettings({ host: '127.0.0.1', port: 0 }, { settings: new Map([['s3', stored]]) }).workers, 3);
});

t.test('by default, the partitions of a node share its processors', async (t) => {
  t.strictSame(
    [1, 4, 8, 64].map((partitions) => defaultWorkers(partitions, 32, 64 * GiB)),
    [8, 4, 2, 1],
  );
});

t.test('a small memory limit on a machine with many processors gives few workers', async (t) => {
  t.strictSame(
    [0.25, 0.5, 1, 2].map((size) => defaultWorkers(1, 32, size * GiB)),
    [1, 1, 3, 8],
  );
});
