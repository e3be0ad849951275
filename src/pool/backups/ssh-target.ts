/** A directory in another machine's pool as the target of a backup. That machine applies `--keep` itself, by its own clock. */
import { Buffer } from 'node:buffer';
import { refuse } from '../../base/errors.js';
import type { FileRange, MissingFile } from '../../namespace/api/missing-files.js';
import type { Incoming, KeptState } from '../../namespace/api/replicas.js';
import { isUuid } from '../../base/data/ids.js';
import { startSsh } from '../../process/ssh-program.js';
import { throttleTo } from '../../replication/pump.js';
import { parseSshAddress, type SshAddress } from '../../replication/ssh/address.js';
import type { Connection } from '../../replication/ssh/channel.js';
import { Session } from '../../replication/ssh/session.js';
import type { PointReport } from './results.js';
import { formatKeep } from './retention.js';
import type { CheckRequest, Delivered, Delivery, Download, Target, TargetOptions, Verdict } from './target.js';

export function connectOverSsh(text: string, options: TargetOptions): Target {
  const address = parseSshAddress(text);
  return new SshTarget(address, startSsh(address, options.clock, options.signal), options);
}

export class SshTarget implements Target {
  readonly #session: Session;

  constructor(address: SshAddress, connection: Connection, { clock, gauge, signal, limit }: TargetOptions) {
    this.#session = new Session(address, connection, {
      clock,
      throttle: limit === undefined ? undefined : throttleTo(limit, clock, signal),
      onProgress: (progress) => gauge.mirror(progress),
    });
  }

  get sentBytes(): number {
    return this.#session.sentBytes;
  }

  async points(): Promise<PointReport[]> {
    const { states, holds } = await this.#session.hello();
    // The other snapshots of a replica only repeat its states.
    return states
      .filter(({ isReceived }) => isReceived || holds === undefined)
      .map(({ state, snapshot }) => ({
        point: snapshot,
        state: state.id,
        at: state.createdSeconds,
        bytes: null,
        added_bytes: null,
        files: null,
        pool: null,
      }));
  }

  async standing(states: readonly KeptState[], _own: unknown, force: boolean): ReturnType<Target['standing']> {
    const { holds, interrupted, ...remote } = await this.#session.hello();
    const ours = new Map(states.map((kept) => [kept.state.id, kept]));
    const common = remote.states.findLast(({ state }) => ours.has(state.id))?.state;
    // Unless the replica may return to an earlier state, it gets the whole tree if this pool lacks its present one.
    const base = holds === undefined || ((force || remote.takesEarlierBase === true) && !ours.has(holds.id)) ? common : holds;
    return { base: base && ours.get(base.id), interrupted };
  }

  incoming({ transfer, accounts, definitions, isReturn, force, keep }: Delivery): Promise<Incoming<Delivered>> {
    return this.#session.incoming(
      { transfer, adopt: isReturn, force, keep: keep && formatKeep(keep), definitions: definitions?.toString() },
      accounts,
    );
  }

  async expire(): Promise<Delivered> {
    return { expired: 0, notes: [] };
  }

  async download({ state }: PointReport, path: readonly string[], withAccounts: boolean): Promise<Download> {
    const outgoing = await this.#session.outgoing(isUuid(state) ? state : refuse('EINVAL', 'no such point'), path, withAccounts);
    const definitions = outgoing.definitions === undefined ? undefined : Buffer.from(outgoing.definitions);
    return { outgoing, accounts: async () => outgoing.accounts, definitions, barriers: outgoing.barriers };
  }

  async readFile({ state }: PointReport, file: MissingFile): Promise<FileRange | undefined> {
    return isUuid(state) ? this.#session.readFile(state, file) : undefined;
  }

  /** The other machine reads its newest state, all at once when a run's share reaches 1. Its scrub covers the older states. */
  async check({ share = 1, suspects }: CheckRequest): Promise<Verdict> {
    const newest = (await this.#session.hello()).states.findLast(({ isReceived }) => isReceived);
    const verdict = {
      points: newest === undefined ? 0 : 1,
      readBytes: 0,
      problems: [],
      damaged: [],
      repaired: 0,
      unrepaired: 0,
      risks: [],
    };
    if (newest === undefined || (share < 1 && suspects === undefined)) return verdict;
    const { readBytes, problems, missing } = await this.#session.check(newest.state.id);
    const needsWholeCopy = missing === undefined || missing.count > missing.files.length;
    return { ...verdict, readBytes, problems, damaged: problems.length === 0 ? [] : [{ point: newest.snapshot, missing, needsWholeCopy }] };
  }

  close(): Promise<void> {
    return this.#session.close();
  }
}
