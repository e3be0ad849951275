/**
 * A directory in another machine's pool as the destination of a backup. That machine applies `--keep` itself, by its
 * own clock.
 */
import { Buffer } from 'node:buffer';
import { refuse } from '../../../base/errors.js';
import type { FileRange, MissingFile } from '../../../engine/namespace/api/missing-files.js';
import type { IncomingTransfer, KeptState } from '../../../engine/namespace/api/mirrors.js';
import { isUuid } from '../../../base/data/ids.js';
import type { Included } from '../../../engine/namespace/api/included-paths.js';
import { startSsh } from '../ssh/ssh-program.js';
import { createThrottle } from '../transfer/pump.js';
import { parseSshAddress, type SshAddress } from '../ssh/address.js';
import type { SshConnection } from '../ssh/channel.js';
import type { CheckedState, Published } from '../ssh/protocol.js';
import { SshSession } from '../ssh/session.js';
import type { PointReport } from '../common/results.js';
import { formatKeep } from '../common/retention.js';
import type {
  CheckRequest,
  DamagedPointReport,
  Delivered,
  BackupDelivery,
  PointDownload,
  BackupDestination,
  DestinationOptions,
  DestinationFacts,
  VerificationVerdict,
} from './destination.js';
import { machineMark } from '../ssh/machine-mark.js';

export function connectOverSsh(text: string, options: DestinationOptions): BackupDestination {
  const address = parseSshAddress(text);
  return new SshDestination(address, startSsh(address, options.clock, options.signal), options);
}

export class SshDestination implements BackupDestination {
  readonly reusesData = false;
  readonly expiresOnArrival = true;
  readonly #session: SshSession;
  /** The other machine sends only a state that it has listed. */
  #hasListed = false;
  #published: Published | undefined;

  constructor(address: SshAddress, connection: SshConnection, { clock, gauge, signal, limit }: DestinationOptions) {
    this.#session = new SshSession(address, connection, {
      clock,
      throttle: limit === undefined ? undefined : createThrottle(limit, clock, signal),
      onProgress: (progress) => gauge.mirror(progress),
    });
  }

  get sentBytes(): number {
    return this.#session.sentBytes;
  }

  async points(): Promise<PointReport[]> {
    const { states, holds } = await this.#session.hello();
    this.#hasListed = true;
    // The other snapshots of a mirror only repeat its states.
    return states
      .filter(({ isReceived }) => isReceived || holds === undefined)
      .map(({ state, snapshot, purged }) => ({
        point: snapshot,
        state: state.id,
        at: state.createdSeconds,
        bytes: null,
        added_bytes: null,
        files: null,
        pool: null,
        ...(purged !== undefined && { purged }),
      }));
  }

  async standing(
    states: readonly KeptState[],
    _own: unknown,
    force: boolean,
  ): ReturnType<BackupDestination['standing']> {
    const { holds, interrupted, ...remote } = await this.#session.hello();
    const ours = new Map(states.map((kept) => [kept.state.id, kept]));
    const common = remote.states.findLast(({ state }) => ours.has(state.id))?.state;
    // Unless the mirror may return to an earlier state, it gets the whole tree if this pool lacks its present one.
    const mayGoBack = force || remote.takesEarlierBase === true;
    const base = holds === undefined || (mayGoBack && !ours.has(holds.id)) ? common : holds;
    return { base: base && ours.get(base.id), interrupted };
  }

  async incoming(delivery: BackupDelivery): Promise<IncomingTransfer<Delivered>> {
    const { transfer, accounts, definitions, isReturn, force, keep, keepsAll } = delivery;
    const incoming = await this.#session.incoming(
      {
        transfer,
        adopt: isReturn,
        force,
        keep: keep && formatKeep(keep),
        keepsAll,
        definitions: definitions?.toString(),
      },
      accounts,
    );
    const finish: typeof incoming.finish = async (onProgress) => {
      this.#published = await incoming.finish(onProgress);
      return this.#published;
    };
    return { ...incoming, finish };
  }

  async place(): Promise<DestinationFacts | undefined> {
    if (this.#published === undefined) return undefined;
    const { freeBytes, machine } = this.#published;
    return { freeBytes, isThisMachine: machine === undefined ? undefined : machine === (await machineMark()) };
  }

  async isWritable(): Promise<boolean> {
    const { holds } = await this.#session.hello();
    return holds === undefined;
  }

  /** Only a transfer tells whether a mirror still takes changes, and what its pool has lost. */
  async needsUpkeep(): Promise<boolean> {
    return true;
  }

  async expire(): Promise<Delivered> {
    return { expired: 0, notes: [] };
  }

  async download(
    { state }: PointReport,
    path: readonly string[],
    withAccounts: boolean,
    included?: Included,
  ): Promise<PointDownload> {
    if (!this.#hasListed) await this.points();
    if (!isUuid(state)) refuse('EINVAL', 'no such point');
    const outgoing = await this.#session.outgoing(state, path, withAccounts, included);
    const definitions = outgoing.definitions === undefined ? undefined : Buffer.from(outgoing.definitions);
    const { barriers: privateAncestors, isEmpty } = outgoing;
    return { outgoing, accounts: async () => outgoing.accounts, definitions, privateAncestors, isEmpty };
  }

  async readFile({ state }: PointReport, file: MissingFile): Promise<FileRange | undefined> {
    return isUuid(state) ? this.#session.readFile(state, file) : undefined;
  }

  /** The other machine reads its states, all at once when a run's share reaches 1. */
  async check({ share = 1, suspects, latest, quick }: CheckRequest): Promise<VerificationVerdict> {
    const { states } = await this.#session.hello();
    const received = states.filter(({ isReceived }) => isReceived).reverse();
    const readsOlder = suspects !== undefined || (latest !== true && quick !== true);
    const wanted = readsOlder ? received : received.slice(0, 1);
    const isDue = share >= 1 || suspects !== undefined;
    const read = isDue ? wanted : [];
    const found = { readBytes: 0, problems: [] as string[], damaged: [] as DamagedPointReport[] };
    let since: CheckedState | undefined;
    for (const { state, snapshot: point } of read) {
      const { readBytes, problems, missing } = await this.#session.check(state.id, since);
      since = missing === undefined || missing.count > missing.files.length ? undefined : { state: state.id, missing };
      found.readBytes += readBytes;
      found.problems.push(...problems.map((problem) => `${point}: ${problem}`));
      if (problems.length > 0) found.damaged.unshift({ point, missing, needsWholeCopy: since === undefined });
    }
    const unread = received.slice(read.length).map(({ snapshot }) => snapshot);
    return { ...found, points: read.length || received.length, unread, repaired: 0, unrepaired: 0, risks: [] };
  }

  close(): Promise<void> {
    return this.#session.close();
  }
}
