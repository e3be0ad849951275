/** Tests how a mount tells the removal of its node from a recovery of the cluster. */
import t from 'tap';
import { MountMembership } from '../../../src/cluster/node/mount-membership.js';
import type { WatchedCluster } from '../../../src/cluster/registry/watch-cluster.js';
import type { ClusterSettings } from '../../../src/pool/config/cluster-settings.js';

const REMOVED = /this machine is no longer a node of cluster "tank"/;

interface Registry {
  readonly createRevision: number;
  /** The id under which the registry lists the node, if it does. */
  readonly id?: string;
  readonly secret: string;
}

function mountedNode() {
  const listeners: (() => void)[] = [];
  const view = { onChange: (listener: () => void) => listeners.push(listener) };
  const publish = ({ createRevision, id, secret }: Registry): void => {
    const nodes = new Map(id === undefined ? [] : [['a', { id }]]);
    Object.assign(view, { registry: { createRevision, nodes }, secret });
    for (const listener of listeners) listener();
  };
  publish({ createRevision: 1, id: 'own', secret: 'first' });
  const cluster = { name: 'tank', node: { name: 'a', id: 'own' } } as ClusterSettings;
  const membership = new MountMembership(view as unknown as WatchedCluster, cluster);
  return { membership, publish };
}

void t.test('a recovery is no removal', async (t) => {
  const { membership, publish } = mountedNode();
  publish({ createRevision: 9, secret: 'second' });
  t.doesNotThrow(() => membership.check());
  t.equal(membership.secret, 'first', 'only a listed node adopts the secret');

  publish({ createRevision: 9, id: 'own', secret: 'second' });
  t.equal(membership.secret, 'second');
});

void t.test('a removal lasts through a recovery, until the node has joined again', async (t) => {
  const { membership, publish } = mountedNode();
  publish({ createRevision: 1, secret: 'second' });
  publish({ createRevision: 9, secret: 'third' });
  t.throws(() => membership.check(), REMOVED);

  publish({ createRevision: 9, id: 'other', secret: 'third' });
  t.throws(() => membership.check(), REMOVED, 'another machine has taken the name');
  t.equal(membership.secret, 'first');

  publish({ createRevision: 9, id: 'own', secret: 'third' });
  t.doesNotThrow(() => membership.check());
  t.equal(membership.secret, 'third');
});

void t.test('an idle mount notices a removal that follows a recovery', async (t) => {
  const { membership, publish } = mountedNode();
  publish({ createRevision: 9, secret: 'second' });
  publish({ createRevision: 9, id: 'own', secret: 'second' });
  publish({ createRevision: 9, secret: 'third' });
  t.throws(() => membership.check(), REMOVED);
});
