/**
 * The `QuorumLog` of a partition's leader. Its only voter is the witness in etcd, which stands for etcd's own majority.
 */
import { must } from '../../base/assert.js';
import type { Cancel } from '../../base/async/clock.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import { EPOCH_MAX } from '../../base/data/ids.js';
import { OperatingError, refuse } from '../../base/errors.js';
import { isStoreAddress } from '../../data/disk/identity/disk-opener.js';
import type { PoolMember } from '../../data/disk/identity/membership.js';
import type { AuditedPart, AuditOptions } from '../../metadata/quorum/api/audit.js';
import type {
  ExternalLog,
  OpenedLog,
  QuorumLog,
  QuorumOptions,
  VoterStatus,
} from '../../metadata/quorum/api/quorum-log.js';
import type { LogPoint } from '../../metadata/quorum/api/state-machine.js';
import { RegularRead } from '../api/regular-read.js';
import { Appender, type AppenderOptions, type LedLog } from './appender.js';
import { catchUp } from './catch-up.js';
import { readCheckpoint } from './checkpoint-record.js';
import { Checkpointer, type CheckpointerOptions } from './checkpointer.js';
import type { HighWaterMarks } from './high-water-marks.js';
import { logPoint } from './layout.js';
import { auditLog } from './log-audit.js';
import { readCheckedLog } from './rollback-check.js';
import { ignoreUntilRetry } from '../../base/expected-errors.js';

/**
 * A leader compares etcd with what it has seen at this interval, because an idle one would not notice a rollback
 * otherwise.
 */
const ROLLBACK_CHECK_MS = 2000;
const ONLY_VOTER = 'etcd is the only voter of a partition, and cannot be removed or replaced';

/**
 * Keeps reads working while etcd has used up its quota. No reader may see an entry that etcd has refused, so the leader
 * opens its pool again from what etcd holds, read-only. It does so once more when etcd accepts changes. Both happen
 * under the same leadership, because a full etcd grants no new one.
 */
export interface FullEtcdHandler {
  /** The log has opened read-only. */
  opened(refusal: OperatingError): void;
  /** The caller must close the pool, and open it again. */
  reopen(): void;
}

export interface LeaderOptions extends CheckpointerOptions, LedLog {
  readonly marks: Pick<HighWaterMarks, 'begin' | 'close'>;
  /** Handles a full etcd. Without it, the log does not open while etcd is full. */
  readonly whenFull?: FullEtcdHandler | undefined;
}

class EtcdLog implements QuorumLog, ExternalLog {
  readonly #options: LeaderOptions;
  readonly #appender: Appender;
  readonly #checkpointer: Checkpointer;
  readonly #witness: number;
  /** Why the log has opened read-only. Its only entry is then the lead entry, which the appender keeps sending. */
  readonly #openedFull: OperatingError | undefined;
  readonly #stopChecking: Cancel;
  #closed = false;

  constructor(options: LeaderOptions, appender: Appender, checkpointer: Checkpointer, witness: number) {
    this.#options = options;
    this.#appender = appender;
    this.#checkpointer = checkpointer;
    this.#witness = witness;
    this.#openedFull = appender.durablePosition < appender.point.position ? appender.failure : undefined;
    const regular = new RegularRead(options.kv, options.clock);
    // A rollback halts the cluster, which ends the leadership.
    this.#stopChecking = repeatEvery(options.clock, ROLLBACK_CHECK_MS, () =>
      regular.ifDue(() => readCheckedLog(options)).catch(ignoreUntilRetry),
    );
    if (this.#openedFull === undefined) checkpointer.start();
    else options.whenFull?.opened(this.#openedFull);
    if (options.whenFull !== undefined) void this.#reopenWhenNeeded(options.whenFull);
  }

  get external(): ExternalLog {
    return this;
  }

  get writable(): boolean {
    return this.#refusal === undefined;
  }

  get readOnlyReason(): string | undefined {
    const refusal = this.#refusal;
    return refusal?.hint === undefined ? refusal?.message : `${refusal.message}. ${refusal.hint}`;
  }

  get refusalCode(): 'EROFS' | 'ENOSPC' {
    return this.#refusal?.code === 'ENOSPC' ? 'ENOSPC' : 'EROFS';
  }

  get epoch(): number {
    return this.#appender.epoch;
  }

  get head(): LogPoint {
    return this.#appender.point;
  }

  get durablePosition(): number {
    return this.#openedFull === undefined ? this.#appender.durablePosition : this.head.position;
  }

  get hasUndurable(): boolean {
    return this.head.position > this.durablePosition;
  }

  get trouble(): OperatingError | undefined {
    return this.#checkpointer.trouble;
  }

  get checkpointHolders(): PoolMember[][] {
    return this.#checkpointer.holders;
  }

  get #refusal(): OperatingError | undefined {
    if (this.#closed) return new OperatingError('EROFS', 'the log is closed');
    if (this.#openedFull !== undefined) return this.#openedFull;
    const { failure } = this.#checkpointer;
    if (this.#appender.failure !== undefined || failure === undefined || !this.#checkpointer.logFull) {
      return this.#appender.failure;
    }
    const message = `the log in etcd is full, and cannot be trimmed (${failure.message})`;
    return new OperatingError(failure.code === 'ENOSPC' ? 'ENOSPC' : 'EROFS', message, {
      hint: 'Bring back the stores, or free space in them. Writing then resumes automatically.',
    });
  }

  reserve(): Promise<void> | undefined {
    const appender = this.#appender;
    const waitsForTrim = this.#checkpointer.logFull && !appender.syncing;
    // `append` reports the error.
    if (!(waitsForTrim || appender.backlogFull) || !this.writable) return undefined;
    const room = appender.room.wait();
    if (waitsForTrim) this.#checkpointer.takeIfDue();
    return room;
  }

  append(payload: Uint8Array): number {
    const refusal = this.#refusal;
    if (refusal !== undefined) throw refusal;
    return this.#appender.append('data', payload);
  }

  durable(position: number): Promise<void> {
    return position <= this.durablePosition ? Promise.resolve() : this.#appender.durable(position);
  }

  setVoterDisk(): void {
    // The log talks to etcd itself, and does not need the witness's files.
  }

  voters(): VoterStatus[] {
    const { failure, durablePosition } = this.#appender;
    const state = failure === undefined ? 'online' : 'absent';
    return [
      {
        number: this.#witness,
        state,
        reason: failure?.message,
        syncedPosition: durablePosition,
        replicaPosition: durablePosition,
      },
    ];
  }

  audit(options: AuditOptions): Promise<AuditedPart[]> {
    return auditLog(this.#options, this.#checkpointer, this.#witness, options);
  }

  addLearner(): Promise<void> {
    return Promise.reject(new OperatingError('EINVAL', ONLY_VOTER));
  }

  dropLearner(): Promise<void> {
    return Promise.resolve();
  }

  changeVoters(): Promise<void> {
    return Promise.reject(new OperatingError('EINVAL', ONLY_VOTER));
  }

  async prepareMembers(members: readonly PoolMember[]): Promise<void> {
    for (const { number, role, state, voter, directory } of members) {
      if (number === this.#witness ? state !== 'active' || !voter : voter || role !== 'data') {
        refuse('EINVAL', ONLY_VOTER);
      }
      if (!isStoreAddress(directory)) {
        refuse('EINVAL', `${directory} is not a store: every node of a cluster must be able to reach a disk`);
      }
    }
    if (!members.some(({ number }) => number === this.#witness)) refuse('EINVAL', ONLY_VOTER);
    // The index must survive m losses without the stores that leave (I7).
    const leaves = this.#options.disks.membership.members.some(
      ({ number }) => !members.some((each) => each.number === number),
    );
    if (leaves && !this.#checkpointer.isCoveredBy(members)) await this.#checkpointer.takeFull({ members });
  }

  confirm(): Promise<void> {
    return this.#options.leadership.confirm();
  }

  allowIncrements(recordFeature: () => Promise<void>): void {
    this.#checkpointer.recordFeature = recordFeature;
  }

  renewCheckpoint(): Promise<void> {
    return this.#checkpointer.renew();
  }

  checkpoint(): Promise<void> {
    return this.#checkpointer.takeFull({ alone: true });
  }

  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    this.#stopChecking();
    this.#appender.room.open();
    await this.#checkpointer.stop();
    await this.#appender.close();
    await Promise.all([this.#options.marks.close(), this.#options.seen.saved()]);
  }

  async #reopenWhenNeeded(handler: FullEtcdHandler): Promise<void> {
    const appender = this.#appender;
    while (!this.#closed && appender.etcdFull === (this.#openedFull !== undefined)) await appender.room.wait();
    if (!this.#closed) handler.reopen();
  }
}

export type EtcdLogOptions = AppenderOptions & Pick<QuorumOptions, 'voters' | 'lineage' | 'membershipStands'>;

/**
 * Brings the working replica up to date, and begins a new epoch.
 * @throws OperatingError ESTALE if the leadership has ended; the errors of `catchUp`
 */
export async function openEtcdLog(quorum: EtcdLogOptions, options: LeaderOptions): Promise<OpenedLog> {
  const { leadership, partition, marks, disks, whenFull } = options;
  const { lineage, voters } = quorum;
  const { number, disk } = must(voters[0], 'a pool has a voter');
  if (voters.length > 1) {
    refuse('EINVAL', `partition ${partition} has ${voters.length} voters; it was probably opened outside its cluster`);
  }
  if (disk === undefined) refuse('ENOTCONN', `the members of partition ${partition} cannot be read from etcd`);
  if (lineage?.conflict !== undefined) refuse('ESTALE', `partition ${partition} cannot be opened: ${lineage.conflict}`);
  // No earlier leader can write after this, so the head that is read next is final.
  await leadership.confirm();
  const state = await catchUp(options);
  const checkpoint = await readCheckpoint(options);
  if (state.head.epoch >= EPOCH_MAX) refuse('EROFS', `partition ${partition} has used up its epochs`);
  const appender = new Appender(quorum, options, state);
  try {
    await appender.durable(appender.append('lead', new Uint8Array(0)));
    marks.begin({ disks, durablePoint: () => appender.durablePoint });
    if ((await quorum.membershipStands?.()) === false) {
      refuse('ESTALE', `the members of partition ${partition} changed while it was opened`);
    }
    lineage?.begin(appender.epoch);
    await lineage?.promise(disk);
    await lineage?.establish();
  } catch (error) {
    if (!appender.etcdFull || whenFull === undefined) {
      await appender.close();
      await marks.close();
      throw error;
    }
  }
  const checkpointer = new Checkpointer(options, appender, checkpoint);
  return {
    log: new EtcdLog(options, appender, checkpointer, number),
    recovered: logPoint(state.head.point),
    cutEntries: 0,
    journalEntries: 0,
  };
}
