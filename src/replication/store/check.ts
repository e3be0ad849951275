/** Proves that points restore. It reads every range that they need once, and then walks each point as a restore does. */
import { inParallel } from '../../base/async/in-parallel.js';
import { DecodeError } from '../../base/data/bytes.js';
import type { Checked, CheckOptions, StoreHeader } from './api.js';
import { readsOf } from './expiry.js';
import { headerProblems } from './header.js';
import { DAMAGED_PACKS_MAX, PROBLEMS_MAX, READ_BYTES, READING_BYTES_MAX, REQUESTS_MAX } from '../limits.js';
import { expectedPoints, type Manifest, recordKey } from './log.js';
import { Marks } from './marks.js';
import { readAccounts } from './outgoing.js';
import {
  addRange,
  covers,
  eachRange,
  type Extent,
  listPacks,
  type PackId,
  type PackObject,
  type Ranges,
  rank,
} from './packs/pack-format.js';
import type { StoreParts } from './parts.js';
import { PointWalk } from './point-walk.js';

/** In the progress, walking a node counts as much as reading this many bytes. */
const NODE_BYTES = 2048;

/** The store's caches must be empty. */
export class Check {
  readonly #problems = new Set<string>();
  /** The ranges that cannot be read. */
  readonly #damaged = new Map<PackId, number[]>();
  #doneBytes = 0;
  #totalBytes = 0;

  constructor(
    private readonly store: StoreParts,
    private readonly header: StoreHeader,
    private readonly options: CheckOptions,
  ) {}

  async run(): Promise<Checked> {
    const { objects, log } = this.store;
    const before = objects.traffic.fetchedBytes;
    const state = await log.load();
    const first = this.options.onlyNewest === true ? ([...state.points.keys()].at(-1) ?? 0) : 0;
    const numbers = [...new Set([...expectedPoints(state), ...state.points.keys()])]
      .filter((number) => number >= first)
      .sort((a, b) => a - b);
    const manifests = numbers.flatMap((number) => state.points.get(number) ?? []);
    for (const problem of await headerProblems(objects, this.header)) this.#report(problem);
    for await (const page of listPacks(objects)) for (const { generations } of page) this.#totalBytes += generations[0]?.bytes ?? 0;
    for (const { tree } of manifests) this.#totalBytes += tree.nodes * NODE_BYTES;
    const roots = manifests.map(({ tree }) => tree.root);
    for await (const marks of Marks.passes(this.store, roots, { onFailure: this.#note })) await this.#checkPacks(marks);
    const damagedPoints: number[] = [];
    for (const number of numbers) {
      const manifest = state.points.get(number);
      if (manifest === undefined)
        this.#report(
          `the backup's object ${recordKey(number)}, a point in time, ${state.objects.has(number) ? 'was altered' : 'is missing'}`,
        );
      if (manifest === undefined || (await this.#restores(manifest).catch(this.#note)) !== true) damagedPoints.push(number);
    }
    this.#advance(Infinity);
    return { points: numbers.length, damagedPoints, readBytes: objects.traffic.fetchedBytes - before, problems: [...this.#problems] };
  }

  #report(problem: string): void {
    if (this.#problems.size < PROBLEMS_MAX) this.#problems.add(problem);
  }

  /** Reports damage, and throws any other failure. */
  readonly #note = (thrown: unknown): undefined => {
    const error = this.store.failureOf(thrown);
    if (error.code !== 'EBADMSG') throw error;
    this.#report(error.message);
  };

  #advance(bytes: number): void {
    this.#doneBytes = Math.min(this.#totalBytes, this.#doneBytes + bytes);
    this.options.onProgress?.(this.#doneBytes, this.#totalBytes);
  }

  async #checkPacks(marks: Marks): Promise<void> {
    const unseen = new Map(marks.packs);
    const width = this.options.readsData === false ? REQUESTS_MAX : READING_BYTES_MAX / READ_BYTES;
    for await (const page of listPacks(this.store.objects))
      await inParallel(page, width, async ({ id, generations }) => {
        if (!marks.isInPass(id)) return;
        await this.#checkPack(id, unseen.get(id), generations);
        unseen.delete(id);
        this.#advance(generations[0]?.bytes ?? 0);
      });
    await inParallel([...unseen], width, ([id, needed]) => this.#checkPack(id, needed, []));
  }

  async #checkPack(id: PackId, needed: Ranges | undefined, listed: readonly PackObject[]): Promise<void> {
    if (needed === undefined) return;
    const { packs, objects } = this.store;
    const pack = await packs.find(id).catch(this.#note);
    const kept = pack?.ranges;
    if (
      pack !== undefined &&
      listed.some(({ key, bytes }) => key === pack.object.key && bytes < pack.indexBytes + (pack.offsets.at(-1) ?? 0))
    ) {
      this.#note(objects.damage(pack.object.key, 'was cut short'));
      for (const [start, end] of eachRange(needed)) this.#addDamage({ pack: id, offset: start, bytes: end - start });
    }
    for (const [start, end] of eachRange(needed))
      if (kept === undefined || !covers(kept, start, end)) {
        if (kept !== undefined) this.#report(`the pack ${id} no longer holds data that is needed`);
        this.#addDamage({ pack: id, offset: start, bytes: end - start });
      }
    if (kept === undefined || this.options.readsData === false) return;
    for (const extents of readsOf(id, needed))
      if ((await packs.readAll(extents).catch(this.#note)) === undefined) for (const extent of extents) this.#addDamage(extent);
  }

  #addDamage({ pack, offset, bytes }: Extent): void {
    const ranges = this.#damaged.get(pack) ?? [];
    addRange(ranges, offset, offset + bytes);
    if (this.#damaged.size < DAMAGED_PACKS_MAX) this.#damaged.set(pack, ranges);
  }

  /** Whether an extent can be read. Damage is known only to within one read, so an extent near it is tried by itself. */
  async #isIntact(extent: Extent): Promise<boolean> {
    const { pack, offset, bytes } = extent;
    const ranges = this.#damaged.get(pack) ?? [];
    const at = rank(ranges, offset);
    if (at % 2 === 0 && (ranges[at] ?? Infinity) >= offset + bytes && this.#damaged.size < DAMAGED_PACKS_MAX) return true;
    for (const extents of readsOf(pack, [offset, offset + bytes]))
      if ((await this.store.packs.readAll(extents).catch(this.#note)) === undefined) return false;
    return true;
  }

  async #restores(manifest: Manifest): Promise<boolean> {
    let nodes = 0;
    for await (const steps of new PointWalk(this.store, manifest.tree).steps())
      for (const step of steps)
        if (step.kind === 'node' && ++nodes % 1024 === 0) this.#advance(1024 * NODE_BYTES);
        else if (step.kind === 'piece' && step.extent !== undefined && this.#damaged.size > 0 && !(await this.#isIntact(step.extent)))
          return false;
    if (nodes !== manifest.tree.nodes) throw new DecodeError(`it has ${manifest.tree.nodes} files, but links to ${nodes}`);
    await readAccounts(this.store, manifest);
    return true;
  }
}
