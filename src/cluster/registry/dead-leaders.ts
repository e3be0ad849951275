/**
 * Ends the lease of a dead leader early. That takes two signs: the node has missed renewals, and its port accepts no connection. The kernel
 * accepts connections for a process that is busy or paused, so such a leader keeps its whole lease. So does one that only its peers cannot
 * reach. A wrong verdict costs a failover and nothing else, because every write of a leader depends on its key (I9).
 */
import { connect } from 'node:net';
import { limitWait, type Cancel, type Clock } from '../../base/async/clock.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import { ignoreFailure } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import type { KeyValueStore } from '../api/key-value.js';
import type { NodeRecord } from './records.js';
import type { Registry } from './registry.js';

const CHECKS_PER_LEASE = 20;
/** A node renews its lease six times in its length, so it has missed two renewals when less than this share is left. */
const SUSPECT_SHARE = 2 / 3;
/** A connection may take this share of the lease. At the usual lease, that allows for one lost packet. */
const CONNECT_SHARE = 1 / 5;
/** Any other error may have its cause on this machine. */
const ABSENT: ReadonlySet<string | undefined> = new Set(['ECONNREFUSED', 'EHOSTUNREACH']);

export interface DeadLeaderOptions {
  readonly kv: Pick<KeyValueStore, 'leaseOf'>;
  readonly view: { readonly registry: Registry };
  /** The name of this node. */
  readonly self: string;
  readonly clock: Clock;
  readonly log: Log;
}

function isAbsent({ host, port }: NodeRecord, clock: Clock, limitMs: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host, port });
    const end = (absent: boolean): void => {
      cancel();
      socket.destroy();
      resolve(absent);
    };
    // The answer may have arrived while the event loop was busy.
    const cancel = limitWait(clock, limitMs, () => void clock.yield().then(() => end(true)));
    socket.on('connect', () => end(false)).on('error', ({ code }: NodeJS.ErrnoException) => end(ABSENT.has(code)));
  });
}

async function endIfDead({ kv, view: { registry }, clock, log }: DeadLeaderOptions, name: string): Promise<void> {
  const [node, id, { leaseSeconds }] = [registry.nodes.get(name), registry.alive.get(name)?.lease, registry.config];
  const lease = id === undefined ? undefined : kv.leaseOf?.(id);
  if (node === undefined || lease === undefined) return;
  // etcd rounds the time down.
  const isOverdue = (): Promise<boolean> => lease.secondsLeft().then((left) => left >= 0 && left + 1 <= leaseSeconds * SUSPECT_SHARE);
  if (!(await isOverdue()) || !(await isAbsent(node, clock, 1000 * leaseSeconds * CONNECT_SHARE)) || !(await isOverdue())) return;
  await lease.revoke();
  log('warn', `this node has ended the lease of node "${name}", which neither renews it nor accepts connections`);
}

/** Checks the leaders of the partitions that this node could take over. It never rejects. */
export async function endDeadLeaders(options: DeadLeaderOptions): Promise<void> {
  const { alive, leaders } = options.view.registry;
  const names = new Set(alive.get(options.self)?.upToDate.flatMap((partition) => leaders.get(partition)?.node ?? []));
  names.delete(options.self);
  await Promise.all([...names].map((name) => endIfDead(options, name).catch(ignoreFailure)));
}

export function watchForDeadLeaders(options: DeadLeaderOptions): Cancel {
  return repeatEvery(options.clock, (1000 * options.view.registry.config.leaseSeconds) / CHECKS_PER_LEASE, () => endDeadLeaders(options));
}
