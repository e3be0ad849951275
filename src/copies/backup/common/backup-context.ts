/** What the work of this folder needs of the pool that it runs on. */
import type { Buffer } from 'node:buffer';
import type { Clock, Random } from '../../../base/async/clock.js';
import { Mutex } from '../../../base/async/mutex.js';
import type { Uuid } from '../../../base/data/ids.js';
import { asOperatingError, orElse, isErrno } from '../../../base/errors.js';
import type { Log } from '../../../base/log.js';
import { storedName } from '../../../base/printable.js';
import { pathText } from '../../../engine/history/mirrors/tree-states.js';
import { hasPathPrefix } from '../../../engine/history/snapshots/restore-run.js';
import type { BackupExclusions } from '../../../engine/namespace/api/exclusions.js';
import { includedState, type PathChoice } from '../../../engine/namespace/api/included-paths.js';
import type { KeptState, MirrorStore } from '../../../engine/namespace/api/mirrors.js';
import type { Snapshot } from '../../../engine/namespace/api/snapshots.js';
import type { Pool } from '../../../pool/pool.js';
import type { TransferMeter } from './meter.js';
import type { ServerConfiguration } from './carried-configuration.js';

const UNMANAGED_ACCOUNTS =
  'No file of "ostraka apply" prunes the restored accounts, because this pool has an unrelated file of the same ' +
  'name. Look for users and keys that were removed after the backup.';

/** The cluster of which the pool is a partition. */
export interface BackupCluster {
  readonly partition: number;
  /** Returns the id of partition 0, which tells one cluster from another. */
  id(): Promise<string>;
  partitions(): number;
  /** Returns the names of the buckets in the other partitions that answer. */
  otherBuckets(): Promise<string[]>;
  /** Returns a number that changes whenever keys change their partition. */
  mapRevision(): Promise<number>;
  /** Asks another partition to answer a request of the admin API by itself. */
  ask(partition: number, request: { readonly verb: string }): Promise<unknown>;
}

export interface BackupContextOptions {
  readonly cluster?: BackupCluster | undefined;
  readonly pool: Pick<Pool, 'index' | 'namespace' | 'secrets' | 'managed' | 'readOnlyReason'> & {
    readonly diskSet: { readonly membership: { readonly poolId: Uuid; readonly poolName?: string } };
  };
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Whether the S3 server blocks public access to all buckets. */
  readonly blocksPublicAccess?: (() => boolean) | undefined;
}

/** The directories that a backup copies, with the snapshots that it has taken and the exclusions of each. */
export interface CopiedTree extends PathChoice {
  readonly snapshots: readonly {
    readonly id?: number | undefined;
    readonly exclusions?: BackupExclusions | undefined;
  }[];
}

/** One piece of work. Its signal aborts, with an OperatingError, when its command ends or the daemon stops. */
export interface BackupWork {
  readonly clock: Clock;
  readonly gauge: TransferMeter;
  readonly signal: AbortSignal;
}

/** Converts a path from text, which the backup code uses, to the namespace's form with one character for each byte. */
export const stored = (path: readonly string[]): string[] => path.map(storedName);
/** Formats a path for a message or a report: its names joined by slashes, with a leading slash. */
export const shown = (path: readonly string[]): string => `/${path.join('/')}`;

/** Whether a path is one of the directories, or lies in one. All have the form of `shown`. */
export const isAmong = (path: string, directories: readonly string[]): boolean =>
  directories.some((each) => each === '/' || `${path}/`.startsWith(`${each}/`));

export class BackupContext implements BackupContextOptions {
  readonly pool: BackupContextOptions['pool'];
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly blocksPublicAccess: BackupContextOptions['blocksPublicAccess'];
  readonly cluster: BackupContextOptions['cluster'];
  /** Returns what the operator has configured. The daemon sets it. */
  configuration: ((withSecrets: boolean) => Promise<ServerConfiguration>) | undefined;
  readonly #imports = new Mutex();

  constructor(options: BackupContextOptions) {
    this.pool = options.pool;
    this.clock = options.clock;
    this.random = options.random;
    this.log = options.log;
    this.blocksPublicAccess = options.blocksPublicAccess;
    this.cluster = options.cluster;
  }

  get id(): Uuid {
    return this.pool.diskSet.membership.poolId;
  }

  /** The pool's name, for a command in a message. */
  get name(): string {
    return this.pool.diskSet.membership.poolName ?? 'POOL';
  }

  get mirrors(): MirrorStore {
    return this.pool.namespace.mirrors;
  }

  states(path: readonly string[]): Promise<KeptState[]> {
    return this.mirrors.states(this.id, stored(path));
  }

  /** Works like `states`, for what a backup copies of its directory. */
  async statesOf({ path, included, snapshots }: CopiedTree): Promise<KeptState[]> {
    const states = await this.states(path);
    return states.map((kept) => {
      const exclusions = snapshots.find(({ id }) => id === kept.snapshot.id)?.exclusions;
      const state = includedState(kept.state, included?.map(stored), exclusions);
      return state === kept.state ? kept : { ...kept, state, isReceived: false };
    });
  }

  /**
   * Returns the paths that were purged from a directory of a snapshot, beginning at that directory, if there are any.
   */
  purgedPaths(snapshot: Snapshot, directory: readonly string[]): string[] | undefined {
    const top = stored(directory);
    const inside = this.pool.namespace.purges.of(snapshot).filter(({ path }) => hasPathPrefix(path, top));
    return inside.length === 0 ? undefined : inside.map(({ path }) => pathText(path.slice(top.length)));
  }

  async exportAccounts(): Promise<Buffer> {
    const { exportAccounts } = await import('../transfer/accounts.js');
    return exportAccounts(this.pool.namespace.objects.accounts, await this.pool.managed.export());
  }

  /**
   * Returns notes. A failure is one of them, because it must not hold up the files.
   * @param isRestore see `ManagedEntries.import`
   */
  async importAccounts(
    source: Uuid,
    accounts: Buffer | undefined,
    isWanted: boolean,
    isRestore = false,
  ): Promise<string[]> {
    if (accounts === undefined) {
      return isWanted ? ['The copy has no accounts, because the sender did not give --accounts.'] : [];
    }
    if (!isWanted) {
      return ['The accounts in the copy were left out, because the receiving side did not give --accounts.'];
    }
    const { importAccounts, parseManagedEntries } = await import('../transfer/accounts.js');
    const receiver = {
      accounts: this.pool.namespace.objects.accounts,
      index: this.pool.index,
      secrets: this.pool.secrets,
    };
    return this.#imports
      .enqueue(async () => {
        // The record comes first, so that no start meets the accounts without their revocations.
        const unrelated = await this.pool.managed.import(parseManagedEntries(accounts), source, isRestore);
        const notes = await importAccounts(receiver, source, accounts);
        return unrelated.length === 0 ? notes : [...notes, UNMANAGED_ACCOUNTS];
      })
      .catch((thrown: unknown) => [`The accounts were not imported: ${asOperatingError(thrown).message}.`]);
  }

  /** Lets the users that were imported from a mirror's source use its buckets. No other user of those names can. */
  async trustImportedUsers(mirror: readonly string[], source: Uuid, sent: Buffer): Promise<void> {
    const { ownUsers } = await import('../transfer/accounts.js');
    const { namespace, index, secrets } = this.pool;
    const { accounts } = namespace.objects;
    const users = new Set(accounts.users().map(({ name }) => name));
    const strangers = await ownUsers({ accounts, index, secrets }, source, sent).catch(orElse([...users]));
    await this.mirrors.trust(stored(mirror), users.difference(new Set(strangers)));
  }

  /**
   * Returns false if the snapshot has to stay, because it is held or because the index may be older than the data
   * (I14).
   */
  async dropSnapshot({ id, name }: Pick<Snapshot, 'id' | 'name'>): Promise<boolean> {
    const { snapshots } = this.pool.namespace;
    if (snapshots.get(name)?.id !== id) return true;
    if (this.pool.namespace.gate.undecided) return false;
    try {
      await snapshots.delete(name);
      return true;
    } catch (thrown) {
      if (isErrno(thrown, 'EPERM') || isErrno(thrown, 'EBUSY')) return false;
      if (isErrno(thrown, 'ENOENT')) return true;
      throw thrown;
    }
  }
}
