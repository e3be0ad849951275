/** Chooses the stores for a run of a checkpoint, and writes the run to them. */
import { asOperatingError, type OperatingError } from '../../base/errors.js';
import type { PoolMember, Membership } from '../../data/disk/identity/membership.js';
import type { ObjectClient } from '../../data/disk/object/object-client.js';
import { deleteCheckpointRun, groupIntoParts, writeManifest, writePart } from './checkpoint-objects.js';
import type { CheckpointRun } from './layout.js';
import { checkSignal, exportRun, type CheckpointRunAccess, type CheckpointRunContent } from './run-rows.js';
import { ignoreUntilRetry } from '../../base/expected-errors.js';

/** Orders stores so that each zone has one before any has two. */
export function acrossZones(stores: readonly PoolMember[]): PoolMember[] {
  const rank = (store: PoolMember): number =>
    store.zone === undefined
      ? 0
      : stores.filter(({ zone, number }) => zone === store.zone && number < store.number).length;
  return stores.toSorted((a, b) => rank(a) - rank(b) || a.number - b.number);
}

/**
 * Returns how many stores must take a checkpoint, or answer a new leader. That is m + 1, unless fewer are left when m
 * are missing.
 * @param givenUp the addresses of the stores without which the operator has recovered the partition
 */
export function storesNeeded(
  { m, members }: Pick<Membership, 'm' | 'members'>,
  givenUp: readonly string[] = [],
): number {
  const active = members.filter(({ role, state }) => role === 'data' && state === 'active');
  const missing = active.filter(({ directory }) => givenUp.includes(directory)).length;
  return Math.max(1, Math.min(m + 1, active.length - Math.max(m, missing)));
}

/** The options of `writeCheckpointRun`. */
export interface CheckpointRunWriting extends CheckpointRunAccess {
  readonly name: string;
  readonly content: CheckpointRunContent;
  readonly membership: Membership;
  readonly stores: readonly string[];
  /** Called for each store that fails. The others continue. */
  readonly failed: (address: string, error: OperatingError) => void;
  /** Takes over the open client of each store that has the whole run. The default closes it. */
  readonly keep?: (address: string, client: ObjectClient) => void;
}

/**
 * Writes a run to the stores. Resolves with the run, whose `stores` are those that have all of it. There may be none.
 */
export async function writeCheckpointRun(options: CheckpointRunWriting): Promise<CheckpointRun> {
  const { name, content, membership, connect, clock, signal, failed, keep = (_, client) => client.close() } = options;
  const { from, point, level, seconds, logBytes } = content;
  const startMs = clock.monotonicMs();
  const manifest = {
    poolId: membership.poolId,
    name,
    from,
    point,
    level,
    parts: 0,
    bytes: 0,
    rows: 0,
    deletions: 0,
    seconds,
  };
  const clients = new Map<string, ObjectClient>();
  const close = (): void => {
    for (const client of clients.values()) client.close();
  };
  const onAll = async (write: (client: ObjectClient) => Promise<void>): Promise<void> => {
    const fail = (address: string, client: ObjectClient, thrown: unknown): void => {
      const error = asOperatingError(thrown);
      checkSignal(options);
      clients.delete(address);
      failed(address, error);
      // A full store gets its space back. If this fails too, a later checkpoint removes the parts.
      void deleteCheckpointRun(client, name)
        .catch(ignoreUntilRetry)
        .finally(() => client.close());
    };
    await Promise.all(
      [...clients].map(([address, client]) => write(client).catch((thrown: unknown) => fail(address, client, thrown))),
    );
  };
  signal?.addEventListener('abort', close);
  try {
    for (const address of options.stores) {
      await connect(address).then(
        (client) => clients.set(address, client),
        (thrown: unknown) => failed(address, asOperatingError(thrown)),
      );
    }
    for await (const part of groupIntoParts(exportRun(options, membership, content, manifest))) {
      const number = manifest.parts++;
      manifest.bytes += part.length;
      await onAll((client) => writePart(client, name, number, part));
      if (clients.size === 0) break;
    }
    await onAll((client) => writeManifest(client, manifest));
    const stores = [...clients.keys()];
    for (const [address, client] of clients) keep(address, client);
    clients.clear();
    return { ...manifest, logBytes, stores, durationMs: Math.round(clock.monotonicMs() - startMs) };
  } finally {
    signal?.removeEventListener('abort', close);
    close();
  }
}
