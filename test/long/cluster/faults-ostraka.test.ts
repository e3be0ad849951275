/**
 * Every fault under load, in an encrypted cluster with Ostraka pools as stores, and with TLS and a password for etcd.
 */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import t from 'tap';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { Trial } from '../../support/cluster/rig/faults.js';
import { bySoak } from '../../support/tier.js';

t.test('a cluster on Ostraka stores survives every fault', { skip: lacksOwnNetwork || lacksEtcd() }, async (t) => {
  const trial = await Trial.start(t, { secure: true, writesPerStep: bySoak(5, 10) });
  await trial.sufferAll();
  await trial.verify();
});
