/**
 * The runs of one leader in the stores: it places new ones, knows which lack copies, and deletes those that no leader
 * can need.
 */
import { PendingWork } from '../../base/async/in-flight.js';
import { OperatingError, asOperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import { plural } from '../../base/plural.js';
import type { DiskSet } from '../../data/disk/disk-set.js';
import type { PoolMember } from '../../data/disk/identity/membership.js';
import type { ObjectClient } from '../../data/disk/object/object-client.js';
import type { Appender } from './appender.js';
import { deleteCheckpointRun, listCheckpointRuns, runName, withStore } from './checkpoint-objects.js';
import { hasRun } from './checkpoint-record.js';
import { acrossZones, storesNeeded, writeCheckpointRun } from './checkpoint-writer.js';
import type { CheckpointRun } from './layout.js';
import { checkSignal, type CheckpointRunAccess, type CheckpointRunContent } from './run-rows.js';
import { ignoreUntilRetry } from '../../base/expected-errors.js';

export interface CheckpointStoresOptions extends CheckpointRunAccess {
  readonly disks: Pick<DiskSet, 'membership' | 'disk'>;
  readonly log: Log;
}

/**
 * What was true when etcd accepted a record. Every later record names only these runs, those in progress, and ones with
 * later names.
 */
interface Kept {
  readonly runs: readonly CheckpointRun[];
  readonly inProgress: readonly string[];
  readonly lastName: string;
  /** The runs of earlier epochs stay too. */
  readonly sparedBelow: number;
}

export class CheckpointStores {
  /** Why the last run is missing from a store that is online. */
  incomplete: OperatingError | undefined;
  readonly #pruning = new PendingWork();
  readonly #inProgress = new Set<string>();
  /** The stores that were compared with the record since a run was last given up. */
  readonly #compared = new Set<string>();
  /** The stores that are being compared, with their clients. */
  readonly #comparing = new Map<string, ObjectClient | undefined>();
  /** For each store, the runs that it should have and lacks. */
  readonly #lacking = new Map<string, readonly CheckpointRun[]>();
  /** One client for each store waits for the next run, because a new one must load its credentials and connect. */
  readonly #idle = new Map<string, ObjectClient>();
  #kept: Kept | undefined;
  #hasLeftovers = false;
  #serial = 0;

  constructor(
    private readonly options: CheckpointStoresOptions,
    private readonly appender: Pick<Appender, 'epoch' | 'missingStores'>,
  ) {}

  /** Returns those of the members that are online and have the run. */
  holders(run: CheckpointRun, members = this.options.disks.membership.members): PoolMember[] {
    const has = (address: string): boolean =>
      run.stores.includes(address) && !hasRun(this.#lacking.get(address) ?? [], run);
    return members.filter(({ number, directory }) => has(directory) && this.options.disks.disk(number) !== undefined);
  }

  /** Returns the runs of which these members could have more copies, or copies in more zones. */
  uncovered(runs: readonly CheckpointRun[], members = this.options.disks.membership.members): CheckpointRun[] {
    const candidates = this.#candidates(members);
    const ideal = candidates.slice(0, this.options.disks.membership.m + 1);
    const zones = (stores: readonly PoolMember[]): number =>
      new Set(stores.map(({ zone, number }) => zone ?? number)).size;
    return runs.filter((run) => {
      const holders = this.holders(run, candidates);
      return holders.length < ideal.length || zones(holders) < zones(ideal);
    });
  }

  /**
   * Writes a run to m + 1 stores. It is safe from deletion until `record` has ended.
   * @throws OperatingError if too few stores take it; the errors of the content and of `record`
   */
  async write(
    content: CheckpointRunContent,
    record: (run: CheckpointRun) => Promise<void>,
    members = this.options.disks.membership.members,
  ): Promise<CheckpointRun> {
    const { membership } = this.options.disks;
    const { m } = membership;
    const needed = storesNeeded({ m, members }, this.appender.missingStores);
    const refused = new Map<string, OperatingError>();
    const failed = (address: string, error: OperatingError): void => void refused.set(address, error);
    const writing = { ...this.options, content, membership, failed, connect: this.#takeClient, keep: this.#keepClient };
    const usable = (): string[] =>
      this.#candidates(members.filter(({ directory }) => !refused.has(directory))).map(({ directory }) => directory);
    for (let stores = usable(); stores.length >= needed; stores = usable()) {
      checkSignal(this.options);
      this.#serial++;
      const name = runName(this.appender.epoch, this.#serial);
      this.#inProgress.add(name);
      try {
        const run = await writeCheckpointRun({ ...writing, name, stores: stores.slice(0, m + 1) });
        if (run.stores.length < Math.max(needed, Math.min(m + 1, usable().length))) continue;
        this.incomplete = run.stores.length > m ? undefined : [...refused.values()].at(-1);
        await record(run);
        return run;
      } finally {
        this.#inProgress.delete(name);
        this.#hasLeftovers ||= !hasRun(this.#kept?.runs ?? [], { name });
      }
    }
    const cause = [...refused.values()].at(-1);
    const why = cause?.message ?? 'too few are online';
    throw new OperatingError(cause?.code ?? 'EIO', `a checkpoint needs ${plural(needed, 'store')}: ${why}`, {
      hint: cause?.hint,
    });
  }

  /** etcd has accepted a record that names these runs, and the caller has sent no later one. */
  recorded(runs: readonly CheckpointRun[], sparedBelow: number): void {
    const before = this.#kept;
    if (this.#hasLeftovers || before?.sparedBelow !== sparedBelow || before.runs.some((run) => !hasRun(runs, run))) {
      this.#compared.clear();
    }
    this.#hasLeftovers = false;
    this.#kept = {
      runs,
      sparedBelow,
      inProgress: [...this.#inProgress],
      lastName: runName(this.appender.epoch, this.#serial),
    };
    this.pruneIfDue();
  }

  pruneIfDue(): void {
    const { disks, connect, signal } = this.options;
    const kept = this.#kept;
    if (kept === undefined || signal?.aborted === true) return;
    for (const { role, number, directory } of disks.membership.members) {
      // A store may return with less than it had.
      if (role !== 'data' || disks.disk(number) === undefined) {
        this.#compared.delete(directory);
      } else if (!this.#compared.has(directory) && !this.#comparing.has(directory)) {
        this.#compared.add(directory);
        this.#comparing.set(directory, undefined);
        const pruned = withStore(connect, directory, (client) => this.#prune(directory, client, kept))
          .catch((thrown: unknown) => {
            if (signal?.aborted === true) return ignoreUntilRetry(thrown);
            this.#hasLeftovers = true;
            const { code, message } = asOperatingError(thrown);
            return this.options.log('warn', `deleting old checkpoints in ${directory} failed: ${message}`, { code });
          })
          .finally(() => this.#comparing.delete(directory));
        this.#pruning.track(pruned);
      }
    }
  }

  /** The signal must have aborted. */
  async close(): Promise<void> {
    for (const client of [...this.#comparing.values(), ...this.#idle.values()]) client?.close();
    await this.#pruning.idle();
  }

  readonly #takeClient = async (address: string): Promise<ObjectClient> => {
    const client = this.#idle.get(address);
    this.#idle.delete(address);
    return client ?? this.options.connect(address);
  };

  readonly #keepClient = (address: string, client: ObjectClient): void => {
    if (this.#idle.has(address) || this.options.signal?.aborted === true) client.close();
    else this.#idle.set(address, client);
  };

  async #prune(
    address: string,
    client: ObjectClient,
    { runs, inProgress, lastName, sparedBelow }: Kept,
  ): Promise<void> {
    checkSignal(this.options);
    this.#comparing.set(address, client);
    const names = await listCheckpointRuns(client);
    const lacking = runs.filter(({ name, stores }) => stores.includes(address) && !names.includes(name));
    this.#lacking.set(address, lacking);
    // If etcd has forgotten a merge, a run that it does not name may be the only copy of their rows.
    if (lacking.length > 0) {
      return this.options.log('warn', `${address} lacks ${plural(lacking.length, 'run')} of the checkpoint`);
    }
    // A store that has returned keeps its old runs until their replacements have all copies, unless it needs the room
    // for those.
    const awaitsCopy = runs.some(
      ({ stores }) => stores.length <= this.options.disks.membership.m && !stores.includes(address),
    );
    if (awaitsCopy && this.incomplete?.code !== 'ENOSPC') return;
    for (const name of names) {
      if (
        name <= lastName &&
        !hasRun(runs, { name }) &&
        !inProgress.includes(name) &&
        Number.parseInt(name) >= sparedBelow
      ) {
        await deleteCheckpointRun(client, name);
      }
    }
  }

  #candidates(members: readonly PoolMember[]): PoolMember[] {
    const { disks } = this.options;
    return acrossZones(
      members.filter(
        ({ role, state, number }) => role === 'data' && state === 'active' && disks.disk(number) !== undefined,
      ),
    );
  }
}
