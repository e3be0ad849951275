/** Shows that the fault tests can fail: without fencing, a resumed leader makes the history non-linearizable. */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import t from 'tap';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { Trial } from '../../support/cluster/rig/faults.js';

t.test('the checker fails when fencing is removed', { skip: lacksOwnNetwork || lacksEtcd() }, async (t) => {
  const trial = await Trial.start(t, { imports: ['unfenced-target'] });
  const resumed = await trial.pauseLeader();
  t.comment(JSON.stringify(resumed));
  t.ok(resumed.answered.includes('GET'), 'the old leader answers');
  await trial.load.stop();
  t.ok(Object.keys(trial.history.violations()).includes('bucket0/read'), 'the checker finds the stale read');
});
