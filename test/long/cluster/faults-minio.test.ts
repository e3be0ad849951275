/** Every fault under load and during moves, in a cluster of two partitions with MinIO as its stores. */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import t from 'tap';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { Trial } from '../../support/cluster/rig/faults.js';
import { lacksS3Program } from '../../support/s3-programs.js';
import { bySoak } from '../../support/tier.js';

t.test(
  'a cluster on MinIO survives every fault',
  { skip: lacksOwnNetwork || lacksEtcd() || lacksS3Program('minio') },
  async (t) => {
    const trial = await Trial.start(t, {
      stores: 'minio',
      initArguments: ['--partitions', '2'],
      writesPerStep: bySoak(4, 10),
    });
    await trial.sufferAll();
    await trial.verify();
  },
);
