/** Opens the points of a backup without a pool. The points of a cluster's partitions appear as one tree. */
import type { Included } from '../../../engine/namespace/api/included-paths.js';
import type { Path } from '../../../engine/namespace/api/path-store.js';
import { chooseParts, holdsCluster, type OpenPart } from '../choose-parts.js';
import { choosePoint, type PointChoice } from '../choose-point.js';
import type { Destination, Download } from '../destination.js';
import { joinedDownload, joinedKindAt } from '../joined-download.js';
import { kindAt, type PathKind, refuseSeveralPaths } from '../point-paths.js';
import type { PointReport } from '../results.js';
import { stored } from '../site.js';
import { isSshAddress } from '../ssh/address.js';
import { partAddress } from '../transfer/part-address.js';

/** Its paths are text. It is valid until its reader opens another point. */
export interface OpenPoint {
  readonly report: PointReport;
  /** The entries of a directory come in the order of their bytes. */
  readonly isSorted: boolean;
  /** Reading may add to them. */
  readonly notes: readonly string[];
  /** Names what a cluster had, but none of its points. */
  readonly lacking: readonly string[];
  kindAt(path: Path): Promise<PathKind | undefined>;
  download(path: Path, included?: Included): Promise<Download>;
}

type Connect = (address: string) => Promise<Destination>;

/** Calls must not overlap, and `close` must come last. */
export class BackupReader {
  #destination: Destination | undefined;
  #hasConnected = false;
  #hasOpenedPoint = false;

  /** @param partition for the address of a whole cluster, the partition to whose points a choice refers */
  constructor(
    private readonly connect: Connect,
    private readonly address: string,
    private partition?: number,
  ) {}

  get isOverSsh(): boolean {
    return isSshAddress(this.address);
  }

  readonly #openPart: OpenPart = (partition) => this.connect(partAddress(this.address, partition));

  async #connected(): Promise<Destination> {
    if (this.isOverSsh && this.partition === undefined && !this.#hasConnected) {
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
    // A session cannot go on after a stream that was left or broken.
    if (this.#hasOpenedPoint && this.isOverSsh) await this.close();
    this.#hasOpenedPoint = true;
    const destination = await this.#connected();
    const report = await choosePoint(destination, choice);
    if (this.partition !== undefined) return this.#openJoined(report, this.partition, choice);
    return {
      report,
      isSorted: true,
      notes: [],
      lacking: [],
      kindAt: (path) => kindAt(destination, report, path),
      download: (path, included) => destination.download(report, path, false, included),
    };
  }

  async #openJoined(report: PointReport, partition: number, choice: PointChoice): Promise<OpenPoint> {
    const parts = await chooseParts(this.#openPart, partition, choice);
    const notes = [...parts.notes];
    return {
      report,
      isSorted: false,
      notes,
      lacking: parts.lacking,
      kindAt: (path) => joinedKindAt(this.#openPart, parts, stored(path)),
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
