/**
 * Works out what disks of given sizes would hold under different codes, and how much of them no code in use can fill.
 */
import { formatCode, type Code } from '../../../base/values/code.js';
import { formatBytes } from '../../../base/values/size.js';
import type { Capacity } from '../../disk/device/disk.js';
import { isStoreAddress } from '../../disk/identity/disk-opener.js';
import { parseStoreAddress } from '../../disk/s3/address.js';
import { shardBytesThatFit, usableBytes, type SizedDisk } from './capacity.js';
import { shardsThatFit, zoneKey, zoneLimit } from './placement.js';
import { reserveBytes } from '../limits.js';

/** A smaller share is not worth a warning. Disks of one nominal size differ by a few percent. */
const UNUSABLE_SHARE_WARNED = 0.05;
/** Wider codes save little space, and make every repair read more disks. */
const USUAL_DATA_SHARDS = [1, 2, 3, 4, 6, 8, 12];

export interface ForecastDisk extends Pick<Capacity, 'totalBytes' | 'freeBytes' | 'nominal'> {
  readonly fileSystem?: string | undefined;
  readonly directory: string;
  readonly zone: string | undefined;
  /** Empty for none. */
  readonly group: string;
  /** False for a disk that is leaving. It still has its share of a common file system. */
  readonly active: boolean;
}

/** A code on a group of disks, or on all if the group is empty. */
export type CodeOnGroup = Code & { readonly group: string };

type Room = SizedDisk & ForecastDisk;

const sum = (disks: readonly { readonly bytes: number }[]): number =>
  disks.reduce((total, { bytes }) => total + bytes, 0);

/** The size that such a store reports is arbitrary. */
const isUnlimited = ({ directory }: ForecastDisk): boolean =>
  isStoreAddress(directory) && parseStoreAddress(directory).sizeBytes === undefined;

export class Forecast {
  readonly #rooms: readonly Room[];

  /** Computes the room on each active disk. It divides file systems and subtracts reserves as space.ts does. */
  constructor(disks: readonly ForecastDisk[]) {
    const rooms = disks.map((each, disk) => {
      const sharers =
        each.fileSystem === undefined ? 1 : disks.filter(({ fileSystem }) => fileSystem === each.fileSystem).length;
      const room = (bytes: number): number =>
        Math.max(0, Math.floor(bytes / sharers) - reserveBytes(Math.floor(each.totalBytes / sharers)));
      return { ...each, disk, bytes: room(each.totalBytes), freeBytes: room(each.freeBytes) };
    });
    this.#rooms = rooms.filter(({ active }) => active);
  }

  #in(group: string): Room[] {
    return this.#rooms.filter((each) => group === '' || each.group === group);
  }

  /** Returns the size and the free space that `df` would show. */
  space(layout: CodeOnGroup): { readonly usableBytes: number; readonly freeBytes: number } {
    const rooms = this.#in(layout.group);
    const limit = zoneLimit(rooms, layout.k, layout.m);
    const free = rooms.map((each) => ({ ...each, bytes: each.freeBytes }));
    return { usableBytes: usableBytes(rooms, layout, limit), freeBytes: usableBytes(free, layout, limit) };
  }

  /** Returns the codes with parity that are worth comparing, and that the group's disks and zones allow. */
  sensible(group: string): CodeOnGroup[] {
    const rooms = this.#in(group);
    return [1, 2, 3, 4].flatMap((m) => {
      const widest = Math.min(shardsThatFit(rooms, m) - m, Math.max(...USUAL_DATA_SHARDS));
      return [...new Set([...USUAL_DATA_SHARDS, widest])]
        .filter((k) => k <= widest && k >= (m <= 2 ? 1 : m))
        .map((k) => ({ k, m, group }));
    });
  }

  /** Returns the bytes that each disk holds when the layout is full. */
  #filled({ k, m, group }: CodeOnGroup): Map<Room, number> {
    const rooms = this.#in(group);
    const limit = zoneLimit(rooms, k, m);
    const most = shardBytesThatFit(rooms, Math.min(k + m, rooms.length), limit);
    const zones = new Map<string, number>();
    for (const each of rooms) zones.set(zoneKey(each), (zones.get(zoneKey(each)) ?? 0) + Math.min(each.bytes, most));
    const share = (each: Room): number => {
      const zoneBytes = zones.get(zoneKey(each)) ?? 0;
      return Math.min(1, (limit * most) / Math.max(1, zoneBytes));
    };
    return new Map(rooms.map((each) => [each, Math.min(each.bytes, most) * share(each)]));
  }

  /** Returns the disks of the group, each with the space that none of the layouts can fill. */
  #leftOver(layouts: readonly CodeOnGroup[], group = ''): Room[] {
    const filled = layouts.map((layout) => this.#filled(layout));
    const left = (room: Room): number =>
      Math.floor(room.bytes - Math.max(0, ...filled.map((each) => each.get(room) ?? 0)));
    return this.#in(group).flatMap((room) => (isUnlimited(room) ? [] : { ...room, bytes: left(room) }));
  }

  unusableBytes(layouts: readonly CodeOnGroup[], group = ''): number {
    return sum(this.#leftOver(layouts, group));
  }

  /** Names the space that can never be used, if it is much, and the remedy. */
  warnings(layouts: readonly CodeOnGroup[]): string[] {
    const left = this.#leftOver(layouts).sort((a, b) => b.bytes - a.bytes);
    const [worst] = left;
    if (
      worst === undefined ||
      sum(left) <= UNUSABLE_SHARE_WARNED * sum(this.#rooms.filter((each) => !isUnlimited(each)))
    ) {
      return [];
    }
    const fact = `${formatBytes(sum(left))} of the disks cannot be used, including ${formatBytes(worst.bytes)} of ${worst.directory}`;
    const layout = layouts.find(({ group }) => group === '' || group === worst.group);
    if (layout === undefined) {
      return [`${fact}, because no class uses that disk. Change its group with "ostraka disk group".`];
    }
    const zoned = this.#rooms.some((each) => each.disk !== worst.disk && zoneKey(each) === zoneKey(worst));
    const cause = `code ${formatCode(layout)} needs equal room on ${layout.k + layout.m} disks${zoned ? ' in enough zones' : ''}`;
    const remedy = `Add disks${layout.group === '' ? '' : ` to the group "${layout.group}"`}${zoned ? ' in other zones' : ''}, or replace the smallest.`;
    return [`${fact}, because ${cause}. ${remedy}${this.#betterCode(layout)}`];
  }

  /**
   * Returns a sentence that suggests a code with more usable space, or an empty string. It never suggests less parity.
   */
  #betterCode(layout: CodeOnGroup): string {
    const bytes = this.space(layout).usableBytes;
    const others = this.sensible(layout.group).flatMap((each) =>
      each.m === layout.m ? { ...each, ...this.space(each) } : [],
    );
    const [best] = others.sort((a, b) => b.usableBytes - a.usableBytes);
    if (best === undefined || best.usableBytes <= bytes * (1 + UNUSABLE_SHARE_WARNED)) return '';
    return ` Code ${formatCode(best)} would hold ${formatBytes(best.usableBytes)} instead of ${formatBytes(bytes)}; "ostraka class define" changes the code.`;
  }
}
