/**
 * Ends the lease of a dead leader early. That takes two signs: the node has missed renewals, and it does not answer on
 * its port. A leader that only its peers cannot reach keeps its lease, and so does one that only cannot reach etcd. A
 * wrong verdict costs a failover and nothing else, because every write of a leader depends on its key (I9).
 */
import { connect } from 'node:net';
import { limitWait, type Cancel, type Clock } from '../../base/async/clock.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import { within } from '../../base/async/waiting.js';
import type { Log } from '../../base/log.js';
import type { NodeAddress } from '../api/cluster-view.js';
import type { KeyValueStore } from '../api/key-value.js';
import type { NodeRecord } from './records.js';
import type { ClusterRegistry } from './registry.js';
import { ignoreUntilRetry } from '../../base/expected-errors.js';

/** How often a node sends a heartbeat and looks at those of others, and how often it reads a silent node's lease. */
const HEARTBEATS_PER_LEASE = 12;
const CHECKS_PER_LEASE = 30;
/** A heartbeat is late after this share of the lease. */
const LATE_SHARE = 1 / 8;
/** A node renews its lease six times in its length, so it has missed two renewals when less than this share is left. */
const OVERDUE_SHARE = 2 / 3;
/** A node has this share of the lease to answer. At the usual lease, that allows for one lost packet. */
const ANSWER_SHARE = 1 / 3;
/** The time by which its heartbeat is overdue counts toward that, but this share remains. */
const ANSWER_SHARE_MIN = 1 / 5;
/** Any other error may have its cause on this machine. */
const ABSENT: ReadonlySet<string | undefined> = new Set(['ECONNREFUSED', 'EHOSTUNREACH']);

/** Returns the interval between the heartbeats of a node. */
export const heartbeatMs = (leaseSeconds: number): number => (1000 * leaseSeconds) / HEARTBEATS_PER_LEASE;

export interface DeadLeaderOptions {
  readonly kv: Pick<KeyValueStore, 'leaseOf'>;
  readonly view: { readonly registry: ClusterRegistry };
  /** The name of this node. */
  readonly self: string;
  /** Returns the time since a node's last heartbeat, if that is known. */
  readonly silenceMs?: (node: NodeAddress) => number | undefined;
  readonly clock: Clock;
  readonly log: Log;
}

/**
 * The kernel accepts connections for a process that hangs, so the probe ends its side and waits for the node to end the
 * other.
 */
class Probe {
  state: 'waiting' | 'silent' | 'absent' | 'answered' = 'waiting';
  readonly ended = Promise.withResolvers<void>();
  readonly close: () => void;

  constructor({ host, port }: NodeRecord, clock: Clock, limitMs: number) {
    const socket = connect({ host, port }).resume().end();
    const cancel = limitWait(clock, limitMs, () => (this.state = 'silent'));
    this.close = () => {
      cancel();
      socket.destroy();
    };
    const end = (state: Probe['state']): void => {
      this.close();
      this.state = state;
      this.ended.resolve();
    };
    socket
      .on('end', () => end('answered'))
      .on('error', ({ code }: NodeJS.ErrnoException) => end(ABSENT.has(code) ? 'absent' : 'answered'));
  }
}

async function endIfDead(options: DeadLeaderOptions, name: string): Promise<void> {
  const { kv, clock, log } = options;
  const { registry } = options.view;
  const node = registry.nodes.get(name);
  const id = registry.alive.get(name)?.lease;
  const { leaseSeconds } = registry.config;
  const lease = id === undefined ? undefined : kv.leaseOf?.(id);
  if (node === undefined || lease === undefined) return;
  const leaseMs = 1000 * leaseSeconds;
  const silenceMs = options.silenceMs?.({ name, host: node.host, port: node.port });
  if (silenceMs !== undefined && silenceMs < LATE_SHARE * leaseMs) return;

  const checkMs = leaseMs / CHECKS_PER_LEASE;
  const overdueMs = silenceMs === undefined ? 0 : silenceMs - heartbeatMs(leaseSeconds);
  const answerMs = Math.max(ANSWER_SHARE * leaseMs - overdueMs, ANSWER_SHARE_MIN * leaseMs);
  // etcd rounds the time down.
  const isOverdue = (left: number): boolean => left >= 0 && left + 1 <= leaseSeconds * OVERDUE_SHARE;
  const probe = new Probe(node, clock, answerMs);
  // The leader's machine may have had the leader of etcd. An election renews each lease, and adds a second.
  let extra = 0;
  try {
    for (let checks = 0; checks < CHECKS_PER_LEASE; checks++) {
      await within(clock, checkMs, probe.ended.promise);
      const left = probe.state === 'answered' ? -1 : await lease.secondsLeft();
      if (left >= leaseSeconds) extra = 1;
      if ((probe.state === 'silent' || probe.state === 'absent') && isOverdue(left - extra)) {
        await lease.revoke();
        return log('warn', `this node has ended the lease of node "${name}", which neither renews it nor answers`);
      }
      if (left < 0 || probe.state === 'absent') return;
    }
  } finally {
    probe.close();
  }
}

/**
 * Checks the leaders of the partitions that this node could take over. It never rejects.
 * @param checking the nodes whose earlier check has not ended
 */
export async function endDeadLeaders(options: DeadLeaderOptions, checking = new Set<string>()): Promise<void> {
  const { alive, leaders } = options.view.registry;
  const names = new Set(alive.get(options.self)?.upToDate.flatMap((partition) => leaders.get(partition)?.node ?? []));
  const check = async (name: string): Promise<void> => {
    checking.add(name);
    await endIfDead(options, name).catch(ignoreUntilRetry);
    checking.delete(name);
  };
  await Promise.all([...names].filter((name) => name !== options.self && !checking.has(name)).map(check));
}

export function watchForDeadLeaders(options: DeadLeaderOptions): Cancel {
  const checking = new Set<string>();
  const checkMs = heartbeatMs(options.view.registry.config.leaseSeconds);
  return repeatEvery(options.clock, checkMs, () => void endDeadLeaders(options, checking));
}
