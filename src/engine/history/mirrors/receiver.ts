/**
 * The receiving end of one transfer. It makes the directory a mirror, spools the changes, and hands them over for
 * publication.
 */
import { must } from '../../../base/assert.js';
import { asOperatingError, isErrno, refuse } from '../../../base/errors.js';
import type { OptionalFeature } from '../../../data/disk/identity/features.js';
import {
  INODE_LOCK_FLAGS,
  INODE_ORDINARY_PATH,
  INODE_SOFT_RETENTION,
  type InodeRow,
  ROOT_INO,
} from '../../../metadata/index/schema/inode-row.js';
import type { Receipt } from '../../../metadata/index/schema/mirror-rows.js';
import type { ChangeRecord } from '../../namespace/api/change-codec.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { IncomingTransfer, Received, ReceiveOptions } from '../../namespace/api/mirrors.js';
import type { Snapshot } from '../../namespace/api/snapshots.js';
import { type Change, isSamePosition, type ChangePosition, START } from '../../namespace/api/tree-changes.js';
import { SNAPSHOTS_MAX } from '../../namespace/limits.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { checkFileName } from '../../namespace/tree/directories.js';
import { makeDirectory } from '../../namespace/tree/entries.js';
import { type MirrorAdmission, admit, checkPlace, checkMirrorUnchanged } from './admission.js';
import { discardReceipt } from './discarding.js';
import { newCursor, MirrorPublication } from './publication.js';
import { asReceiver, changeReceipt, putMirror, type ReceiverDependencies, requireReceivingMirror } from './receipts.js';
import { newSpoolFile, readSpoolRecords, spoolRow, SpoolWriter } from './spool.js';
import { storePlan } from './stored-plan.js';
import { pathText, findPathRow } from './tree-states.js';
import { ignoreInCleanup, ignoreReportedElsewhere } from '../../../base/expected-errors.js';

/** The mirrors of a pool. All rows stay in memory. */
const MIRRORS_MAX = 1000;
/** A receiver leaves this many of SNAPSHOTS_MAX to the operator and the schedule. */
const SNAPSHOTS_FOR_OWN_USE = 256;
/** The rows of a file take about this many times the bytes of its records, on each voter's disk. */
const ROW_BYTES_PER_RECORD_BYTE = 8;

/** What a receiver needs from the service that has opened it. */
export interface ReceiverOwner {
  /** Runs `begin` once no other mirror changes, and then the publication. */
  publish(publication: MirrorPublication, begin: () => Promise<void>): Promise<void>;
  /** Is called when the receiver is closed. */
  release(): void;
}

/** Returns the features of a pool that a change needs, beyond `s3`, which the ETag of any file needs. */
function featuresOf(change: Change): OptionalFeature[] {
  if (change.kind === 'lost') return ['lost-data'];
  const bucket = change.kind === 'bucket' ? change.bucket : undefined;
  const { flags = 0, lockedUntilMs = 0, version = 0 } = 'attributes' in change ? change.attributes : {};
  const locks = bucket?.objectLock === true || (flags & INODE_LOCK_FLAGS) !== 0 || lockedUntilMs !== 0;
  const versions =
    bucket?.versioning !== undefined || (flags & (INODE_SOFT_RETENTION | INODE_ORDINARY_PATH)) !== 0 || version !== 0;
  return [...(locks ? ['locks' as const] : []), ...(versions ? ['versions' as const] : [])];
}

function addedInodes(change: Change | ChangeRecord): number {
  if (change.kind === 'node') return change.base === change.id ? 0 : 1;
  return change.kind === 'unlink' && change.isGone ? -1 : 0;
}

function checkSnapshotRoom({ snapshots }: ReceiverDependencies): void {
  if (snapshots.all().length >= SNAPSHOTS_MAX - SNAPSHOTS_FOR_OWN_USE) {
    refuse(
      'ENOSPC',
      `the pool has ${snapshots.all().length} snapshots, and receives no more`,
      'Delete some snapshots.',
    );
  }
}

/** Returns the directory after it has made the missing ones on its path. */
async function directoryFor(
  change: MetadataTransaction,
  dependencies: ReceiverDependencies,
  path: readonly string[],
): Promise<{ top: InodeRow; isMade: boolean }> {
  let top = must(await change.inode(ROOT_INO), 'the root');
  let depth = 0;
  for (; depth < path.length; depth++) {
    const entry = await change.dirent(top.ino, path[depth] ?? '');
    if (entry === undefined) break;
    top = (await change.inode(entry.ino)) ?? refuse('EIO', `inode ${entry.ino} is missing`);
  }
  await checkPlace(dependencies.metadataStore, pathText(path), top, depth === path.length);
  for (const name of path.slice(depth)) {
    checkFileName(name);
    top = await makeDirectory(change, { parent: top.ino, name }, top, dependencies.clock.now());
  }
  return { top, isMade: depth < path.length };
}

/**
 * Returns true if the directory has an interrupted transfer that the sender continues.
 * @throws OperatingError ESTALE
 */
function resumes(
  { metadataStore }: ReceiverDependencies,
  { transfer, from, path }: ReceiveOptions,
  receipt: Receipt | undefined,
): boolean {
  const isSame = receipt?.transfer.target.id === transfer.target.id && receipt.transfer.base?.id === transfer.base?.id;
  // A recovered index may refer to a spool that was freed since (I14).
  const position =
    isSame && receipt.transfer.source === transfer.source && receipt.recovery === metadataStore.changesMin
      ? receipt.position
      : undefined;
  if (from === 'any' || isSamePosition(from, position ?? START)) return position !== undefined;
  if (isSamePosition(from, START)) return false;
  const why = position === undefined ? 'has no interrupted transfer of that snapshot' : 'has stopped at another point';
  return refuse('ESTALE', `the stream resumes a transfer, but ${pathText(path)} ${why}`, 'Send the whole stream.');
}

/**
 * A commit may have succeeded without becoming durable, and no receiver then exists to make the directory writable
 * again.
 */
function interrupting({ metadataStore }: ReceiverDependencies, directory: () => Ino): (error: unknown) => never {
  return (error) => {
    metadataStore.mirrors.interrupt(directory());
    throw error;
  };
}

/** The directory of an interrupted restore becomes read-only again, and may have changed until then. */
async function reopenReceipt(
  { metadataStore, changes }: ReceiverDependencies,
  options: ReceiveOptions,
  directory: Ino,
): Promise<Ino> {
  const promotes = options.promote === true;
  if (promotes || metadataStore.mirrors.interrupted.has(directory)) {
    await changes.run(async (change) => {
      const top = await findPathRow(metadataStore, options.path);
      const shown = pathText(options.path);
      const row = metadataStore.mirrors.stored(directory);
      if (top?.ino !== directory || row?.receipt === undefined) refuse('EBUSY', `${shown} has just changed`);
      await checkPlace(metadataStore, shown, top, true);
      putMirror(change, metadataStore, directory, {
        ...row,
        adopted: row.adopted || top.size > 0,
        receipt: { ...row.receipt, promotes },
      });
    });
  }
  return directory;
}

/**
 * Takes over what an interrupted restore of the same state has received, if its own directory has got other files
 * since.
 */
async function takeSpool(
  change: MetadataTransaction,
  dependencies: ReceiverDependencies,
  options: ReceiveOptions,
  top: InodeRow,
): Promise<Pick<Receipt, 'records' | 'data' | 'position'> | undefined> {
  if (options.promote !== true || options.from !== 'any') return undefined;
  for (const { directory, receipt } of change.mirrors.interrupted.values()) {
    if (receipt === undefined || !resumes(dependencies, options, receipt) || dependencies.isInUse(directory)) continue;
    const { records, data, position } = receipt;
    const old = await change.inode(directory);
    const spool = await change.inode(data);
    if (
      (old?.size ?? 0) === 0 ||
      spool === undefined ||
      change.quotas.effective(spool.quota) !== change.quotas.effective(top.quota)
    ) {
      continue;
    }
    putMirror(change, dependencies.metadataStore, directory, undefined);
    return { records, data, position };
  }
  return undefined;
}

/** Gives the directory a receipt, unless it continues the one that it has. */
async function openReceipt(
  dependencies: ReceiverDependencies,
  options: ReceiveOptions,
  found: InodeRow | undefined,
): Promise<Ino> {
  const { metadataStore, changes, writeBack } = dependencies;
  const old = found && metadataStore.mirrors.stored(found.ino)?.receipt;
  if (resumes(dependencies, options, old) && found !== undefined) {
    return reopenReceipt(dependencies, options, found.ino).catch(interrupting(dependencies, () => found.ino));
  }
  if (found !== undefined && old !== undefined) await discardReceipt(dependencies, found.ino, false);
  await writeBack.room();
  let directory = 0;
  await changes
    .first('replicas', async (change) => {
      const { top, isMade } = await directoryFor(change, dependencies, options.path);
      const mirror = metadataStore.mirrors.stored(top.ino);
      if (mirror?.receipt !== undefined || (!isMade && top.ino !== found?.ino)) {
        refuse('EBUSY', `${pathText(options.path)} has just changed`);
      }
      if (mirror === undefined && metadataStore.mirrors.allStored().length >= MIRRORS_MAX) {
        refuse('ENOSPC', `a pool has at most ${MIRRORS_MAX} mirrors`);
      }
      const spool = (await takeSpool(change, dependencies, options, top)) ?? {
        records: newSpoolFile(change, top),
        data: newSpoolFile(change, top),
        position: START,
      };
      const start = {
        recovery: metadataStore.changesMin,
        promotes: options.promote === true,
        before: 0,
        madeDirectory: isMade,
      };
      const receipt = { transfer: options.transfer, phase: 'staging', ...spool, ...start } as const;
      const adopted = top.size > 0 || options.transfer.base !== undefined;
      putMirror(change, metadataStore, top.ino, { directory: top.ino, adopted, ...mirror, receipt });
      directory = top.ino;
    })
    .catch(interrupting(dependencies, () => directory));
  return directory;
}

export class MirrorReceiver implements IncomingTransfer<Received> {
  readonly position: ChangePosition;
  readonly takesShares = true;
  readonly #spool: SpoolWriter;
  /** The inodes that the changes so far add, less those that they remove. */
  #inodes = 0;
  #isClosed = false;
  #restores: Receipt['restores'];

  private constructor(
    private readonly dependencies: ReceiverDependencies,
    private readonly options: ReceiveOptions,
    readonly directory: Ino,
    private readonly owner: ReceiverOwner,
  ) {
    this.#spool = new SpoolWriter(dependencies, directory);
    this.position = this.#spool.position;
  }

  /** @param found the directory, if it exists */
  static async open(
    dependencies: ReceiverDependencies,
    options: ReceiveOptions,
    found: InodeRow | undefined,
    owner: ReceiverOwner,
  ): Promise<MirrorReceiver> {
    const { metadataStore } = dependencies;
    const shown = pathText(options.path);
    checkSnapshotRoom(dependencies);
    if (found !== undefined) await metadataStore.exclusively(() => checkPlace(metadataStore, shown, found, true));
    const { base, discards } = await admit(metadataStore, options, found);
    // A mirror would refuse the writes that are still in memory.
    if (found !== undefined && found.size > 0 && metadataStore.mirrors.get(found.ino) === undefined) {
      await dependencies.snapshots.commitOpenFiles();
    }
    // The check is repeated at the end, but a refusal should not wait for the whole stream.
    if (found !== undefined && base !== undefined && !discards) {
      await checkMirrorUnchanged(dependencies, shown, found.ino, base);
    }
    const receiver = new MirrorReceiver(dependencies, options, await openReceipt(dependencies, options, found), owner);
    await receiver.#countSpooled().catch(async (error: unknown) => {
      await receiver.close();
      throw error;
    });
    return receiver;
  }

  /** A resumed transfer counts the inodes of its earlier attempts too, if a quota limits them. */
  async #countSpooled(): Promise<void> {
    const { metadataStore, clock, checkRunning } = this.dependencies;
    const file = await spoolRow(metadataStore, requireReceivingMirror(metadataStore, this.directory).receipt.records);
    if (metadataStore.quotas.room(file.quota).inodes === Infinity) return;
    let at = 0;
    while (at < file.size) {
      checkRunning();
      for (const { record, bytes } of await readSpoolRecords(this.dependencies, file, at)) {
        this.#inodes += addedInodes(record);
        at += bytes;
      }
      await clock.yield();
    }
  }

  async #checkInodes(): Promise<void> {
    const { metadataStore } = this.dependencies;
    const { quota } = await spoolRow(metadataStore, requireReceivingMirror(metadataStore, this.directory).receipt.data);
    const refusal = metadataStore.quotas.refusal(quota, 0, this.#inodes);
    if (refusal !== undefined) throw refusal;
  }

  /** Names the directory in the error of a quota. Nobody can delete files in a mirror, as that error would advise. */
  #explain = (thrown: unknown): never => {
    if (!isErrno(thrown, 'EDQUOT')) throw thrown;
    const message = `the transfer does not fit into ${pathText(this.options.path)}: ${asOperatingError(thrown).message}`;
    return refuse('EDQUOT', message, 'Raise the limit in the receiving pool with "ostraka quota set".');
  };

  add(changes: readonly Change[]): Promise<void> {
    return this.#add(changes).catch(this.#explain);
  }

  async #add(changes: readonly Change[]): Promise<void> {
    const { metadataStore, checkRunning } = this.dependencies;
    checkRunning();
    for (const change of changes) {
      for (const feature of featuresOf(change)) {
        if (!metadataStore.features.has(feature)) await this.#gain(feature);
      }
      this.#inodes += addedInodes(change);
      await this.#spool.add(change);
    }
    await this.#checkInodes();
  }

  #gain(feature: OptionalFeature): Promise<void> {
    return this.dependencies.changes.first(feature, async () => undefined);
  }

  async finish(onProgress?: (fraction: number) => void): Promise<Received> {
    await this.#spool
      .end()
      .then(() => this.#checkInodes())
      .catch(this.#explain);
    const plan = await this.options.plan?.();
    if (plan !== undefined) {
      await storePlan(
        this.dependencies,
        requireReceivingMirror(this.dependencies.metadataStore, this.directory).receipt.records,
        plan,
      );
    }
    this.#restores = plan && (plan.isCopy ? 'copy' : 'all');
    const publication = Object.assign(new MirrorPublication(this.dependencies, this.directory), { onProgress });
    await this.owner.publish(publication, () => this.#begin());
    if (publication.refusal !== undefined) throw publication.refusal;
    return {
      snapshot: must(publication.published, 'a transfer is published or refused'),
      notes: [...publication.notes],
    };
  }

  /** Makes readers see a snapshot of the present state, so that the live rows may change. */
  async #begin(): Promise<void> {
    const { dependencies, options, directory } = this;
    const { metadataStore, snapshots, writeBack } = dependencies;
    const { holds, adopted, receipt } = requireReceivingMirror(metadataStore, directory);
    checkSnapshotRoom(dependencies);
    await writeBack.room(ROW_BYTES_PER_RECORD_BYTE * (await spoolRow(metadataStore, receipt.records)).size);
    if (!metadataStore.features.has('s3')) await this.#gain('s3');
    const admission = await admit(metadataStore, options, await metadataStore.inode(directory));
    const { base, discards } = admission;
    if (base !== undefined && !discards) {
      await checkMirrorUnchanged(dependencies, pathText(options.path), directory, base);
    }
    const keptBaseId = discards ? undefined : base?.id;
    const same = adopted ? keptBaseId : holds?.snapshot;
    const last = (): Snapshot | undefined => snapshots.all().find(({ id }) => id === same);
    if (last() === undefined) {
      await snapshots.createForMirror(discards ? 'before-receive' : 'receiving', (change, before) =>
        this.#start(change, admission, before, discards),
      );
    } else {
      await dependencies.changes.run(async (change) =>
        this.#start(change, admission, last() ?? refuse('EBUSY', 'a snapshot has just been deleted'), true),
      );
    }
  }

  #start(
    change: MetadataTransaction,
    { base, discards }: MirrorAdmission,
    before: Snapshot,
    keepsBefore: boolean,
  ): void {
    const { transfer, promote = false } = this.options;
    asReceiver(change);
    changeReceipt(change, this.dependencies.metadataStore, this.directory, {
      phase: 'applying',
      before: before.id,
      keepsBefore,
      reverts: discards ? base?.id : undefined,
      promotes: promote,
      restores: this.#restores,
      cursor: newCursor(discards || transfer.base === undefined ? 'clear' : 'records'),
    });
  }

  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    const { metadataStore, changes } = this.dependencies;
    await this.#spool.close();
    // A transfer that has brought nothing leaves nothing.
    const receipt = metadataStore.mirrors.get(this.directory)?.receipt;
    if (receipt?.phase === 'staging' && isSamePosition(receipt.position, START)) {
      await discardReceipt(this.dependencies, this.directory, false).catch(ignoreInCleanup);
    }
    metadataStore.mirrors.interrupt(this.directory);
    await changes.settled().catch(ignoreReportedElsewhere);
    this.owner.release();
  }
}
