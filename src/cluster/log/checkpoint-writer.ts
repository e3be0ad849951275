/** Chooses the stores for a checkpoint, and writes one view of the index to them. */
import type { Clock } from '../../base/async/clock.js';
import type { MessageCipher } from '../../base/crypto/message-cipher.js';
import { asOperatingError, ignoreFailure, OperatingError } from '../../base/errors.js';
import { formatCode } from '../../base/values/code.js';
import type { Member, Membership } from '../../disk/identity/membership.js';
import type { ObjectClient } from '../../disk/object/object-client.js';
import { exportRows } from '../../index/export.js';
import type { ReplicaView } from '../../index/kv/readable-replica.js';
import { deleteCheckpoint, partsOf, writeManifest, writePart, type ConnectStore } from './checkpoint-objects.js';
import { storedPoint, type Checkpoint } from './layout.js';

/** Orders stores so that each zone has one before any has two. */
export function acrossZones(stores: readonly Member[]): Member[] {
  const rank = (store: Member): number =>
    store.zone === undefined ? 0 : stores.filter(({ zone, number }) => zone === store.zone && number < store.number).length;
  return stores.toSorted((a, b) => rank(a) - rank(b) || a.number - b.number);
}

/**
 * Returns how many stores must take a checkpoint, or answer a new leader. That is m + 1, unless fewer are left when m are missing.
 * @param givenUp the addresses of the stores without which the operator has recovered the partition
 */
export function storesNeeded({ m, members }: Pick<Membership, 'm' | 'members'>, givenUp: readonly string[] = []): number {
  const active = members.filter(({ role, state }) => role === 'data' && state === 'active');
  const missing = active.filter(({ directory }) => givenUp.includes(directory)).length;
  return Math.max(1, Math.min(m + 1, active.length - Math.max(m, missing)));
}

export interface CheckpointWriting {
  readonly name: string;
  /** It must be durable, or the best that a recovery has. */
  readonly view: ReplicaView;
  readonly membership: Membership;
  readonly stores: readonly string[];
  readonly connect: ConnectStore;
  readonly cipher: MessageCipher | undefined;
  readonly clock: Clock;
  readonly signal?: AbortSignal;
  /** Called for each store that fails. The others continue. */
  readonly failed: (address: string, error: OperatingError) => void;
}

/** Resolves with the checkpoint, whose `stores` are those that have all of it. There may be none. */
export async function writeCheckpoint(options: CheckpointWriting): Promise<Omit<Checkpoint, 'logBytes'>> {
  const { name, view, membership, connect, cipher, clock, signal, failed } = options;
  const { poolId, poolName } = membership;
  const { seconds } = clock.now();
  const startMs = clock.monotonicMs();
  const point = storedPoint(view.point);
  const manifest = { poolId, name, point, parts: 0, bytes: 0, rows: 0, seconds };
  const clients = new Map<string, ObjectClient>();
  const close = (): void => {
    for (const client of clients.values()) client.close();
  };
  const checkSignal = (): void => {
    if (signal?.aborted === true) throw new OperatingError('ECANCELED', 'the checkpoint was cancelled');
  };
  const onAll = async (write: (client: ObjectClient) => Promise<void>): Promise<void> => {
    const fail = (address: string, client: ObjectClient, thrown: unknown): void => {
      const error = asOperatingError(thrown);
      checkSignal();
      clients.delete(address);
      failed(address, error);
      // A full store gets its space back. If this fails too, a later checkpoint removes the parts.
      void deleteCheckpoint(client, name)
        .catch(ignoreFailure)
        .finally(() => client.close());
    };
    await Promise.all([...clients].map(([address, client]) => write(client).catch((thrown: unknown) => fail(address, client, thrown))));
  };
  const pause = async (rows: number): Promise<void> => {
    manifest.rows = rows;
    await clock.yield();
    checkSignal();
  };
  signal?.addEventListener('abort', close);
  try {
    for (const address of options.stores)
      await connect(address).then(
        (client) => clients.set(address, client),
        (thrown: unknown) => failed(address, asOperatingError(thrown)),
      );
    const about = { poolId, poolName, code: formatCode(membership), ...point, created: new Date(seconds * 1000).toISOString() };
    for await (const part of partsOf(exportRows(view, about, pause, cipher))) {
      const number = manifest.parts++;
      manifest.bytes += part.length;
      await onAll((client) => writePart(client, name, number, part));
      if (clients.size === 0) break;
    }
    await onAll((client) => writeManifest(client, manifest));
    return { ...manifest, stores: [...clients.keys()], durationMs: Math.round(clock.monotonicMs() - startMs) };
  } finally {
    signal?.removeEventListener('abort', close);
    close();
  }
}
