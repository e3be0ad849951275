/**
 * The short run of a cluster under load, which CI runs often: the leader is killed, and the next one is stopped and
 * resumed.
 */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import t from 'tap';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { Trial } from '../../support/cluster/rig/faults.js';

t.test('a cluster survives a killed and a stopped leader', { skip: lacksOwnNetwork || lacksEtcd() }, async (t) => {
  const trial = await Trial.start(t);
  await trial.directTransfers();
  await trial.killLeader();
  t.same(await trial.pauseLeader(), { answered: [], changed: [], freed: [] }, 'the old leader does nothing');
  await trial.directTransfers();
  await trial.verify();
});
