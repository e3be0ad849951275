/**
 * Loaded into the processes of a node. It removes fencing: a leader never confirms its leadership, its transactions
 * lose their guard, and its answers do not wait for etcd.
 */
import { systemClock } from '../../../../src/base/async/clock.js';
import type { KeyValueStore } from '../../../../src/cluster/api/key-value.js';
import { leaderKey } from '../../../../src/cluster/api/keys.js';
import type { PartitionLeadership } from '../../../../src/cluster/api/leadership.js';
import { EtcdStore } from '../../../../src/cluster/etcd/etcd-store.js';
import { fencedLeadership } from '../../../../src/cluster/etcd/fenced-leadership.js';
import { PartitionFront } from '../../../../src/cluster/node/partition/front.js';

const sample = fencedLeadership({ kv: {} as KeyValueStore, partition: 0, revision: 0, clock: systemClock });
sample.close();
const leadership = Object.getPrototypeOf(sample) as PartitionLeadership;
/* eslint-disable @typescript-eslint/unbound-method -- They are called with their object below. */
const { transact: guarded } = leadership;
const { transact } = EtcdStore.prototype;
const { serving } = PartitionFront.prototype;
/* eslint-enable @typescript-eslint/unbound-method */

/** The key of the guard, while a leadership passes a transaction on. Elections keep their conditions. */
let guard: string | undefined;

leadership.confirm = () => Promise.resolve();
leadership.transact = function (...request) {
  guard = leaderKey(this.partition);
  const outcome = guarded.apply(this, request);
  guard = undefined;
  return outcome;
};
PartitionFront.prototype.serving = function (...parameters) {
  return { ...serving.apply(this, parameters), confirm: () => Promise.resolve() };
};
EtcdStore.prototype.transact = function (conditions, operations) {
  return transact.call(
    this,
    conditions.filter(({ key }) => key !== guard),
    operations,
  );
};
