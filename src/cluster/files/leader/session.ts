/** What a leader knows of one mount, across its connections. */
import { LRUCache } from 'lru-cache';
import type { Clock } from '../../../base/async/clock.js';
import { PendingWork } from '../../../base/async/in-flight.js';
import { allSettled, refuse } from '../../../base/errors.js';
import type { RecordChange } from '../../../engine/namespace/api/namespace.js';
import {
  encodeReceiptRow,
  receiptKey,
  type ReceiptRow,
  type SessionRow,
} from '../../../metadata/index/schema/mount-rows.js';
import { RECEIPT_SLOTS } from '../limits.js';
import type { ChangeHeader } from '../protocol.js';
import { MountLease } from './leases.js';
import { SessionFiles } from './open-files.js';

/** The receipts that a leader remembers beyond the slots. The kernel resends at most half as many requests. */
const RECENT_RECEIPTS_MAX = 2048;

export class Session {
  readonly files = new SessionFiles();
  readonly lease: MountLease;
  /** By slot. */
  readonly receipts = new Map<number, ReceiptRow>();
  /** The calls of all its connections. */
  readonly running = new PendingWork();
  /** The log position of its row, 0 if an earlier leader has written it, or undefined if the index lacks it. */
  position: number | undefined;
  silentMs = 0;
  /** The mount has not opened its files again since this leader began. */
  isAwaited = false;
  /** The latest results. After a takeover, a mount may use a slot before it repeats that slot's change. */
  readonly #results = new LRUCache<string, number>({ max: RECENT_RECEIPTS_MAX });
  /** The attempts in progress, by the ids of their changes. */
  readonly #attempts = new Map<string, Promise<unknown>>();

  constructor(
    readonly id: number,
    public row: SessionRow,
    clock: Clock,
  ) {
    this.lease = new MountLease(clock, (ino) => this.files.hasInode(ino));
  }

  /** Records a committed receipt. */
  keepReceipt(slot: number, receipt: ReceiptRow): void {
    this.receipts.set(slot, receipt);
    this.#results.set(receipt.changeId, receipt.result);
  }

  /**
   * Makes a change, unless that was done.
   * @param make must call its argument in the transaction that makes the change
   * @param replay returns the result of a change that was made earlier, from the number in its receipt
   * @throws OperatingError EIO if the mount has lost locks since it first sent the change
   */
  async once<T>(
    { id, slot, generation }: ChangeHeader,
    make: (record: RecordChange) => Promise<T>,
    replay: (result: number) => Promise<T>,
  ): Promise<T> {
    if (!Number.isInteger(slot) || slot < 0 || slot >= RECEIPT_SLOTS) refuse('EPROTO', `there is no slot ${slot}`);
    // An attempt from an earlier connection may still be running.
    while (this.#attempts.has(id)) await allSettled([Promise.resolve(this.#attempts.get(id))]);
    const receipt = [...this.receipts.values()].find(({ changeId }) => changeId === id);
    const earlier = receipt?.result ?? this.#results.get(id);
    if (earlier !== undefined) return replay(earlier);
    if (generation !== this.row.generation) refuse('EIO', 'the mount was cut off for so long that its session expired');
    const attempt = make((change, result = 0) => {
      const made = { changeId: id, result };
      change.put(receiptKey(this.id, slot), encodeReceiptRow(made));
      change.onCommit(() => this.keepReceipt(slot, made));
    }).finally(() => this.#attempts.delete(id));
    this.#attempts.set(id, attempt);
    return attempt;
  }
}
