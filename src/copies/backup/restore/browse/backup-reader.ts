/** Opens the points of a backup without a pool. The points of a cluster's partitions appear as one tree. */
import type { Included } from '../../../../engine/namespace/api/included-paths.js';
import type { PoolPath } from '../../../../engine/namespace/api/path-store.js';
import { chooseParts, holdsCluster, type OpenPart } from '../partitions/choose-parts.js';
import { choosePoint, type PointChoice } from '../points/choose-point.js';
import type { BackupDestination, PointDownload } from '../../destinations/destination.js';
import { joinedDownload, findJoinedPathKind } from '../partitions/joined-download.js';
import { findPathKind, type PathKind, refuseSeveralPaths } from '../points/point-paths.js';
import type { PointReport } from '../../common/results.js';
import { stored } from '../../common/backup-context.js';
import { type DestinationKind, destinationKind } from '../../destinations/kinds.js';
import { partAddress } from '../../transfer/part-address.js';

/** A point that is open for browsing. Its paths are text. It is valid until its reader opens another point. */
export interface OpenPoint {
  readonly report: PointReport;
  /** The entries of a directory come in the order of their bytes. */
  readonly isSorted: boolean;
  /** Reading may add to them. */
  readonly notes: readonly string[];
  /** Names what a cluster had, but none of its points. */
  readonly lacking: readonly string[];
  kindAt(path: PoolPath): Promise<PathKind | undefined>;
  download(path: PoolPath, included?: Included): Promise<PointDownload>;
}

type Connect = (address: string) => Promise<BackupDestination>;

/** Lists and opens the points at one address. Calls must not overlap, and `close` must come last. */
export class BackupReader {
  readonly kind: DestinationKind;
  #destination: BackupDestination | undefined;
  #hasConnected = false;
  #hasOpenedPoint = false;

  /** @param partition for the address of a whole cluster, the partition to whose points a choice refers */
  constructor(
    private readonly connect: Connect,
    private readonly address: string,
    private partition?: number,
  ) {
    this.kind = destinationKind(address);
  }

  readonly #openPart: OpenPart = (partition) => this.connect(partAddress(this.address, partition));

  async #connected(): Promise<BackupDestination> {
    if (!this.kind.refusesClusterAddress && this.partition === undefined && !this.#hasConnected) {
      const isCluster = await holdsCluster(this.#openPart);
      if (isCluster) this.partition = 0;
    }
    this.#hasConnected = true;
    const { address, partition } = this;
    this.#destination ??= await (partition === undefined ? this.connect(address) : this.#openPart(partition));
    return this.#destination;
  }

  /** Returns the points, oldest first, and the names of those whose records are damaged. */
  async points(): Promise<{ readable: PointReport[]; unreadable: string[] }> {
    const destination = await this.#connected();
    const readable = await destination.points();
    const unreadable = await destination.unreadablePoints?.();
    return { readable, unreadable: unreadable ?? [] };
  }

  async open(choice: PointChoice): Promise<OpenPoint> {
    if (this.#hasOpenedPoint && this.kind.isSession) await this.close();
    this.#hasOpenedPoint = true;
    const destination = await this.#connected();
    if (this.partition !== undefined) return this.#openJoined(this.partition, choice);
    const { point: report, notes } = await choosePoint(destination, choice);
    return {
      report,
      isSorted: true,
      notes,
      lacking: [],
      kindAt: (path) => findPathKind(destination, report, path),
      download: (path, included) => destination.download(report, path, false, included),
    };
  }

  async #openJoined(partition: number, choice: PointChoice): Promise<OpenPoint> {
    const parts = await chooseParts(this.#openPart, partition, choice);
    const notes = [...parts.notes];
    return {
      report: parts.point,
      isSorted: false,
      notes,
      lacking: parts.lacking,
      kindAt: (path) => findJoinedPathKind(this.#openPart, parts, stored(path)),
      download: async (path, included) => {
        refuseSeveralPaths(included);
        return joinedDownload(this.#openPart, parts, stored(path), false, notes);
      },
    };
  }

  async close(): Promise<void> {
    const destination = this.#destination;
    this.#destination = undefined;
    await destination?.close();
  }
}
