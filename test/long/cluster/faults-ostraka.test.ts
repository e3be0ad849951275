/** Every fault under load, in an encrypted cluster with Ostraka pools as stores, and with TLS and a password for etcd. */
import { lacksOwnNetwork } from '../../cluster/support/rig/own-network.js';
import t from 'tap';
import { lacksEtcd } from '../../cluster/support/etcd.js';
import { Trial } from '../../cluster/support/rig/faults.js';

t.test('a cluster on Ostraka stores survives every fault', { skip: lacksOwnNetwork || lacksEtcd() }, async (t) => {
  const trial = await Trial.start(t, { secure: true });
  await trial.sufferAll();
  await trial.verify();
});
