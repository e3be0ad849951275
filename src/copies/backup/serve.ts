/**
 * The serving end of a session over ssh, which `ostraka backup serve` connects to the daemon. ssh/README.md describes
 * the protocol. A confined session trusts nothing that the source says: it only adds states below its directory, and
 * reads them.
 */
import { Buffer } from 'node:buffer';
import { repeatEvery } from '../../base/async/repeat-every.js';
import type { Uuid } from '../../base/data/ids.js';
import { asOperatingError, refuse } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import type { TreeTransfer } from '../../metadata/index/schema/mirror-rows.js';
import { PRESENT_FILES } from '../../engine/namespace/api/present-files.js';
import type { KeptState, OutgoingTransfer, PoolOutgoing } from '../../engine/namespace/api/mirrors.js';
import { isSamePosition, START } from '../../engine/namespace/api/tree-changes.js';
import { SNAPSHOTS_MAX } from '../../engine/namespace/limits.js';
import { listPrivateAncestors } from '../../engine/history/mirrors/tree-settings.js';
import { findPathRow } from '../../engine/history/mirrors/tree-states.js';
import { chosenPaths, type PathChoice } from '../../engine/namespace/api/included-paths.js';
import type { BytePipe } from './transfer/byte-pipe.js';
import { readChanges } from './transfer/pump.js';
import { isSshAddress } from './ssh/address.js';
import { SshChannel, connectionLost, unexpected } from './ssh/channel.js';
import * as protocol from './ssh/protocol.js';
import { StreamReader } from './stream/stream-format.js';
import {
  exportDefinitions,
  keepDefinitions,
  keptDefinitions,
  openSavedState,
  parseDefinitions,
} from './common/carried-definitions.js';
import { Definitions } from './common/definitions.js';
import { type Holding, lastCopies } from './common/last-copies.js';
import type { ServeResult } from './common/results.js';
import { expiredPoints, parseKeep, type Keep } from './common/retention.js';
import { isOccupied } from './restore/restore.js';
import { isAmong, shown, type BackupContext, stored, type BackupWork } from './common/backup-context.js';
import { machineMark } from './ssh/machine-mark.js';
import { applyStream, writeStream } from './streams.js';
import { ignoreAsUnknown, ignoreDisconnect, ignoreOptionalStep } from '../../base/expected-errors.js';

const PROGRESS_MS = 500;
/**
 * A source needs a few requests for each transfer. The limit bounds what one session can add to the audit log's line.
 */
const REQUESTS_MAX = 100;
/** A source that keeps naming new directories must not use up the snapshots. The oldest stay. */
const LAST_COPIES_MAX = 32;

export interface ServeOptions {
  /** The name of this pool. */
  readonly pool: string;
  /** The directory to which the session is confined. */
  readonly confinedTo?: readonly string[] | undefined;
  /** Which points to keep. It takes the place of the source's setting. */
  readonly keep?: Keep | undefined;
  /** A confined session accepts accounts. */
  readonly accounts: boolean;
}

type RequestOf<Kind> = Extract<protocol.SshRequest, { kind: Kind }>;

export class ServedSession {
  readonly #channel: SshChannel<protocol.SshRequest, protocol.SshReply>;
  readonly #result = { received: [] as string[], expired_points: 0, downloads: 0 };
  #path: readonly string[] | undefined;
  #opened: { readonly outgoing: OutgoingTransfer; readonly accounts: Buffer | undefined } | undefined;
  /** Within a stream, the two ends cannot find the next request after a failure. */
  #isInStream = false;

  constructor(
    private readonly backupContext: BackupContext,
    private readonly options: ServeOptions,
    pipes: { readonly input: BytePipe; readonly output: BytePipe },
    private readonly work: BackupWork,
  ) {
    this.#channel = new SshChannel(pipes.input, pipes.output, protocol.requestSchema, backupContext.clock);
  }

  /**
   * Answers requests until the source ends the session.
   * @throws the error of the last request, which the source has got too
   */
  async run(): Promise<ServeResult> {
    const stop = repeatEvery(this.backupContext.clock, PROGRESS_MS, () =>
      this.#channel.offer({ kind: 'progress', progress: this.work.gauge.report() }),
    );
    let failure: unknown;
    try {
      let count = 0;
      for (;;) {
        const request = await this.#next();
        if (request === undefined) break;
        if (Buffer.isBuffer(request)) unexpected();
        if (!['read', 'check', 'open'].includes(request.kind)) count++;
        if (count > REQUESTS_MAX) unexpected();

        failure = await this.#handle(request).catch((thrown: unknown) => {
          const error = asOperatingError(thrown);
          if (this.#isInStream) throw error;
          this.#report(error);
          return error;
        });
      }
    } catch (thrown) {
      this.#report(thrown);
      throw thrown;
    } finally {
      stop();
    }
    if (failure !== undefined) throw asOperatingError(failure);
    return this.#result;
  }

  #report(thrown: unknown): void {
    const { code, message, hint } = asOperatingError(thrown);
    this.#channel.send({ kind: 'error', code, message, hint }).catch(ignoreDisconnect);
  }

  async #next(): Promise<Exclude<protocol.SshRequest, { kind: 'ping' }> | Buffer | undefined> {
    for (;;) {
      const next = await this.#channel.read();
      if (next === undefined || Buffer.isBuffer(next) || next.kind !== 'ping') return next;
    }
  }

  #answer(answer: object): Promise<void> {
    return this.#channel.send({ kind: 'answer', answer });
  }

  async #handle(request: Exclude<protocol.SshRequest, { kind: 'ping' }>): Promise<void> {
    this.work.gauge.begin('connecting');
    if (request.kind === 'hello') return this.#answer(await this.#hello(request));
    const path = this.#path ?? unexpected();
    if (request.kind === 'receive') return this.#answer(await this.#receive(path, request));
    if (request.kind === 'check') return this.#answer(await this.#check(path, request));
    if (request.kind === 'read') {
      const outgoing = await this.#outgoing(path, request.state, { path: [] });
      const found = await outgoing.readFile(request.file);
      return this.#answer({ found: found && { ...found, data: found.data.toString('base64') } });
    }
    if (request.kind === 'open') {
      if (request.accounts) this.#refuseIfConfined("read this pool's accounts");
      const outgoing = await this.#outgoing(path, request.state, request);
      this.#opened = { outgoing, accounts: request.accounts ? await this.backupContext.exportAccounts() : undefined };
      return this.#answer({ transfer: outgoing.transfer, ...(await this.#surroundings(path, request)) });
    }

    this.#result.downloads++;
    const opened = this.#opened ?? unexpected();
    await writeStream(
      { ...opened, from: request.from, takesShares: request.takesShares },
      (pieces) => this.#channel.sendData(pieces),
      this.work,
    );
  }

  #refuseIfConfined(what: string): void {
    if (this.options.confinedTo !== undefined) {
      refuse(
        'EPERM',
        `the forced command of this ssh key does not let the source ${what}`,
        'Use a key without a forced command for this.',
      );
    }
  }

  async #hello({ version, pool, path }: RequestOf<'hello'>): Promise<protocol.SshHello> {
    const { backupContext, options } = this;
    const { confinedTo = [] } = options;
    if (version !== protocol.PROTOCOL_VERSION) {
      refuse(
        'ENOTSUP',
        'the two machines speak different versions of the protocol',
        'Upgrade Ostraka on the older one.',
      );
    }

    if (pool !== options.pool || confinedTo.some((name, at) => path[at] !== name)) {
      refuse(
        'EPERM',
        `this ssh key reaches only ${shown(confinedTo)} in the pool "${options.pool}"`,
        'Change the address, or the forced command.',
      );
    }

    this.#path = path;
    // In this order, a state that is being published appears in at least one of the two.
    const { holds, receipt } = (await backupContext.mirrors.at(stored(path))) ?? {};
    const kept = await backupContext.states(path);
    const states = kept.map(({ state, snapshot, isReceived }) => ({
      state,
      snapshot: snapshot.name,
      isReceived,
      purged: backupContext.purgedPaths(snapshot, path),
    }));
    return {
      states,
      holds: holds?.state,
      interrupted: receipt?.transfer,
      isExtended: true,
      takesEarlierBase: holds?.state.name === PRESENT_FILES,
    };
  }

  async #receive(
    path: readonly string[],
    { transfer, force, ...request }: RequestOf<'receive'>,
  ): Promise<protocol.Published> {
    const { backupContext, options, work } = this;
    const isConfined = options.confinedTo !== undefined;
    if (force) this.#refuseIfConfined('use --force');
    // Each run would copy the copy again.
    if (transfer.source === backupContext.id && `${shown(path)}/`.startsWith(transfer.path.replace(/\/?$/, '/'))) {
      refuse(
        'EINVAL',
        `${shown(path)} lies inside the directory that the backup copies`,
        'Give the address of another pool.',
      );
    }

    if (transfer.base === undefined && !isConfined) await this.#refusePartialReturn(path);

    const requested = isConfined || request.keep === undefined ? undefined : parseKeep(request.keep);
    const keep = request.keepsAll === true ? undefined : (options.keep ?? requested);
    // A source must not get round this pool's counts to use up its snapshots.
    const suspendsOwnCounts = options.keep !== undefined && keep === undefined;
    if (suspendsOwnCounts && backupContext.pool.namespace.snapshots.all().length >= SNAPSHOTS_MAX / 2) {
      refuse(
        'EMLINK',
        'the pool has too many snapshots to take a state without expiring any',
        '"ostraka status" on the source says what holds up its expiry, such as a recovery that is not accepted.',
      );
    }

    // Points also expire before the transfer, because a lower count is the way to make room in a full pool.
    let expired = await this.#expire(path, keep);
    const incoming = await backupContext.mirrors
      .incoming({
        pool: backupContext.id,
        path: stored(path),
        transfer,
        from: 'any',
        force,
        adopt: request.adopt && !isConfined,
      })
      .catch((thrown: unknown) => this.#explainRefusal(path, transfer, thrown));
    const reader = new StreamReader({
      next: async () => {
        const piece = (await this.#next()) ?? connectionLost();
        return { value: Buffer.isBuffer(piece) ? piece : unexpected() };
      },
    });
    this.#isInStream = true;
    try {
      await this.#answer({ position: incoming.position, takesShares: incoming.takesShares });
      const header = await reader.header();
      if (header.transfer.target.id !== transfer.target.id || !isSamePosition(header.from, incoming.position)) {
        unexpected();
      }
    } catch (thrown) {
      await incoming.close();
      throw thrown;
    }

    const received = await applyStream(reader, incoming, work);
    this.#isInStream = false;
    this.#result.received.push(received.snapshot.name);
    const notes = [...received.notes];
    const takesSecrets = options.accounts || !isConfined;
    if (reader.accounts !== undefined) {
      const accountNotes = await backupContext.importAccounts(transfer.source, reader.accounts, takesSecrets);
      notes.push(...accountNotes);
      if (takesSecrets) await backupContext.trustImportedUsers(path, transfer.source, reader.accounts);
    }
    if (request.definitions !== undefined) {
      const definitionNotes = await keepDefinitions(
        backupContext,
        received.snapshot,
        path,
        request.definitions,
        takesSecrets,
      );
      notes.push(...definitionNotes);
    }
    if (request.keep !== undefined && (isConfined || options.keep !== undefined)) {
      notes.push(
        'The receiver ignores the --keep of this backup. Its own "ostraka backup serve --keep" decides what expires.',
      );
    }
    expired += await this.#expire(path, keep);
    const missing = await backupContext.mirrors.knownMissing(stored(path), received.snapshot);
    const freeBytes = await this.#freeBytes(path).catch(ignoreAsUnknown);
    return { expired, notes, missing, freeBytes, machine: await machineMark() };
  }

  /** A quota on the directory counts. */
  async #freeBytes(path: readonly string[]): Promise<number> {
    const directory = await findPathRow(openSavedState(this.backupContext), stored(path));
    const { blocksAvailable, blockBytes } = await this.backupContext.pool.namespace.statfs(directory?.ino);
    return Math.min(blocksAvailable * blockBytes, Number.MAX_SAFE_INTEGER);
  }

  /** A mirror with only some files of a directory must not come back in its place. */
  async #refusePartialReturn(path: readonly string[]): Promise<void> {
    const { pool, mirrors } = this.backupContext;
    const mirror = await mirrors.at(stored(path));
    if (mirror !== undefined) return;
    const backups = await new Definitions(pool.index, pool.secrets).readable();
    for (const { name, target, path: top, included, snapshots } of backups) {
      if (!isSshAddress(target.address)) continue;
      const hasExcluded = snapshots.some(({ exclusions }) => exclusions !== undefined);
      if (hasExcluded && isAmong(shown(path), [shown(top)]) && (await isOccupied(this.backupContext, path))) {
        refuse(
          'ENOTEMPTY',
          `the backup "${name}" excludes some files from its mirror, and this copy would remove them from ${shown(path)}`,
          'Copy into a new directory. To replace everything, remove that backup first.',
        );
      }
      if (included === undefined || shown(top) !== shown(path)) continue;
      refuse(
        'ENOTEMPTY',
        `the backup "${name}" mirrors only a part of ${shown(path)}, and this copy would remove the rest`,
        'Copy each of its directories back by itself. To replace everything, remove that backup first.',
      );
    }
  }

  /** The mirror store words its hints for `ostraka receive`. */
  async #explainRefusal(path: readonly string[], { base }: TreeTransfer, thrown: unknown): Promise<never> {
    const { backupContext, options } = this;
    const { code, message } = asOperatingError(thrown);
    const otherKey = options.confinedTo === undefined ? '' : ', and with a key that has no forced command';
    const force = `run the backup with --force${otherKey}`;
    const isWritable =
      backupContext.pool.readOnlyReason === undefined && (await backupContext.mirrors.at(stored(path))) === undefined;
    if (
      code === 'EROFS' &&
      isWritable &&
      (await backupContext.states(path)).some(({ state }) => state.id === base?.id)
    ) {
      refuse(
        'ENOTEMPTY',
        `${shown(path)} is not a mirror any more`,
        `It may have been promoted. To make it one again, ${force}.`,
      );
    }

    if (code !== 'ESTALE' && code !== 'EXDEV' && code !== 'ENOTEMPTY') throw thrown;
    return refuse(
      code,
      message,
      `Give the backup another directory, or ${force}. A snapshot then keeps the present files.`,
    );
  }

  /**
   * The periods are those in which the states have arrived. A source can forge the times of its states, but not these.
   */
  async #expire(path: readonly string[], keep: Keep | undefined): Promise<number> {
    const { backupContext } = this;
    if (keep === undefined) return 0;
    // The states of a promoted directory are the operator's.
    const mirror = await backupContext.mirrors.at(stored(path));
    if (mirror?.holds === undefined) return 0;
    const states = await backupContext.states(path);
    const received = states.filter(({ isReceived }) => isReceived);
    let count = 0;
    const old = expiredPoints(keep, received, (kept) => kept.snapshot.created.seconds);
    if (old.length === 0) return 0;

    // The newest complete state may hold the only copy of a file that the source has lost.
    let complete: KeptState | undefined;
    for (const kept of received.toReversed()) {
      const missing = await backupContext.mirrors.knownMissing(stored(path), kept.snapshot);
      if (missing.count === 0) {
        complete = kept;
        break;
      }
    }

    const last = await this.#lastCopies(path, received);
    for (const kept of old) {
      if (kept === complete || last.includes(kept.snapshot.name)) continue;
      const isDropped = await backupContext.dropSnapshot(kept.snapshot);
      if (isDropped) count++;
    }
    this.#result.expired_points += count;
    return count;
  }

  /** Returns the snapshots with the newest state of each pool and directory that the mirror has received. */
  async #lastCopies(path: readonly string[], received: readonly KeptState[]): Promise<string[]> {
    const points: Holding[] = [];
    for (const { snapshot } of received) {
      const carried = parseDefinitions(await keptDefinitions(this.backupContext, snapshot, path, false));
      if (carried === undefined) continue;
      points.push({
        point: snapshot.name,
        pool: carried.pool,
        paths: chosenPaths(carried).map(shown),
        exclusions_id: carried.exclusionsId,
        unconfirmed_since: carried.unconfirmedSince,
      });
    }
    return lastCopies(points).slice(0, LAST_COPIES_MAX);
  }

  async #state(path: readonly string[], id: Uuid): Promise<KeptState> {
    const states = await this.backupContext.states(path);
    return states.findLast(({ state }) => state.id === id) ?? refuse('ENOENT', 'the point has just expired');
  }

  /**
   * Returns what a restore must know apart from the tree. A confined source learns none of this pool's own definitions.
   */
  async #surroundings(
    path: readonly string[],
    request: RequestOf<'open'>,
  ): Promise<Omit<protocol.SshOpened, 'transfer'>> {
    const { backupContext, options } = this;
    const { snapshot, isReceived } = await this.#state(path, request.state);
    let definitions: string | undefined;
    if (isReceived || options.confinedTo === undefined) {
      const read = isReceived ? keptDefinitions : exportDefinitions;
      definitions = await read(backupContext, snapshot, path, request.accounts).catch(ignoreOptionalStep);
    }
    const barriers = await listPrivateAncestors(
      openSavedState(backupContext, snapshot),
      stored([...path, ...request.path]),
      path.length,
    );
    const top = await findPathRow(openSavedState(backupContext, snapshot), stored(path));
    return { definitions, barriers, isLimited: request.included !== undefined, isEmpty: top?.size === 0 };
  }

  async #outgoing(
    path: readonly string[],
    id: Uuid,
    within: PathChoice,
    base?: protocol.CheckedState,
  ): Promise<PoolOutgoing> {
    const { backupContext } = this;
    const { snapshot } = await this.#state(path, id);
    const since = base && (await this.#state(path, base.state)).snapshot;
    return backupContext.mirrors.outgoing({
      pool: backupContext.id,
      snapshot,
      path: stored([...path, ...within.path]),
      included: within.included?.map(stored),
      since,
      missing: base?.missing,
    });
  }

  async #check(path: readonly string[], { state, since }: RequestOf<'check'>): Promise<protocol.StateChecked> {
    // The directory may have been replaced between the two states.
    const increment = await this.#outgoing(path, state, { path: [] }, since).catch(ignoreOptionalStep);
    const outgoing: OutgoingTransfer = increment ?? (await this.#outgoing(path, state, { path: [] }));
    const problems: string[] = [];
    let { missing } = outgoing;
    let readBytes = 0;
    let lostBytes = 0;
    this.work.gauge.begin('checking');
    try {
      await readChanges(outgoing, { position: START, copiesData: true, takesShares: true }, this.work, (changes) => {
        for (const change of changes) {
          if (change.kind === 'data') readBytes += change.bytes;
          else if (change.kind === 'lost') lostBytes += change.bytes;
        }
      });
    } catch (thrown) {
      const { code, message, path: file } = asOperatingError(thrown);
      if (code === 'ECANCELED') throw thrown;
      missing = undefined;
      problems.push(file === undefined ? message : `${file}: ${message}`);
    }
    if (lostBytes > 0) problems.push(`The copy lacks ${plural(lostBytes, 'byte')} that one of the pools has lost.`);
    return { readBytes, problems, missing };
  }
}
