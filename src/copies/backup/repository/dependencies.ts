/** The parts of an open repository, which its operations share. */
import type { Clock, Random } from '../../../base/async/clock.js';
import { DecodeError } from '../../../base/data/bytes.js';
import { asOperatingError, type OperatingError } from '../../../base/errors.js';
import { PARITY_PERCENT } from '../limits.js';
import type { RestorePoint } from './api.js';
import { RepositoryLog, type PointManifest } from './log.js';
import type { Objects } from './packs/objects.js';
import { PackReader } from './packs/pack-reader.js';
import { parityShards } from './packs/parity.js';
import type { PackSealer } from './packs/sealer.js';
import { Trees } from './tree.js';

/** Work on cached nodes lets the event loop run this often. */
const BUSY_MS_MAX = 8;

export class RepositoryDependencies {
  readonly log: RepositoryLog;
  readonly packs: PackReader;
  readonly trees: Trees;
  readonly parityShards: number;
  #pausedMs = 0;

  constructor(
    readonly objects: Objects,
    readonly sealer: PackSealer,
    readonly clock: Clock,
    readonly random: Random,
    parityPercent = PARITY_PERCENT,
  ) {
    this.parityShards = parityShards(parityPercent);
    this.log = new RepositoryLog(objects, sealer);
    this.packs = new PackReader(objects, sealer);
    this.trees = new Trees(this.packs);
  }

  /** Every long loop calls this. @throws OperatingError ECANCELED */
  async pause(): Promise<void> {
    this.objects.throwIfAborted();
    if (this.clock.monotonicMs() - this.#pausedMs < BUSY_MS_MAX) return;
    await this.clock.yield();
    this.#pausedMs = this.clock.monotonicMs();
  }

  /** Describes a failure. Bytes that are authentic but invalid count as damage. */
  readonly failureOf = (thrown: unknown): OperatingError =>
    thrown instanceof DecodeError
      ? this.objects.failure('EBADMSG', `a tree of the backup is invalid: ${thrown.message}`)
      : asOperatingError(thrown);

  readonly rethrow = (thrown: unknown): never => {
    throw this.failureOf(thrown);
  };
}

export function manifestToPoint(number: number, manifest: PointManifest): RestorePoint {
  const { transfer, tree, finishedSeconds, addedBytes, hasAccounts } = manifest;
  const { target: state, source, path, base } = transfer;
  return {
    number,
    state,
    source,
    path,
    paths: manifest.paths ?? [path],
    exclusionsId: manifest.exclusionsId,
    unconfirmedSince: manifest.unconfirmedSince,
    finishedSeconds,
    nodes: tree.nodes,
    bytes: tree.bytes,
    addedBytes,
    isFull: base === undefined,
    hasAccounts,
  };
}
