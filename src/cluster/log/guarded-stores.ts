/**
 * Wraps the clients of a partition's stores, so that a replaced leader stops changing them (I9) and a dead store delays
 * no failover.
 */
import { limitWait, type Clock } from '../../base/async/clock.js';
import { asOperatingError, isErrno, OperatingError } from '../../base/errors.js';
import type { ObjectClient } from '../../data/disk/object/object-client.js';
import type { PartitionLeadership } from '../api/leadership.js';
import { withStore, type ConnectStore } from './checkpoint-objects.js';

/** A write to a store needs a confirmation of the leadership that is at most this old. */
const CONFIRMATION_MS_MAX = 2000;
/**
 * How long a new leader waits for the remaining stores once enough have answered. A store that answers later is then
 * brought online.
 */
const STORE_GRACE_MS = 700;

/**
 * Returns a client of a store that calls `before` ahead of each request.
 * @param before each call waits for this, and fails with it
 */
export function guarded(
  client: ObjectClient,
  before: (call: 'create' | 'delete' | 'read') => Promise<void> | undefined,
): ObjectClient {
  const after = <T>(waiting: Promise<void> | undefined, call: () => Promise<T>): Promise<T> =>
    waiting?.then(call) ?? call();
  return {
    address: client.address,
    capacityBytes: client.capacityBytes,
    create: (key, content) => after(before('create'), () => client.create(key, content)),
    delete: (keys) => after(before('delete'), () => client.delete(keys)),
    read: (key, range, signal) => after(before('read'), () => client.read(key, range, signal)),
    list: (options) => after(before('read'), () => client.list(options)),
    isAlive: () => client.isAlive?.() ?? false,
    harmfulSetting: async () => client.harmfulSetting?.(),
    space: () => after(before('read'), async () => client.space?.()),
    close: () => client.close(),
  };
}

/**
 * Makes every deletion wait for a confirmation of the leadership, and every write need a recent one. A process can
 * still be stopped between the confirmation and its request. That is harmless, because it deletes only what the durable
 * log no longer refers to, and writes only under new keys.
 */
export function fencedStores(connect: ConnectStore, leadership: PartitionLeadership, clock: Clock): ConnectStore {
  let confirmedMs = -Infinity;
  void leadership.lost.then(() => (confirmedMs = -Infinity));
  const confirm = async (): Promise<void> => {
    const startMs = clock.monotonicMs();
    // A second attempt keeps a slow election in etcd from taking the stores offline.
    await leadership.confirm().catch((thrown: unknown) => {
      if (!isErrno(thrown, 'ENOTCONN')) throw thrown;
      return leadership.confirm();
    });
    confirmedMs = Math.max(confirmedMs, startMs);
  };
  const isRecent = (): boolean => clock.monotonicMs() - confirmedMs <= CONFIRMATION_MS_MAX;
  return async (address) =>
    guarded(await connect(address), (call) =>
      call === 'read' || (call === 'create' && isRecent()) ? undefined : confirm(),
    );
}

/**
 * Asks all stores at once whether they are there. Opening a pool reads each store several times in a row, and would
 * wait for a dead one each time. Once all but `spare` stores have answered and STORE_GRACE_MS have passed, calls to the
 * others fail at once until they answer.
 */
export function responsiveStores(
  connect: ConnectStore,
  addresses: readonly string[],
  spare: number,
  clock: Clock,
): ConnectStore {
  const silent = new Map(
    addresses.map((disk) => [disk, new OperatingError('ETIMEDOUT', 'the store does not answer', { disk })]),
  );
  const asking = new Map<string, Promise<void>>();
  const { promise: grace, resolve: endGrace } = Promise.withResolvers<void>();
  const ask = (address: string): Promise<void> => {
    const asked = withStore(connect, address, (client) => client.list({ prefix: 'checkpoints/', limit: 1 }))
      .then(
        () => {
          silent.delete(address);
          if (silent.size === spare) limitWait(clock, STORE_GRACE_MS, endGrace);
        },
        (thrown: unknown) => void silent.set(address, asOperatingError(thrown)),
      )
      .finally(() => asking.delete(address));
    asking.set(address, asked);
    return asked;
  };
  void Promise.all(addresses.map(ask)).then(() => endGrace());
  const admit = async (address: string): Promise<void> => {
    await Promise.race([asking.get(address) ?? ask(address), grace]);
    const failure = silent.get(address);
    if (failure !== undefined) throw failure;
  };
  return async (address) => guarded(await connect(address), () => (silent.has(address) ? admit(address) : undefined));
}
