/**
 * Simulates a machine with a pool: its disks, the state that survives a process or a reboot, and the successive
 * processes that own the pool. Each process runs the real `openPool` in a simulated environment. This file checks
 * recovery against the trace (I4), and model.ts checks what users see.
 */
import { must } from '../../../src/base/assert.js';
import { seededRandom, type Random } from '../../../src/base/async/clock.js';
import { createCipher } from '../../../src/base/crypto/message-cipher.js';
import type { PoolKeys } from '../../../src/base/crypto/pool-keys.js';
import { newUuid, type DiskNumber, type BlobId } from '../../../src/base/data/ids.js';
import { KiB, MiB } from '../../../src/base/limits.js';
import { formatCode } from '../../../src/base/values/code.js';
import { planVoters } from '../../../src/pool/config/code.js';
import type { Layers, PoolEnvironment } from '../../../src/pool/environment.js';
import { initialisePool } from '../../../src/pool/offline/initialise-pool.js';
import type { Pool } from '../../../src/pool/pool.js';
import { following, type PoolDefinition } from '../../../src/pool/config/pool-definition.js';
import { openPool } from '../../../src/pool/open-pool.js';
import type { Membership } from '../../../src/data/disk/identity/membership.js';
import type { SimulatedOperation } from '../../support/simulated/disk.js';
import { SimulatedMachine } from '../../support/simulated/machine.js';
import type { SimulatedMedium } from '../../support/simulated/medium.js';
import { simulatedOpener } from '../../support/simulated/opener.js';
import { SimulatedStripeIo } from '../../support/simulated/stripe.js';
import { createNamespace } from '../../../src/engine/filesystem/served-namespace.js';
import { journalMemory, memoryJournal } from '../../../src/metadata/quorum/files/journal.js';
import { openQuorumLog } from '../../../src/metadata/quorum/open.js';
import type { OpenedLog, QuorumOptions } from '../../../src/metadata/quorum/api/quorum-log.js';
import { createStorage } from '../../../src/data/storage/create-storage.js';
import { lateIndex } from '../../metadata/index/late-index.js';
import type { Mutation } from '../mutations/mutation.js';
import { has, SimulatedReplicas, SimulatedWorking, type ReplicaState, type Rows } from './replicas.js';
import { difference, Trace } from './trace.js';
import { expect, Violation } from '../violation.js';
import { HarmWatch } from '../harm-watch.js';
import { Watch } from '../watch.js';
import { ContentChanges } from './content-changes.js';
import { Duplicates, observeDedup } from './duplicates.js';
import { firstSlots, keysOf, makeCompressible, observeBlobs } from './encoding.js';
import { PoolProcess } from './pool-process.js';
import { settingsOf, SHARD_BYTES_MAX, type Shape } from './shape.js';
import type { ProcessClock } from './virtual-time.js';
import { VirtualTime } from './virtual-time.js';

/** The journal is small so that it fills up. The longest entry takes a quarter of it. */
const JOURNAL_RING_BYTES = 1 * MiB;
const SEGMENT_KIB = 512;
/** This is enough for a few hundred of the histories' files on each disk. */
const CAPACITY_MIB = 512;
/** Opening takes only seconds even with stalling disks, so a longer time is a hang. */
const OPEN_LIMIT_MS = 30 * 60_000;

const directoryOf = (number: DiskNumber): string => `/disk${number}`;

export class World {
  readonly time = new VirtualTime();
  readonly trace = new Trace();
  readonly machine: SimulatedMachine;
  readonly replicas = new SimulatedReplicas();
  readonly watch = new Watch(new HarmWatch(this));
  readonly contentChanges = new ContentChanges();
  readonly random: Random;
  readonly keys: PoolKeys | undefined;
  membership: Membership;
  definition: PoolDefinition;
  /** The process that clients call. */
  process: PoolProcess | undefined;
  /** The log positions that must survive a daemon crash (committed) and a power cut (durable). */
  committedPosition = 0;
  durablePosition = 0;
  /** The position up to which the recoveries since the last `takeLeftPosition` kept the clients' changes. */
  #leftPosition = Infinity;
  #share = '';
  readonly counts = { crashes: 0, powerCuts: 0, faults: 0, calls: 0, recoveries: 0, cuts: 0 };
  /** How often each operation or event occurred. */
  readonly tally = new Map<string, number>();
  /** Directories of all disks that ever belonged to the pool. */
  readonly #directories = new Map<DiskNumber, string>();
  #newDirectories = 0;
  #boot = 1;
  /** Whether this history has set a quota, which may explain a refusal or a write that is lost later. */
  quotas = false;
  /** The bytes of every blob, if a client has asked for them to be recorded. */
  storedBlobs: Map<BlobId, Buffer> | undefined;
  readonly #duplicates: Duplicates | undefined;
  #thin = false;
  /** The host on which the next process runs. */
  #host = 1;
  #journal = journalMemory(JOURNAL_RING_BYTES);
  #workingLeft: ReplicaState | undefined;
  #unfinishedRecoveries = 0;
  /** The replaced process, which keeps running until the next one leads. */
  #rival: PoolProcess | undefined;

  constructor(
    readonly shape: Shape,
    readonly seed: number,
    readonly mutation: Mutation = {},
  ) {
    this.random = seededRandom(seed ^ 0x2545f491);
    this.machine = new SimulatedMachine(seededRandom(seed ^ 0x5eed), (operation, run) => {
      this.#schedule(operation, run);
    });
    this.keys = shape.encoded === true ? keysOf(seed) : undefined;
    this.#duplicates = shape.duplicates === true ? new Duplicates(shape, seed) : undefined;
    const ids = seededRandom(seed);
    const { disks, code } = shape;
    const plan = planVoters(
      code,
      Array.from({ length: disks }, () => undefined),
      0,
    );
    const members = Array.from({ length: disks + (plan.ownWitness ? 1 : 0) }, (_, index) => ({
      number: index + 1,
      id: newUuid(ids),
      role: index < disks ? ('data' as const) : ('witness' as const),
      state: 'active' as const,
      voter: index >= disks || plan.data.includes(index),
      zone: undefined,
      directory: directoryOf(index + 1),
    }));
    this.membership = {
      epoch: 0,
      version: 1,
      poolId: newUuid(ids),
      poolName: 'p',
      k: code.k,
      m: code.m,
      lastNumber: members.length,
      members,
    };
    this.definition = {
      version: 1,
      name: 'p',
      poolId: this.membership.poolId,
      code: formatCode(code),
      members: members.map(({ number, id, role, directory }) => ({ number, id, role, directory })),
      settings: { ...settingsOf(shape), ...(this.keys && { compressionLevel: 1 + (seed % 3) }) },
      lastMountpoint: null,
    };
    this.#follow(this.membership);
  }

  /**
   * Turns random bytes into the content that clients write to this pool. Without an offset in a file, it may be
   * shorter.
   */
  content(random: Uint8Array, offset?: number): Buffer {
    const data = this.keys === undefined ? Buffer.from(random) : makeCompressible(Buffer.from(random));
    return this.#duplicates?.repeat(data, offset) ?? data;
  }

  /** Counts an operation or event. */
  count(what: string, times = 1): void {
    if (times > 0) this.tally.set(what, (this.tally.get(what) ?? 0) + times);
  }

  /** Updates the pool definition for a new membership, as the daemon does. */
  #follow(membership: Membership): void {
    this.membership = membership;
    this.definition = following(this.definition, membership);
    for (const { number, directory } of membership.members) this.#directories.set(number, directory);
  }

  /** Schedules a disk call. A hung disk holds its calls, and other disks answer after a random delay. */
  #schedule({ disk, kind, path }: SimulatedOperation, run: () => void): void {
    this.counts.calls++;
    const { random } = this;
    const slow = random.below(64) === 0 ? 20 : 1;
    const delayMs =
      slow * (kind.startsWith('sync') ? 0.5 + random.below(6000) / 1000 : 0.02 + random.below(600) / 1000);
    this.time.after(delayMs, () => {
      this.trace.note(`${this.time.nowMs} ${disk} ${kind} ${path}`);
      run();
    });
  }

  medium(number: DiskNumber): SimulatedMedium {
    return this.machine.medium(this.directory(number));
  }

  directory(number: DiskNumber): string {
    return must(this.#directories.get(number), `disk ${number}`);
  }

  /** Creates an empty disk that is `times` as large as the initial ones, and returns its directory. */
  newDisk(times: number): string {
    this.#newDirectories++;
    const directory = `/new${this.#newDirectories}`;
    this.#addDisk(directory, { capacityBytes: Math.floor(this.#capacityBytes * times) });
    return directory;
  }

  #addDisk(directory: string, options: Parameters<SimulatedMachine['addDisk']>[1]): void {
    this.machine.addDisk(directory, options).wholeFiles = this.shape.wholeFiles === true;
  }

  get #capacityBytes(): number {
    return (this.shape.capacityMiB ?? CAPACITY_MIB) * MiB;
  }

  /** Returns the clock of the process that has this pool open. */
  clockOf(pool: Pool): ProcessClock {
    return must(this.process?.pool === pool ? this.process : this.#rival, 'it is open in one').clock;
  }

  /** Creates the pool. */
  async create(): Promise<void> {
    for (const { directory, id } of this.membership.members) {
      this.#addDisk(directory, { capacityBytes: this.#capacityBytes, id });
    }
    const process = new PoolProcess(this.time, this.#journal, 'init', this.#host);
    const environment = this.#environment(process);
    const slots = await firstSlots(environment, this.membership.poolId);
    await this.within(
      initialisePool(environment, this.membership, () => undefined, slots),
      OPEN_LIMIT_MS,
      'making the pool',
    );
    process.clock.die();
  }

  /** Starts to open the pool. The promise settles only as virtual time advances. */
  open(readOnly = false): { readonly process: PoolProcess; readonly opening: Promise<Pool> } {
    const process = new PoolProcess(this.time, this.#journal, `boot ${this.#boot}`, this.#host);
    this.process = process;
    this.counts.recoveries++;
    this.#unfinishedRecoveries++;
    const environment = this.#environment(process);
    const opening = openPool({
      environment,
      definition: this.definition,
      readOnly,
      log: (level, message) => {
        process.messages.push(`${this.time.nowMs.toFixed(1)} ${level}: ${message}`);
        this.trace.note(message);
      },
      progress: () => undefined,
      onInvalidate: () => undefined,
      membershipChanged: async (membership) => {
        if (!process.fenced) this.#follow(membership);
      },
    }).then((pool) => {
      process.pool = pool;
      if (!process.fenced) this.watch.harm.opened(pool);
      observeDedup(pool, (what, times) => this.count(what, times));
      if (!process.fenced) this.#follow(pool.diskSet.membership);
      return pool;
    });
    return { process, opening };
  }

  /** Opens the pool and waits for it. */
  async start(readOnly = false): Promise<Pool> {
    return this.within(this.open(readOnly).opening, OPEN_LIMIT_MS, 'opening the pool');
  }

  /**
   * Kills the process. With `power`, everything unsynced is lost too; with `enclosure`, only the disks lose their
   * unsynced data.
   */
  crash(power: boolean, enclosure = false): void {
    const { process } = this;
    this.counts.crashes++;
    if (power) this.counts.powerCuts++;
    if (process !== undefined) {
      this.#remember(process);
      process.clock.die();
      this.#workingLeft = process.working?.kept ?? this.#workingLeft;
    }
    this.machine.crash({ power, process: process?.disks ?? new Set() });
    this.process = undefined;
    if (enclosure) this.#loseCaches();
    this.#thin ||= enclosure;
    if (power) this.#reboot();
    if (power || enclosure) this.committedPosition = this.durablePosition;
  }

  /**
   * Whether all disks lost their unsynced data and recovery kept entries whose blobs lack shards. Until those are
   * healed, the pool does not promise to survive further losses.
   */
  get thin(): boolean {
    const rows = this.process?.pool === undefined ? undefined : this.process.working?.rows();
    if (rows !== undefined && !has(rows, 'm')) this.#thin = false;
    return this.#thin;
  }

  /**
   * Cuts the power of all disks while the machine keeps running, so that more than m disks lose their unsynced data.
   */
  #loseCaches(): void {
    for (const { number } of this.membership.members) {
      const medium = this.medium(number);
      if (medium.gone) continue;
      this.machine.vanish(medium);
      this.machine.comeBack(medium);
    }
  }

  /** Closes the pool cleanly. */
  async stop(): Promise<void> {
    const process = must(this.process, 'a running process');
    await this.within(must(process.pool, 'an open pool').close(), OPEN_LIMIT_MS, 'closing the pool');
    this.#remember(process);
    process.clock.die();
    this.#workingLeft = process.working?.kept;
    // A close gives up on calls to a disk that stalls. They end with the process, and must not take the disk's lock
    // later.
    const stalls = [...process.disks].map(({ medium }) => [medium, medium.stalledPath] as const);
    if (stalls.some(([, path]) => path !== undefined)) {
      this.machine.crash({ power: false, process: process.disks });
      for (const [medium, path] of stalls) medium.stalledPath = path;
    }
    this.process = undefined;
  }

  /**
   * Moves the pool to another host while the old process keeps running unaware. Its clients' calls are ignored from now
   * on.
   */
  takeOver(): PoolProcess {
    const process = must(this.process, 'a running process');
    this.#host++;
    this.process = undefined;
    this.#rival = process;
    // A step of a replica that is under way may disturb the next one for a while.
    this.counts.faults++;
    this.#reboot();
    this.committedPosition = this.durablePosition;
    return process;
  }

  /** Ends a process that was taken over. */
  endFenced(process: PoolProcess): void {
    const { log, leftPosition } = process;
    const durable = log?.durablePosition ?? 0;
    expect(
      durable <= leftPosition,
      'I9 one owner',
      () => `a fenced process made ${durable} entries durable, its successor found ${leftPosition}`,
    );
    process.clock.die();
    this.machine.crash({ power: false, process: process.disks });
    if (this.#rival === process) this.#rival = undefined;
  }

  #reboot(): void {
    this.#boot++;
    this.#journal = journalMemory(JOURNAL_RING_BYTES);
    this.#workingLeft = undefined;
  }

  /** Records the positions that the process has acknowledged to its users. */
  #remember(process: PoolProcess): void {
    const { log, fenced } = process;
    if (log === undefined || fenced) return;
    this.durablePosition = Math.max(this.durablePosition, log.durablePosition);
    if (log.writable && process !== this.#rival) {
      this.committedPosition = Math.max(this.committedPosition, log.head.position);
    }
  }

  /** Advances virtual time until `work` settles. */
  async within<T>(work: Promise<T>, limitMs: number, what: string): Promise<T> {
    let outcome: { value: T } | { error: unknown } | undefined;
    work.then(
      (value) => (outcome = { value }),
      (error: unknown) => (outcome = { error }),
    );
    await this.time.run(() => outcome !== undefined, limitMs);
    const settled = outcome;
    expect(
      settled !== undefined,
      'progress',
      () => `${what} has not come back for ${limitMs / 1000} s${this.describe()}`,
    );
    if ('error' in settled) throw settled.error;
    return settled.value;
  }

  /** Returns the position up to which the log kept the clients' changes across the crashes since the last call. */
  takeLeftPosition(): number {
    const position = this.#leftPosition;
    this.#leftPosition = Infinity;
    return position;
  }

  /** Returns the process's last log messages, for a report. */
  describe(): string {
    return `\n  ${(this.process?.messages ?? []).slice(-12).join('\n  ')}`;
  }

  #environment(process: PoolProcess): PoolEnvironment {
    const { clock } = process;
    const random = seededRandom(this.random.below(2 ** 31));
    const opener = simulatedOpener({
      open: (directory, lock) => {
        const disk = this.machine.open(directory, lock, process.host);
        process.disks.add(disk);
        return disk;
      },
    });
    return {
      clock,
      random: this.mutation.random?.(random) ?? random,
      keys: this.keys,
      opener: this.mutation.opener?.(this.watch.opener(opener, process)) ?? this.watch.opener(opener, process),
      stripeIo: this.mutation.stripeIo ?? new SimulatedStripeIo(),
      replicas: this.replicas.store(),
      owner: { uid: 0, gid: 0, pid: 1 },
      openWorkingReplica: async () => {
        process.working = new SimulatedWorking(this.#workingLeft);
        return process.working;
      },
      openJournal: async () => {
        const journal = memoryJournal(process.journal, { poolId: this.membership.poolId, bootId: process.bootId });
        return this.trace.journal(journal, createCipher('log', this), (entry) => {
          if (process.fenced) return;
          this.trace.append(entry);
          this.contentChanges.appended(entry);
          this.watch.harm.appended(entry, this.trace.rows(entry.point.position - 1));
          this.watch.appended(entry, process, () => this.trace.rows(entry.point.position));
        });
      },
      makeWitness: async () => this.newDisk(1),
      machineShare: {
        name: 'the machine',
        read: async () => Buffer.from(this.#share),
        write: async (text) => void (this.#share = text),
      },
      removeJournal: async () => undefined, // The next one begins with `reset`.
      layers: this.#layers(process),
    };
  }

  #layers(process: PoolProcess): Partial<Layers> {
    const { mutation } = this;
    return {
      openQuorumLog: async (options: QuorumOptions) => {
        const opened = await (mutation.openQuorumLog ?? openQuorumLog)(mutation.quorumOptions?.(options) ?? options);
        this.#recovered(process, opened);
        return opened;
      },
      createStorage: async (options) => {
        const { code, segmentKiB = SEGMENT_KIB, shardKiB = SHARD_BYTES_MAX / KiB } = this.shape;
        const small = { ...options, segmentBytesMax: segmentKiB * KiB, blobBytesMax: code.k * shardKiB * KiB };
        const storage = await createStorage(mutation.storageOptions?.(small) ?? small);
        observeBlobs(storage, this);
        return mutation.storage?.(storage, small) ?? storage;
      },
      createNamespace: async (options) => {
        const index = mutation.index?.(options.index) ?? options.index;
        const namespace = await createNamespace({
          ...options,
          // In every other history nothing comes at once: then others come in between.
          index: this.seed % 2 === 1 ? lateIndex(index) : index,
          settings: {
            commitIntervalMs: options.settings.commitIntervalMs,
            get durability() {
              return options.settings.durability;
            },
            writeBackBytesMax: 512 * KiB,
            readCacheBytesMax: 256 * KiB,
          },
        });
        return mutation.namespace?.(namespace) ?? namespace;
      },
    };
  }

  /** Checks that the recovered log is a prefix of the history and contains everything that was promised (I4). */
  #recovered(process: PoolProcess, { log, cutEntries }: OpenedLog): void {
    process.log = log;
    this.counts.cuts += cutEntries;
    if (cutEntries > 0) this.count('recoveries that cut entries');
    if (this.#unfinishedRecoveries > 1) this.count('recoveries after one that was cut off');
    for (const { state } of log.voters()) {
      if (state === 'broken') this.count('voters found broken by a recovery');
    }
    const working = must(process.working, 'it was opened');
    // Until now a rival may have made something durable, and told its users; from now on it may not.
    if (this.#rival !== undefined) this.#remember(this.#rival);
    expect(log.writable, 'I7 m losses', () => `the pool is read-only: ${log.readOnlyReason ?? ''}${this.describe()}`);
    // The first entry of the epoch comes behind what was recovered.
    const end = log.head.position - 1;
    const position = this.#prefixThatIs(working.rows(), end);
    expect(
      position >= this.durablePosition,
      'I4 durable',
      `recovered ${position} entries, ${this.durablePosition} were durable`,
    );
    expect(
      position >= this.committedPosition,
      'I4 committed',
      `recovered ${position} entries, ${this.committedPosition} were committed`,
    );
    this.#leftPosition = Math.min(this.#leftPosition, position);
    this.trace.cut(position);
    while (this.trace.position <= end) this.trace.lead();
    if (this.#rival !== undefined) {
      this.#rival.fenced = true;
      this.#rival.leftPosition = position;
    }
    this.#rival = undefined;
    this.#unfinishedRecoveries = 0;
    this.durablePosition = log.durablePosition;
    this.committedPosition = log.durablePosition;
  }

  /**
   * Finds the longest prefix of the history that yields these rows. Unfinished recoveries may have left their first
   * entries after it.
   */
  #prefixThatIs(rows: Rows, end: number): number {
    let differing: string | undefined;
    for (
      let position = Math.min(end, this.trace.position);
      position >= end - this.#unfinishedRecoveries && position >= 0;
      position--
    ) {
      const found = difference(this.trace.rows(position), rows);
      if (found === undefined) return position;
      differing ??= found;
    }
    throw new Violation(
      'I4 prefix',
      `recovered ${end} entries of ${this.trace.position}: ${differing ?? 'more than there were'}`,
    );
  }

  /** Checks that each durable replica is a state of the history, and is not ahead of the durable position. */
  checkMirrors(): void {
    const log = this.process?.log;
    for (const { number, id } of this.membership.members) {
      const state = this.replicas.states.get(id);
      if (state === undefined || state === 'damaged' || state.fromWorking === true) continue;
      const { position } = state.point;
      const durable = log?.writable === true ? log.durablePosition : this.trace.position;
      if (position > durable) {
        throw new Violation('I4 durable', `the replica of voter ${number} is at ${position}, durable is ${durable}`);
      }
    }
  }
}
