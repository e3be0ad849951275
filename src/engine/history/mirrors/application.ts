/**
 * Applies one list of records to a mirror, in bounded transactions. Each commits the cursor, so the next daemon can
 * continue.
 */
import { must } from '../../../base/assert.js';
import { isErrno, OperatingError, refuse } from '../../../base/errors.js';
import { CHANGE_STEP_BYTES, CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { decodeOrder } from '../../../metadata/index/schema/dirent-row.js';
import { uploadRange } from '../../../metadata/index/schema/object-rows.js';
import { orderRange } from '../../../metadata/index/schema/tables.js';
import { bucketVersionRange } from '../../../metadata/index/schema/version-rows.js';
import { ACCESS_SETTINGS } from '../../namespace/api/access-settings.js';
import { HELD, HOLD_SETTING, IDLE, withHold } from '../../namespace/api/held-access.js';
import { isDirectory } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { Bucket } from '../../namespace/api/object-store.js';
import { hasRules, keepOutboxRules } from '../../namespace/api/outbox.js';
import type { CarriedBucket, NodeId } from '../../namespace/api/tree-changes.js';
import { BUCKETS_MAX } from '../../namespace/limits.js';
import { checkBucketName } from '../../objects/keys.js';
import { withVersioning } from '../../objects/versioning-rules.js';
import { bucketAround, bucketWithin } from '../../namespace/tree/bucket-directories.js';
import { type ApplyPlan, ApplyStep } from './apply-step.js';
import {
  asReceiver,
  changeReceipt,
  inconsistent,
  type ReceiverDependencies,
  requireReceivingMirror,
} from './receipts.js';
import { goneName, holdingName } from './mirror-links.js';
import { Restoring } from './restoring.js';
import type { SpooledRecord } from './spool.js';
import { loadPlan } from './stored-plan.js';

/** A record can add as much again as CHANGE_STEP_BYTES, when it drops a file whose data a snapshot saves. */
const STEP_BYTES = CHANGE_STEP_BYTES / 2;
/** The work waits for the disks and the kernel after this many transactions, which bounds what is pending. */
const UNSETTLED_STEPS_MAX = 64;
/** A bucket whose name is taken gets the first free number up to this one appended. */
const NAME_SUFFIX_MAX = 100;

export class Application {
  #steps = 0;
  #restoring: Restoring | undefined;

  constructor(
    private readonly dependencies: ReceiverDependencies,
    private readonly plan: ApplyPlan,
  ) {}

  /** The records that undo a restore are applied as they are. */
  async #loadRestoring(): Promise<void> {
    const { dependencies, plan } = this;
    const { restores, records } = requireReceivingMirror(dependencies.metadataStore, plan.directory).receipt;
    if (restores !== undefined && plan.origin === undefined) {
      this.#restoring ??= new Restoring(dependencies, plan, await loadPlan(dependencies, records));
    }
  }

  async apply(records: readonly SpooledRecord[]): Promise<void> {
    await this.#loadRestoring();
    for (let at = 0; at < records.length;) {
      const { record, bytes } = must(records[at], 'a record');
      if (record.kind !== 'bucket') {
        at = await this.#step((step) => this.#applySome(step, records, at));
      } else {
        await this.#bucket(
          record.id,
          record.bucket && this.#restoring ? this.#restoring.bucket(record.bucket) : record.bucket,
          bytes,
        );
        at++;
      }
    }
  }

  /** Returns the first record that is left. */
  async #applySome(step: ApplyStep, records: readonly SpooledRecord[], first: number): Promise<number> {
    for (let at = first; ; at++) {
      const next = records[at];
      if (next === undefined || next.record.kind === 'bucket') return at;
      if (at > first && (at - first >= CHANGE_STEP_ROWS || step.change.entryBytes + next.bytes > STEP_BYTES)) return at;
      if (!(await (this.#restoring?.apply(step, next.record) ?? step.apply(next.record)))) return at;
      step.pass(next.bytes);
    }
  }

  async #step<T>(body: (step: ApplyStep) => Promise<T>): Promise<T> {
    const { dependencies, plan } = this;
    const { metadataStore, changes, space } = dependencies;
    dependencies.checkRunning();
    if (!space.indexHasRoom) await dependencies.writeBack.room();
    const result = await changes.commit(async (change, now) => {
      asReceiver(change);
      // The spool was charged for the data, and still counts.
      change.quotas.enforced = false;
      const step = new ApplyStep(
        dependencies,
        plan,
        change,
        now,
        must(requireReceivingMirror(metadataStore, plan.directory).receipt.cursor, 'a cursor'),
      );
      const value = await body(step);
      changeReceipt(change, metadataStore, plan.directory, { cursor: step.cursor });
      return value;
    });
    this.#steps++;
    if (this.#steps % UNSETTLED_STEPS_MAX === 0) await changes.settled();
    else await dependencies.clock.yield();
    return result;
  }

  /** A bucket has transactions of its own, because the other records see only committed buckets. */
  async #bucket(id: NodeId, carried: CarriedBucket | undefined, bytes: number): Promise<void> {
    const { buckets, metadataStore } = this.dependencies;
    const directory = await this.#step(async (step) => (await step.links.directory(await step.inoOf(id))).ino);
    const present = metadataStore.buckets.get(directory);
    // A plain copy leaves a bucket that its directory already is.
    if (carried === undefined) {
      return this.#endBucket(this.#restoring === undefined ? present : undefined, async (step) => step.pass(bytes));
    }
    const put = (name: string): Promise<void> =>
      this.#step(async (step) => {
        if (present === undefined) await this.#checkNewBucket(step, directory, name);
        else if (carried.versioning === undefined) await this.#checkNoVersions(step, present);
        const settings = keepOutboxRules(metadataStore.buckets.get(directory), carried.settings);
        const hold = this.#holdOf(carried, metadataStore.buckets.get(directory));
        // A change of nothing applies the rules for Object Lock.
        buckets.putIn(step.change, withVersioning(withHold({ ...carried, name, directory, settings }, hold), {}));
        step.pass(bytes);
      });
    if (present !== undefined) return put(present.name);
    checkBucketName(carried.name);
    await this.#endRemovedBuckets();
    for (let suffix = 1; suffix <= NAME_SUFFIX_MAX; suffix++) {
      const name =
        suffix === 1 ? carried.name : `${carried.name.slice(0, 59).replace(/(?<![.-])[.-]+$/, '')}-${suffix}`;
      if (buckets.get(name) !== undefined) continue;
      try {
        await (buckets.names?.claim(name, () => put(name)) ?? put(name));
      } catch (error) {
        if (isErrno(error, 'EEXIST')) continue;
        throw error;
      }
      const policy = carried.settings.has(ACCESS_SETTINGS.policy)
        ? ' While its policy has the old name, S3 refuses requests for it.'
        : '';
      if (suffix > 1) {
        this.plan.note(`The bucket "${carried.name}" is called "${name}" here, because its name is taken.${policy}`);
      }
      if (hasRules(carried) && this.#restoring?.knowsRules !== true) {
        this.plan.note(`The bucket "${name}" comes without its rules for notifications and replication.`);
      }
      return;
    }
    refuse('EEXIST', `no name is free for the bucket "${carried.name}"`);
  }

  /** A bucket arrives held. The changes of a bucket that both sides had leave its hold as it is. */
  #holdOf(carried: CarriedBucket, present: Bucket | undefined): string | undefined {
    if (this.#restoring !== undefined) return this.#restoring.holdOf(carried);
    if (present === undefined || this.plan.base === undefined) return HELD;
    const hold = present.settings.get(HOLD_SETTING);
    return hold === IDLE ? HELD : hold;
  }

  /**
   * Ends the buckets whose directories the changes have removed. A new bucket may need the name of one, or lie around
   * it.
   */
  async #endRemovedBuckets(): Promise<void> {
    const { metadataStore, clock } = this.dependencies;
    const holding = requireReceivingMirror(metadataStore, this.plan.directory).receipt.cursor?.holding ?? 0;
    if (holding === 0) return;
    for (const [at, bucket] of [...metadataStore.buckets.values()].entries()) {
      if ((await metadataStore.dirent(holding, goneName(bucket.directory))) !== undefined) {
        await this.#endBucket(bucket);
      }
      if ((at + 1) % CHANGE_STEP_ROWS === 0) await clock.yield();
    }
  }

  async #checkNewBucket({ change }: ApplyStep, directory: Ino, name: string): Promise<void> {
    const { buckets } = this.dependencies.metadataStore;
    if (this.dependencies.buckets.get(name) !== undefined) refuse('EEXIST', `the bucket "${name}" exists`);
    if (buckets.size >= BUCKETS_MAX) {
      refuse('E2BIG', `the stream has too many buckets; a pool has at most ${BUCKETS_MAX}`);
    }
    const other = (await bucketAround(change, buckets, directory)) ?? (await bucketWithin(change, buckets, directory));
    if (other !== undefined) {
      throw new OperatingError(
        'EINVAL',
        `the stream's bucket "${name}" would overlap the bucket "${other.name}", and buckets cannot be nested`,
        {
          hint: 'Receive into a directory that is in no bucket.',
        },
      );
    }
  }

  async #checkNoVersions({ change }: ApplyStep, { name, directory }: Bucket): Promise<void> {
    if ((await change.scan(bucketVersionRange(directory, 1))).length > 0) {
      inconsistent(`it leaves versions in the bucket "${name}"`);
    }
  }

  async #checkNoUploads({ change }: ApplyStep, { name, directory }: Bucket): Promise<void> {
    if ((await change.scan(uploadRange(directory, 1))).length > 0) {
      refuse(
        'ENOTEMPTY',
        `the transfer ends the bucket "${name}", which has unfinished uploads`,
        'Abort them with "ostraka upload abort".',
      );
    }
  }

  async #endBucket(bucket: Bucket | undefined, more?: (step: ApplyStep) => Promise<void>): Promise<void> {
    const { buckets, changes } = this.dependencies;
    await this.#step(async (step) => {
      if (bucket !== undefined) {
        await this.#checkNoVersions(step, bucket);
        await this.#checkNoUploads(step, bucket);
        buckets.removeIn(step.change, bucket);
      }
      await more?.(step);
    });
    if (bucket === undefined || buckets.names === undefined) return;
    await changes.settled();
    await buckets.names.release(bucket.name);
  }

  /** Follows the last record. It destroys what is left in the holding directory, and then that. */
  async sweep(): Promise<void> {
    const { metadataStore } = this.dependencies;
    await this.#loadRestoring();
    const restoring = this.#restoring;
    if (restoring !== undefined) await this.#step((step) => restoring.endNode(step));
    while (requireReceivingMirror(metadataStore, this.plan.directory).receipt.cursor?.holding !== 0) {
      const bucket = await this.#step((step) => this.#sweepSome(step));
      if (bucket !== undefined) await this.#endBucket(bucket);
    }
    await restoring?.finish();
  }

  /** Stops at the directory of a bucket, and returns that bucket. */
  async #sweepSome(step: ApplyStep): Promise<Bucket | undefined> {
    const { change, links } = step;
    const entries = (await change.scan(orderRange(links.holding, 0, CHANGE_STEP_ROWS))).map(({ value }) =>
      decodeOrder(value),
    );
    for (const { ino } of entries) {
      const bucket = this.dependencies.metadataStore.buckets.get(ino);
      if (bucket !== undefined || change.entryBytes > STEP_BYTES) return bucket;
      const row = await links.row(ino);
      if (isDirectory(row.mode) && row.size > 0) inconsistent('it removes a directory that is not empty');
      await step.drop(row, await links.release(row));
    }
    if (entries.length > 0) return undefined;
    const row = await links.row(links.holding);
    await step.drop(
      row,
      await links.remove(row, { kind: 'name', parent: this.plan.directory, name: holdingName(row.ino) }),
    );
    links.holding = 0;
    return undefined;
  }
}
