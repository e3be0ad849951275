/**
 * Takes one complete transfer from its spool to the readers. Every step is committed with the receipt, so `run`
 * continues after a crash.
 *
 *   staging ──begin──▶ applying ──flip──▶ cleaning ──▶ (no receipt)
 *                         └─refused─▶ undoing ──┘
 *
 * While the phase is `applying` or `undoing`, readers see the snapshot `receipt.before`. To undo, and to discard files
 * for a forced transfer, the live rows are taken back to a snapshot by the changes between that and a work snapshot.
 */
import { must } from '../../../base/assert.js';
import { asOperatingError, type OperatingError, refuse } from '../../../base/errors.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { INODE_HAS_XATTRS, ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import {
  type ApplyCursor,
  encodeReceived,
  type Receipt,
  receivedKey,
  type MirrorRow,
} from '../../../metadata/index/schema/mirror-rows.js';
import { tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import type { ChangeRecord } from '../../namespace/api/change-codec.js';
import { CONTROL_NAME, type Ino } from '../../namespace/api/namespace.js';
import type { Snapshot } from '../../namespace/api/snapshots.js';
import { SavedState } from '../snapshots/saved-state.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { Application } from './application.js';
import { discardReceipt } from './discarding.js';
import { asReceiver, changeReceipt, putMirror, type ReceiverDependencies, requireReceivingMirror } from './receipts.js';
import type { KeptLocks } from './mirror-locks.js';
import { checkRetainedFiles } from './retained-files.js';
import { SavedTree } from './saved-tree.js';
import { readSpoolRecords, sharedNodes, type SpooledRecord, spoolRow } from './spool.js';
import { TreeDiff } from './tree-diff.js';
import { ignoreReportedElsewhere } from '../../../base/expected-errors.js';

/** The transient errors, after which the work is tried again. Any other makes the receiver undo the changes. */
const PASSING_CODES: readonly string[] = ['ENOSPC', 'EROFS', 'EBUSY', 'EAGAIN', 'ECANCELED', 'ETIMEDOUT'];
const NOTES_MAX = 100;
/** The records of a revert that are applied at a time. Each can hold a list of parts. */
const REVERT_RECORDS = 64;

/** Returns a cursor at the start of a stage of applying changes. */
export function newCursor(stage: ApplyCursor['stage']): ApplyCursor {
  return { stage, record: 0, within: 0, data: 0, node: 0, base: 0, offset: 0, xattrBytes: 0, holding: 0 };
}

export class MirrorPublication {
  readonly notes = new Set<string>();
  onProgress: ((fraction: number) => void) | undefined;
  /** The snapshot of the new state, once readers see that. */
  published: Snapshot | undefined;
  /** Why the changes were undone. */
  refusal: OperatingError | undefined;

  constructor(
    private readonly dependencies: ReceiverDependencies,
    readonly directory: Ino,
  ) {}

  get #row(): MirrorRow & { readonly receipt: Receipt } {
    return requireReceivingMirror(this.dependencies.metadataStore, this.directory);
  }

  /** Works until the receipt is gone. It can be called again after a failure. */
  async run(): Promise<void> {
    if (this.#row.receipt.phase === 'applying') {
      await this.#apply().catch(async (thrown: unknown) => {
        const error = asOperatingError(thrown);
        if (PASSING_CODES.includes(error.code) || this.#row.receipt.phase !== 'applying') throw error;
        await this.reject(error);
      });
    }
    if (this.#row.receipt.phase === 'undoing') await this.#undo();
    await this.#cleanUp();
  }

  /** Makes the next `run` undo the changes. */
  async reject(error: OperatingError): Promise<void> {
    await this.dependencies.metadataStore.cleanUp((change) =>
      this.#change(change, { phase: 'undoing', refusal: error.message.slice(0, 4096) }),
    );
    this.refusal = error;
  }

  #change(change: MetadataTransaction, changes: Partial<Receipt>): void {
    asReceiver(change);
    changeReceipt(change, this.dependencies.metadataStore, this.directory, changes);
  }

  #snapshot(id: number): Snapshot {
    return (
      this.dependencies.snapshots.all().find((each) => each.id === id) ??
      refuse('ESTALE', 'a snapshot that the transfer needs has been deleted')
    );
  }

  #state(snapshot: Snapshot): SavedState {
    return new SavedState(this.dependencies.metadataStore.index, snapshot, this.dependencies.clock, snapshot.full);
  }

  #note = (text: string): void => {
    if (this.notes.size < NOTES_MAX) this.notes.add(text);
  };

  async #apply(): Promise<void> {
    const { dependencies, directory } = this;
    if (this.#row.receipt.recovery !== dependencies.metadataStore.changesMin) {
      refuse('ESTALE', 'the index was recovered during the transfer');
    }
    if (this.#row.receipt.cursor?.stage === 'clear') await this.#clear();
    const { transfer, data, records, before, work } = this.#row.receipt;
    const base = transfer.base && this.#state(this.#snapshot(work ?? before));
    const file = await spoolRow(dependencies.metadataStore, records);
    const sources = await sharedNodes(dependencies, file);
    const application = new Application(dependencies, {
      directory,
      base,
      data,
      sources,
      locks: 'compliance',
      note: this.#note,
    });
    for (;;) {
      const at = must(this.#row.receipt.cursor, 'a cursor').record;
      if (at >= file.size) break;
      this.onProgress?.(at / file.size);
      await application.apply(await readSpoolRecords(dependencies, file, at));
    }
    await application.sweep();
    await checkRetainedFiles(dependencies, directory, this.#snapshot(before), this.#row.adopted ? 'all' : 'compliance');
    if (directory === ROOT_INO && (await dependencies.metadataStore.dirent(directory, CONTROL_NAME)) !== undefined) {
      this.#note(`The received /${CONTROL_NAME} hides the control directory, in which the mount shows the snapshots.`);
    }
    await this.#flip();
  }

  /** Brings the live rows into the state from which the records begin. */
  async #clear(): Promise<void> {
    const { metadataStore } = this.dependencies;
    const { adopted, receipt } = this.#row;
    const locks = adopted ? 'others' : 'none';
    const cursor = newCursor('records');
    if (receipt.reverts !== undefined) {
      await this.#revert(this.#snapshot(receipt.reverts), locks);
      await this.#takeWorkSnapshot(cursor);
      return;
    }
    const top = await metadataStore.inode(this.directory);
    const isBare =
      top?.size === 0 &&
      (top.flags & INODE_HAS_XATTRS) === 0 &&
      metadataStore.buckets.get(top.ino)?.versioning === undefined;
    if (!isBare) await this.#revert(undefined, locks);
    await this.#dropBindings();
    await metadataStore.change((change) => this.#change(change, { cursor }));
  }

  /**
   * Takes the live rows back to a snapshot, or empties the directory. After an interruption it starts again from what
   * is there.
   */
  async #revert(to: Snapshot | undefined, locks: KeptLocks): Promise<void> {
    const { dependencies, directory } = this;
    const { metadataStore, clock } = dependencies;
    const { index, classes } = metadataStore;
    const before = await SavedTree.open(index, clock, await this.#takeWorkSnapshot(newCursor('clear')), directory);
    const after = to === undefined ? before : await SavedTree.open(index, clock, to, directory);
    const application = new Application(dependencies, {
      directory,
      base: before.state,
      origin: after.state,
      data: 0,
      locks,
      note: this.#note,
    });
    const records: SpooledRecord[] = [];
    const add = (record: ChangeRecord): Promise<void> | undefined => {
      const bytes = 'attributes' in record ? record.attributes.parts.length : 0;
      records.push({ record, bytes });
      if (records.length < REVERT_RECORDS) return undefined;
      const batch = records.splice(0);
      return application.apply(batch);
    };
    const diff = new TreeDiff({ index, clock, classes }, before, after, {
      add,
      content: ({ row }) => add({ kind: 'keep', offset: 0, bytes: row.size }),
    });
    if (to === undefined) await diff.removal();
    else await diff.changes();
    await application.apply(records);
    await application.sweep();
  }

  async #takeWorkSnapshot(cursor: ApplyCursor): Promise<Snapshot> {
    await this.#dropBindings();
    await this.#deleteSnapshot(this.#row.receipt.work);
    return this.dependencies.snapshots.createForMirror('receiving', (change, { id }) =>
      this.#change(change, { work: id, cursor }),
    );
  }

  /** A snapshot that the operator has put on hold stays. */
  async #deleteSnapshot(id: number | undefined): Promise<void> {
    const snapshot = this.dependencies.snapshots.all().find((each) => each.id === id);
    if (
      snapshot !== undefined &&
      snapshot.heldUntilSeconds * 1000 <= this.dependencies.metadataStore.clockWatch.trustedMs
    ) {
      await this.dependencies.snapshots.delete(snapshot.name, true);
    }
  }

  async #dropBindings(): Promise<void> {
    const { metadataStore, clock, checkRunning } = this.dependencies;
    let range = tableRange(TABLES.binding, CHANGE_STEP_ROWS);
    for (;;) {
      const rows = await metadataStore.index.scan(range);
      if (rows.length === 0) break;
      checkRunning();
      const keys = rows.map(({ key }) => key);
      await metadataStore.cleanUp((change) => keys.forEach((key) => change.delete(key)));
      range = { ...range, start: keys.at(-1) ?? range.start };
      await clock.yield();
    }
  }

  async #flip(): Promise<void> {
    const { dependencies, directory } = this;
    const { metadataStore, changes, clock } = dependencies;
    await this.#dropBindings();
    await changes.settled();
    const { source, path, target: state } = this.#row.receipt.transfer;
    this.published = await dependencies.snapshots.createForMirror(state.name, (change, { id }) => {
      const row = this.#row;
      const holds = { source, path, state, receivedSeconds: clock.now().seconds, snapshot: id };
      asReceiver(change);
      change.put(receivedKey(directory, id), encodeReceived({ directory, snapshot: id, state }));
      putMirror(change, metadataStore, directory, {
        ...row,
        holds,
        receipt: { ...row.receipt, phase: 'cleaning', cursor: undefined },
      });
    });
  }

  async #undo(): Promise<void> {
    const { metadataStore, changes } = this.dependencies;
    await this.#revert(this.#snapshot(this.#row.receipt.before), 'none');
    await this.#dropBindings();
    await changes.settled();
    await changes.run(async (change) => {
      const { holds, receipt, ...row } = this.#row;
      asReceiver(change);
      // Some files have new inodes now, so the snapshot of this state cannot serve as the next base.
      const kept = holds && { ...holds, snapshot: undefined };
      const ended = { ...receipt, phase: 'cleaning', cursor: undefined, promotes: false } as const;
      putMirror(change, metadataStore, this.directory, { ...row, holds: kept, receipt: ended });
    });
  }

  async #cleanUp(): Promise<void> {
    const { work, before, keepsBefore } = this.#row.receipt;
    await this.dependencies.oldState.outdate(before);
    await this.#deleteSnapshot(work);
    if (keepsBefore !== true) await this.#deleteSnapshot(before);
    await discardReceipt(this.dependencies, this.directory, this.#row.receipt.promotes);
    await this.dependencies.changes.settled().catch(ignoreReportedElsewhere);
  }
}
