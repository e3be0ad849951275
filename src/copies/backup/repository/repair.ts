/**
 * Repairs packs. A repair is a new generation, so no tree changes, and every point that shares the data has it again.
 * Its bytes come from the pack's parity and other generations, and what those lack comes from the pool's snapshots.
 */
import { inParallel } from '../../../base/async/in-parallel.js';
import type { FileRangeReader } from '../../../engine/namespace/api/mirrors.js';
import type { NodeId } from '../../../engine/namespace/api/tree-changes.js';
import { UPLOADS_MAX } from '../limits.js';
import type { Marks } from './marks.js';
import {
  addRange,
  coversAll,
  eachRange,
  type PackExtent,
  type PackId,
  type PackRanges,
  groupPackReads,
  subtract,
} from './packs/pack-format.js';
import { PackBuilder } from './packs/pack-writer.js';
import type { RepositoryDependencies } from './dependencies.js';
import { decodePiece, rowNodeId, rowKind, ROW } from './rows.js';
import type { NodeRef } from './tree.js';

/** The ranges of files that a repair collects in one scan of the trees, about 20 MiB. */
const REPAIR_PIECES_MAX = 100_000;

/** A point whose files the pool still has. */
export interface RepairSource {
  readonly root: NodeRef;
  readonly read: FileRangeReader;
}

/** Where the pool has the bytes of an extent. */
interface Original {
  readonly extent: PackExtent;
  readonly file: NodeId;
  readonly offset: number;
  readonly read: FileRangeReader;
}

/** The result of the repair of one pack. */
export interface Repaired {
  /** The needed ranges that cannot be read afterwards. */
  readonly lacking: PackRanges;
  readonly isRewritten: boolean;
  /** Why the new generation could not be written. */
  readonly failure?: string;
}

export interface RepairOptions {
  readonly marks: Marks;
  readonly sources: readonly RepairSource[];
  /** The marks are those of all trees, so a generation that adds nothing to the marked ranges may go. */
  readonly mayDelete: boolean;
  readonly retainedUntilSeconds: number;
  readonly onPack: (id: PackId, result: Repaired) => void;
}

export class RepositoryRepair {
  constructor(
    private readonly store: RepositoryDependencies,
    private readonly options: RepairOptions,
  ) {}

  async run(ids: readonly PackId[]): Promise<void> {
    for (let left = ids; left.length > 0;) {
      const found = await this.#originals(left);
      await inParallel([...found], UPLOADS_MAX, async ([id, originals]) =>
        this.options.onPack(id, await this.#repair(id, originals)),
      );
      left = left.filter((id) => !found.has(id));
    }
  }

  /** Returns the originals of as many of the packs as fit in memory. */
  async #originals(ids: readonly PackId[]): Promise<Map<PackId, Original[]>> {
    const found = new Map(ids.map((id) => [id, [] as Original[]]));
    let count = 0;
    for (const { root, read } of this.options.sources) {
      for await (const { keys, values } of this.store.trees.readablePages(root)) {
        await this.store.pause();
        for (const [at, key] of keys.entries()) {
          if (rowKind(key) !== ROW.content) continue;
          const { extent, offset } = decodePiece(key, values[at] ?? '');
          if (extent === undefined) continue;
          const originals = found.get(extent.pack);
          if (originals === undefined) continue;
          originals.push({ extent, file: rowNodeId(key), offset, read });
          count++;
        }
        if (count <= REPAIR_PIECES_MAX) continue;
        const postponed = ids.slice(Math.ceil(found.size / 2), found.size);
        for (const id of postponed) {
          count -= found.get(id)?.length ?? 0;
          found.delete(id);
        }
      }
    }
    return found;
  }

  async #repair(id: PackId, originals: Original[]): Promise<Repaired> {
    const { packs, objects, sealer } = this.store;
    const { marks, mayDelete, retainedUntilSeconds } = this.options;
    const needed = marks.packs.get(id) ?? [];
    const copies = marks.copiesOf(id);
    packs.forget(id);

    const generations = await packs.inspectAll(id);
    const readable: number[] = [];
    for (const each of generations) {
      for (const [start, end] of eachRange(each.readable)) addRange(readable, start, end);
    }

    const lacking = subtract(needed, readable);
    const builder = new PackBuilder(sealer, generations.find(({ pack }) => pack)?.pack?.frameBytes);
    const ranges: number[] = [];
    const append = (offset: number, data: Buffer): Promise<void> => {
      builder.append(data);
      addRange(ranges, offset, offset + data.length);
      return builder.room();
    };
    const copyUpTo = async (end: number): Promise<void> => {
      const uncopied = subtract(readable, ranges);
      for (const extents of groupPackReads(id, subtract(uncopied, [end, Infinity]))) {
        for (const extent of extents) {
          for (const { offset, data } of await packs.salvage(generations, extent)) await append(offset, data);
        }
      }
    };
    for (const { extent, file, offset, read } of originals.sort((a, b) => a.extent.offset - b.extent.offset)) {
      const unreadable = subtract([extent.offset, extent.offset + extent.bytes], readable);
      const appendedEnd = ranges.at(-1) ?? 0;
      const gaps = subtract(unreadable, [-1, appendedEnd]);
      for (const gap of [...groupPackReads(id, gaps)].flat()) {
        const data = await read(file, offset + gap.offset - extent.offset, gap.bytes);
        if (data !== undefined) await copyUpTo(gap.offset).then(() => append(gap.offset, data));
      }
    }

    await copyUpTo(Number.MAX_SAFE_INTEGER);
    const left = subtract(needed, ranges);
    const sound = generations
      .slice(-copies)
      .filter((each) => each.isIntact && coversAll(each.readable, subtract(needed, left)));
    if (ranges.length === 0 || sound.length === copies) return { lacking, isRewritten: false };

    const failure = await objects.tryToWrite(async () => {
      const first = (generations.at(-1)?.object.generation ?? 0) + 1;
      await builder.upload(this.store, id, ranges, { first, copies });
      const listed = await packs.generationsOf(id);
      const written = listed.filter(({ generation }) => generation >= first);
      if (written.length < copies) throw objects.unlisted(`the repaired pack ${id}`);
      for (const object of written) {
        const { isIntact } = await packs.inspect(object);
        if (!isIntact) throw objects.damage(object.key, 'does not read back as it was written');
        if (retainedUntilSeconds > this.store.clock.now().seconds) await objects.retain(object, retainedUntilSeconds);
      }
    });
    packs.forget(id);
    if (failure !== undefined) return { lacking, isRewritten: false, failure };
    // A generation that stays is garbage for a sweep.
    if (mayDelete && left.length === 0) {
      for (const { object } of generations) await objects.tryToWrite(() => objects.delete(object));
    }
    return { lacking: left, isRewritten: true };
  }
}
