/**
 * The mirrors of one pool. This file lets one receiver use a directory at a time, and one publication run at a time.
 */
import { Mutex } from '../../../base/async/mutex.js';
import { Semaphore } from '../../../base/async/semaphore.js';
import type { Uuid } from '../../../base/data/ids.js';
import { asOperatingError, OperatingError, refuse } from '../../../base/errors.js';
import type { Supervisor } from '../../../base/tasks/supervisor.js';
import type { Task } from '../../../base/tasks/task.js';
import { ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import type { MirrorRow } from '../../../metadata/index/schema/mirror-rows.js';
import type { MissingFiles } from '../../namespace/api/missing-files.js';
import { isDirectory } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type * as api from '../../namespace/api/mirrors.js';
import { PRESENT, SavedState } from '../snapshots/saved-state.js';
import { StatePaths } from '../snapshots/state-paths.js';
import { discardReceipt } from './discarding.js';
import type { UnreadableData } from '../../namespace/read/unreadable-data.js';
import { listKnownMissing } from './missing-ranges.js';
import { endIdleHolds, trustUsers } from './held-buckets.js';
import { holdLifecycles } from './held-lifecycles.js';
import { MirrorPublication } from './publication.js';
import { asReceiver, putMirror, type ReceiverDependencies } from './receipts.js';
import { MirrorReceiver } from './receiver.js';
import { SavedTree } from './saved-tree.js';
import { hasCacheSignature } from './extent-reads.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import type { Snapshot } from '../../namespace/api/snapshots.js';
import { MirrorSender } from './sender.js';
import { keptStates, pathText, findPathRow } from './tree-states.js';

/** The transfers that a pool receives at one time. Each holds two blobs in memory. */
const RECEIVERS_MAX = 4;
/** Received changes that could not be applied, as on a full pool, are tried again after this time. */
const APPLY_RETRY_MS = 5000;
/** The concurrent reads of all senders. */
const SEND_READS_MAX = 8;

export type PoolMirrorsOptions = Omit<ReceiverDependencies, 'readSlots' | 'checkRunning' | 'isInUse'> & {
  readonly tasks: Supervisor;
  readonly unreadable: UnreadableData;
  readonly stopped: () => boolean;
  /** @throws OperatingError EROFS */
  readonly checkWritable: () => void;
};

const isUnfinished = ({ receipt }: MirrorRow): boolean => receipt !== undefined && receipt.phase !== 'staging';

export class PoolMirrors implements api.MirrorStore {
  readonly #dependencies: PoolMirrorsOptions & ReceiverDependencies;
  /**
   * The lock that is held during a publication. The receivers bound the waiters, and the requests for a snapshot get
   * EAGAIN beyond its limit.
   */
  readonly #publishing = new Mutex(1024);
  /** One entry for each receiver or command that uses a directory. A directory that is still to be made is 0. */
  readonly #users = new Set<{ directory: Ino }>();
  readonly #applying: Task;
  readonly #discarding: Task;

  constructor(options: PoolMirrorsOptions) {
    const task = (name: string, what: string, work: () => Promise<void>): Task =>
      options.tasks.add({
        name,
        what,
        effect: 'writes',
        retry: { firstMs: APPLY_RETRY_MS, maxMs: APPLY_RETRY_MS },
        step: () => this.#publishing.enqueue(work),
      });
    this.#applying = task('mirror-update', 'application of received changes', () => this.#finishOthers());
    this.#discarding = task('restore-cleanup', 'discarding an interrupted restore', () => this.#discardAbandoned());
    const checkRunning = (): void => {
      if (this.#applying.stopped) {
        refuse('ECANCELED', 'the daemon is stopping', 'The transfer can be continued after its next start.');
      }
    };
    const isInUse = (directory: Ino): boolean => [...this.#users].some((user) => user.directory === directory);
    options.metadataStore.mirrors.onAbandoned = () => this.#discarding.run();
    this.#dependencies = { ...options, readSlots: new Semaphore(SEND_READS_MAX), checkRunning, isInUse };
    options.snapshots.afterMirrorChange = () => this.#publishing.enqueue(() => this.#finishOthers());
  }

  async outgoing(options: api.SendOptions): Promise<api.PoolOutgoing> {
    const { snapshot, since = snapshot } = options;
    await this.#dependencies.snapshots.afterPurge([snapshot.id, since.id]);
    return MirrorSender.open(this.#dependencies, options);
  }

  hasCacheSignature(snapshot: Pick<Snapshot, 'id' | 'full'>, file: InodeRow): Promise<boolean> {
    const { metadataStore, clock } = this.#dependencies;
    return hasCacheSignature(
      this.#dependencies,
      new SavedState(metadataStore.index, snapshot, clock, snapshot.full),
      file,
    );
  }

  async knownMissing(path: readonly string[], snapshot = { id: Infinity, full: true }): Promise<MissingFiles> {
    const { metadataStore, clock } = this.#dependencies;
    const top = (await findPathRow(metadataStore, path)) ?? refuse('ENOENT', `${pathText(path)} does not exist`);
    return listKnownMissing(this.#dependencies, await SavedTree.open(metadataStore.index, clock, snapshot, top.ino));
  }

  async incoming(options: api.ReceiveOptions): Promise<api.IncomingTransfer<api.Received>> {
    const { metadataStore } = this.#dependencies;
    const user = this.#use((await findPathRow(metadataStore, options.path))?.ino ?? 0, options.path);
    const owner = {
      publish: (publication: MirrorPublication, begin: () => Promise<void>) => this.#publish(publication, begin),
      release: () => void this.#users.delete(user),
    };
    try {
      await this.#finishAt(user.directory);
      const receiver = await MirrorReceiver.open(
        this.#dependencies,
        options,
        await metadataStore.inode(user.directory),
        owner,
      );
      user.directory = receiver.directory;
      return receiver;
    } catch (error) {
      owner.release();
      throw error;
    }
  }

  #use(directory: Ino, path: readonly string[]): { directory: Ino } {
    const { checkWritable, checkRunning, metadataStore } = this.#dependencies;
    checkWritable();
    checkRunning();
    // A directory that has just been made may belong to a receiver that has not learnt its number yet.
    const isNew = metadataStore.mirrors.get(directory)?.receipt?.madeDirectory === true;
    if (
      directory !== 0 &&
      [...this.#users].some((other) => other.directory === directory || (other.directory === 0 && isNew))
    ) {
      refuse('EBUSY', `${pathText(path)} is receiving another transfer`);
    }
    if (this.#users.size >= RECEIVERS_MAX) {
      refuse('EBUSY', `the pool is receiving ${RECEIVERS_MAX} transfers already`, 'Try again later.');
    }
    const user = { directory };
    this.#users.add(user);
    return user;
  }

  #publish(publication: MirrorPublication, begin: () => Promise<void>): Promise<void> {
    const published = this.#publishing.enqueue(async () => {
      await this.#finishOthers();
      this.#dependencies.checkRunning();
      await begin().catch(async (error: unknown) => {
        // The commit may have succeeded without becoming durable.
        this.#applying.wake(APPLY_RETRY_MS);
        throw error;
      });
      await this.#run(publication);
    });
    this.#dependencies.tasks.track(published);
    return published;
  }

  async #run(publication: MirrorPublication): Promise<void> {
    try {
      await publication.run();
      this.#applying.retry();
    } catch (thrown) {
      const { code, message } = asOperatingError(thrown);
      this.#applying.fail(thrown);
      throw new OperatingError(code, `the received changes cannot be applied now: ${message}`, {
        hint: 'The mirror shows its old state, and the pool applies them as soon as it can. To discard them, run "ostraka receive POOL --into DIR --abort".',
      });
    }
  }

  /** Completes the publications that a failure or an earlier daemon has left. The caller holds `#publishing`. */
  async #finishOthers(): Promise<void> {
    const { metadataStore, checkRunning } = this.#dependencies;
    for (const { directory } of metadataStore.mirrors.all().filter(isUnfinished)) {
      checkRunning();
      await this.#run(new MirrorPublication(this.#dependencies, directory));
    }
  }

  async #finishAt(directory: Ino): Promise<void> {
    const row = this.#dependencies.metadataStore.mirrors.get(directory);
    if (row !== undefined && isUnfinished(row)) await this.#publishing.enqueue(() => this.#finishOthers());
  }

  resume(): void {
    if (!this.#dependencies.stopped()) {
      for (const task of [this.#discarding, this.#applying]) task.start();
    }
  }

  /** Frees what interrupted restores have received for directories that are gone. */
  async #discardAbandoned(): Promise<void> {
    const { metadataStore, isInUse } = this.#dependencies;
    const { interrupted } = metadataStore.mirrors;
    for (const directory of interrupted.keys()) {
      if (this.#discarding.stopped) return;
      const row = await metadataStore.exclusively(async () => metadataStore.inode(directory));
      if ((row?.links ?? 0) === 0 && interrupted.has(directory) && !isInUse(directory)) {
        await discardReceipt(this.#dependencies, directory, false);
      }
    }
  }

  async pause(): Promise<void> {
    await Promise.all([this.#applying.stop(), this.#discarding.stop(), this.#publishing.idle()]);
  }

  async #described(row: MirrorRow): Promise<api.Mirror> {
    const { metadataStore, clock } = this.#dependencies;
    const paths = new StatePaths(new SavedState(metadataStore.index, PRESENT, clock), clock);
    const name = row.directory === ROOT_INO ? undefined : await paths.directory(row.directory);
    return {
      ...row,
      path: (name && (await paths.pathOf(name))) ?? [],
      failure: isUnfinished(row) ? this.#applying.failure?.message : undefined,
    };
  }

  all(): Promise<api.Mirror[]> {
    return Promise.all(this.#dependencies.metadataStore.mirrors.allStored().map((row) => this.#described(row)));
  }

  async at(path: readonly string[]): Promise<api.Mirror | undefined> {
    const { metadataStore } = this.#dependencies;
    const row = metadataStore.mirrors.stored((await findPathRow(metadataStore, path))?.ino ?? 0);
    return row && this.#described(row);
  }

  async states(pool: Uuid, path: readonly string[]): Promise<api.KeptState[]> {
    const { metadataStore } = this.#dependencies;
    const row = await findPathRow(metadataStore, path);
    return row === undefined || !isDirectory(row.mode) ? [] : keptStates(metadataStore, pool, row.ino);
  }

  /** Runs a command on a mirror that no receiver uses. Returns false if the path is no mirror. */
  async #command(path: readonly string[], run: (directory: Ino) => Promise<boolean>): Promise<boolean> {
    const { metadataStore, changes } = this.#dependencies;
    const directory =
      (await findPathRow(metadataStore, path))?.ino ?? refuse('ENOENT', `${pathText(path)} does not exist`);
    if (metadataStore.mirrors.stored(directory) === undefined) return false;
    const user = this.#use(directory, path);
    try {
      const result = await run(directory);
      await changes.settled();
      return result;
    } finally {
      this.#users.delete(user);
    }
  }

  async trust(path: readonly string[], users: ReadonlySet<string>): Promise<void> {
    const { metadataStore, changes } = this.#dependencies;
    const top = (await findPathRow(metadataStore, path)) ?? refuse('ENOENT', `${pathText(path)} does not exist`);
    await trustUsers(this.#dependencies, top.ino, users);
    await changes.settled();
  }

  async promote(path: readonly string[]): Promise<api.HeldBuckets> {
    const held = { lifecycle: [] as string[], access: [] as string[] };
    const dependencies = this.#dependencies;
    const { metadataStore, changes } = dependencies;
    const wasMirror = await this.#command(path, async (directory) => {
      await this.#finishAt(directory);
      if (metadataStore.mirrors.stored(directory)?.receipt !== undefined) {
        await discardReceipt(dependencies, directory, false);
      }
      if (metadataStore.mirrors.get(directory) !== undefined) {
        held.lifecycle = await holdLifecycles(dependencies, directory);
        held.access = await endIdleHolds(dependencies, directory);
      }
      await changes.run(async (change) => {
        asReceiver(change);
        putMirror(change, metadataStore, directory, undefined);
      });
      return true;
    });
    if (!wasMirror) {
      refuse('EINVAL', `${pathText(path)} is not a mirror`, 'Run "ostraka backup list" to see the mirrors.');
    }
    return held;
  }

  abort(path: readonly string[]): Promise<boolean> {
    const dependencies = this.#dependencies;
    return this.#command(path, (directory) =>
      this.#publishing.enqueue(async () => {
        const phase = dependencies.metadataStore.mirrors.stored(directory)?.receipt?.phase;
        const publication = new MirrorPublication(dependencies, directory);
        if (phase === 'applying') {
          await publication.reject(new OperatingError('ECANCELED', 'the operator has discarded the transfer'));
        }
        if (phase !== undefined) {
          if (phase === 'staging') await discardReceipt(dependencies, directory, false);
          else await this.#run(publication);
        }
        return phase !== undefined;
      }),
    );
  }
}
