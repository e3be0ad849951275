/**
 * Finds out which points restore, and repairs what it can. There are two kinds of check:
 *
 * - A full check, which the operator requests, reads everything that the points need.
 * - A routine check is part of a backup run, and has `options.share`. It examines the new packs, compares the listing
 *   of the older packs with the last inventory, and reads a share of them back. It walks the older trees only if the
 *   listing has changed, a pack is damaged, or the last check has left something to repair.
 */
import { inParallel } from '../../../base/async/in-parallel.js';
import { plural } from '../../../base/plural.js';
import { INSPECTIONS_MAX, METADATA_COPIES, PROBLEMS_MAX, REQUESTS_MAX, SUSPECTS_MAX } from '../limits.js';
import type { Checked, RepositoryCheckOptions, DamagedPoint, RepositoryFindings, RepositoryHeader } from './api.js';
import { DamagedPoints } from './damaged-points.js';
import { headerProblems, repairHeader } from './header.js';
import { Inventory } from './inventory.js';
import { expectedPoints, type RepositoryLogState, recordKey } from './log.js';
import { Marks } from './marks.js';
import {
  coversAll,
  type ListedPack,
  listPacks,
  type PackId,
  packPrefix,
  rangeBytes,
  type PackRanges,
  packRunNumber,
} from './packs/pack-format.js';
import { hasWholeSize } from './packs/pack-reader.js';
import type { RepositoryDependencies } from './dependencies.js';
import { RepositoryRepair, type Repaired } from './repair.js';

/** A check names the missing files of this many points, the newest first. */
const NAMED_POINTS_MAX = 4;
/** In the progress, walking a node counts as much as reading this many bytes. */
const NODE_BYTES = 2048;

const NOTHING_KNOWN: RepositoryFindings = {
  run: 0,
  digest: 0,
  bytes: 0,
  modifiedMs: 0,
  cursor: '',
  suspects: [],
  damaged: [],
  isSettled: true,
};

/**
 * The packs that must be read completely, because their indexes do not show their damage. Once the set is full, it
 * cannot record further suspects, so every pack counts as one.
 */
class Suspects {
  readonly ids: Set<PackId>;

  constructor(ids: readonly PackId[] = []) {
    this.ids = new Set(ids);
  }

  add(id: PackId): void {
    if (this.ids.size < SUSPECTS_MAX) this.ids.add(id);
  }

  has(id: PackId): boolean {
    return this.ids.size >= SUSPECTS_MAX || this.ids.has(id);
  }
}

/**
 * One check of a repository. The repository's caches must be empty, since a cached copy would hide the damage of a
 * stored object.
 */
export class Check {
  readonly #previousFindings: RepositoryFindings;
  readonly #newFindings: { -readonly [Field in keyof RepositoryFindings]: RepositoryFindings[Field] };
  readonly #problems = new Set<string>();
  readonly #suspects: Suspects;
  /** The packs that the next check must read again. */
  readonly #remainingSuspects = new Suspects();
  /** The packs whose repair has failed. */
  readonly #unrepairedPacks = new Suspects();
  readonly #damage: DamagedPoints;
  #inventory = new Inventory(0);
  /** The packs up to this run are listed as they were when they were last examined. */
  #unchangedRun = 0;
  #hasGaps = false;
  #repaired = 0;
  #unrepaired = 0;
  #doneBytes = 0;
  #totalBytes = 0;

  constructor(
    private readonly store: RepositoryDependencies,
    private readonly header: RepositoryHeader,
    private readonly options: RepositoryCheckOptions,
  ) {
    const { known = NOTHING_KNOWN, suspects = [] } = options;
    this.#previousFindings =
      suspects.length === 0 ? known : { ...known, suspects: [...known.suspects, ...suspects], isSettled: false };
    this.#newFindings = { ...this.#previousFindings, isSettled: true };
    this.#suspects = new Suspects(this.#previousFindings.suspects);
    this.#damage = new DamagedPoints(store);
  }

  /** Returns what the next check needs, without the points that this process has expired since `run`. */
  async findings(): Promise<RepositoryFindings> {
    const state = await this.store.log.load();
    const existing = new Set([...expectedPoints(state), ...state.points.keys()]);
    const { run, digest } = this.#inventory;
    const damaged = this.#newFindings.damaged.filter((number) => existing.has(number));
    return { ...this.#newFindings, run, digest, damaged, suspects: [...this.#remainingSuspects.ids] };
  }

  async run(): Promise<Checked> {
    const { objects, log } = this.store;
    const { onlyFrom = 0, sources } = this.options;
    const before = objects.traffic.fetchedBytes;
    const known = this.#previousFindings;
    const state = await log.load();
    const allNumbers = new Set([...expectedPoints(state), ...state.points.keys()]);
    const numbers = [...allNumbers].filter((each) => each >= onlyFrom).sort((a, b) => a - b);
    await this.#repairRecords(state);

    const newestRun = [...state.points.keys()].at(-1) ?? 0;
    const areOldPacksUnchanged = await this.#takeInventory(newestRun);
    if (this.#isFull) {
      for (const number of numbers) this.#totalBytes += NODE_BYTES * (state.points.get(number)?.tree.nodes ?? 0);
    }

    const canResendDamaged = known.damaged.some((number) => sources?.has(number));
    const skipsKnownPacks = areOldPacksUnchanged && known.isSettled && !canResendDamaged;
    await this.#survey(state, numbers, skipsKnownPacks ? known.run : 0);
    // What this check has not looked at stays as it was found.
    if (skipsKnownPacks || this.#omitsOldPoints) {
      for (const id of known.suspects) this.#remainingSuspects.add(id);
    }
    if (this.#omitsOldPoints) this.#newFindings.isSettled &&= known.isSettled;

    // An interrupted transfer may have reused older packs that no point needs, and that were not examined.
    if (state.head?.checkpoint !== undefined && !areOldPacksUnchanged) this.#newFindings.isSettled = false;

    const damagedPoints = await this.#findDamagedPoints(state, numbers, skipsKnownPacks ? known.damaged : []);
    // The sweep of another writer looks like damage.
    if (damagedPoints.length > 0) await log.assertLast(state.last);
    this.#newFindings.damaged = [
      ...known.damaged.filter((number) => number < onlyFrom),
      ...damagedPoints.map(({ number }) => number),
    ];

    const refused = damagedPoints.length === 0 ? [] : [...objects.unreadable.keys()];
    for (const key of refused) this.#report(objects.damage(key, '').message);
    this.#advance(this.#totalBytes);
    return {
      points: numbers.length,
      damagedPoints,
      problems: [...this.#problems],
      // An object that the store has refused to serve may still be intact.
      mayReturn: refused.length > 0,
      ...((await this.#needsUnrepaired(state.points.get(newestRun)?.tree.root)) && { reliesOnDamage: true }),
      repaired: this.#repaired,
      unrepaired: this.#unrepaired,
      readBytes: objects.traffic.fetchedBytes - before,
    };
  }

  /** Whether a tree needs a pack whose repair has failed. */
  async #needsUnrepaired(root: string | undefined): Promise<boolean> {
    const { ids } = this.#unrepairedPacks;
    if (root === undefined || ids.size === 0) return false;
    for await (const marks of Marks.passes(this.store, [root], { onFailure: this.#reportDamage })) {
      if ([...ids].some((id) => marks.packs.has(id))) return true;
    }
    return false;
  }

  #report(problem: string): void {
    if (this.#problems.size < PROBLEMS_MAX) this.#problems.add(problem);
  }

  #reportUnrepaired(problem: string): void {
    this.#unrepaired++;
    this.#report(problem);
  }

  /** Reports damage, and throws any other failure. */
  readonly #reportDamage = (thrown: unknown): undefined => {
    const error = this.store.failureOf(thrown);
    if (error.code !== 'EBADMSG') throw error;
    this.#report(error.message);
  };

  #advance(bytes: number): void {
    this.#doneBytes = Math.min(this.#totalBytes, this.#doneBytes + bytes);
    this.options.onProgress?.(this.#doneBytes, this.#totalBytes);
  }

  async #repairRecords(state: RepositoryLogState): Promise<void> {
    const { objects, log } = this.store;
    await objects.tryToWrite(async () => {
      this.#repaired += await repairHeader(objects, this.header);
    });
    for (const problem of await headerProblems(objects, this.header)) this.#reportUnrepaired(problem);
    const records = [...state.objects].filter(
      ([number]) => number === state.last || state.head?.points.includes(number),
    );
    await inParallel(records, REQUESTS_MAX, async ([number, copies]) => {
      const failure = await objects.tryToWrite(async () => {
        const isRepaired = await log.repair(number, copies);
        if (isRepaired) this.#repaired++;
      });
      if (failure !== undefined) {
        this.#reportUnrepaired(`the backup's object ${recordKey(number)} has only one good copy: ${failure}`);
      }
    });
  }

  /**
   * Lists all packs and takes their inventory. A routine check also reads back the packs that are due, and returns true
   * if they are intact and the listing of the older packs has not changed. A full check returns false.
   */
  async #takeInventory(newestRun: number): Promise<boolean> {
    const { objects, packs } = this.store;
    const known = this.#previousFindings;
    const found = this.#newFindings;
    const oldPacks = new Inventory(known.run);
    const allPacks = new Inventory(newestRun);
    const shareEndBytes = this.#shareEndBytes();

    let isClean = true;
    let modifiedMs = 0;
    found.bytes = 0;
    this.#totalBytes = Math.min(shareEndBytes, known.bytes);
    for await (const page of listPacks(objects)) {
      const due: ListedPack[] = [];
      for (const pack of page) {
        const { id, generations } = pack;
        const writtenMs = packRunNumber(id) > newestRun ? 0 : lastWrittenMs(pack);
        for (const object of generations) {
          oldPacks.count(object, 1);
          allPacks.count(object, 1);
        }
        modifiedMs = Math.max(modifiedMs, writtenMs);
        found.bytes += bytesOf(pack);

        const isInShare = this.#extendShare(pack, shareEndBytes);
        // No pack is ever overwritten, so a later time is a reason to read one.
        const wasModified = packRunNumber(id) <= known.run && writtenMs > known.modifiedMs;
        if (isInShare || wasModified) due.push(pack);
      }

      if (this.#isFull) {
        // The survey reads every suspect that a point needs.
        for (const { id } of due) this.#suspects.add(id);
      } else {
        await inParallel(due, INSPECTIONS_MAX, async (pack) => {
          for (const object of pack.generations.slice(-METADATA_COPIES)) {
            const intact = await packs.openIfIntact(object);
            if (intact !== undefined) continue;
            this.#suspects.add(pack.id);
            isClean = false;
          }
          this.#advance(bytesOf(pack));
        });
      }
    }

    if (this.#isFull) this.#totalBytes = found.bytes;
    else if (oldPacks.digest === known.digest && known.isSettled) this.#unchangedRun = known.run;

    const readsToEnd = shareEndBytes === Infinity || (this.#readsAll && !this.#omitsOldPoints);
    if (readsToEnd) found.cursor = '';

    if (this.#omitsOldPoints) {
      // The next check must still notice what has changed in the packs of the omitted points.
      this.#inventory = new Inventory(known.run, known.digest);
    } else {
      this.#inventory = allPacks;
      found.modifiedMs = modifiedMs;
    }
    objects.onChange = this.#inventory.count;
    return isClean && this.#unchangedRun > 0;
  }

  /** Returns how far into the listing of the packs a routine check reads back. */
  #shareEndBytes(): number {
    const { share = 0 } = this.options;
    return share >= 1 ? Infinity : share * this.#previousFindings.bytes;
  }

  /**
   * Moves the cursor to the pack that was just listed, and returns true, if the pack belongs to this check's share.
   * Earlier checks have read the packs up to the previous cursor, so the progress does not count them.
   */
  #extendShare(pack: ListedPack, shareEndBytes: number): boolean {
    if (pack.id <= this.#previousFindings.cursor) {
      this.#totalBytes = Math.max(0, this.#totalBytes - bytesOf(pack));
      return false;
    }
    if (this.#newFindings.bytes <= shareEndBytes) this.#newFindings.cursor = pack.id;
    return pack.id === this.#newFindings.cursor;
  }

  get #isFull(): boolean {
    return this.options.share === undefined;
  }

  get #omitsOldPoints(): boolean {
    return (this.options.onlyFrom ?? 0) > 0;
  }

  get #readsAll(): boolean {
    return this.#isFull && this.options.readsData !== false;
  }

  /** Examines and repairs the packs that the points need, of the runs after `afterRun`. */
  async #survey(
    { points, head, damaged }: RepositoryLogState,
    numbers: readonly number[],
    afterRun: number,
  ): Promise<void> {
    const { store, options } = this;
    const roots = numbers.map((number) => points.get(number)?.tree.root).filter((root) => root !== undefined);
    const sources = [...(options.sources ?? [])].map(([number, read]) => ({
      root: points.get(number)?.tree.root ?? '',
      read,
    }));
    const retainedUntilSeconds = [...points.values()].reduce(
      (latest, point) => Math.max(latest, point.retainedUntilSeconds),
      0,
    );
    let mayDelete = roots.length === points.size && damaged.length === 0 && head?.checkpoint === undefined;
    const onFailure = (thrown: unknown): undefined => {
      mayDelete = false;
      this.#hasGaps = true;
      this.#reportDamage(thrown);
    };
    for await (const marks of Marks.passes(store, roots, { onFailure, afterRun })) {
      const unsound = new Set(marks.packs.keys());
      for await (const page of listPacks(store.objects)) {
        await inParallel(page, this.#readsAll ? INSPECTIONS_MAX : REQUESTS_MAX, async (pack) => {
          const needed = marks.packs.get(pack.id);
          if (needed !== undefined && (await this.#isSound(pack, needed, marks.copiesOf(pack.id)))) {
            unsound.delete(pack.id);
          }
          if (!marks.isInPass(pack.id)) return;
          // A later point may reuse a pack that none needs now.
          if (needed === undefined && this.#suspects.has(pack.id)) this.#remainingSuspects.add(pack.id);
          this.#advance(bytesOf(pack));
        });
      }
      this.#hasGaps ||= marks.hasLostRanges;
      const repair = new RepositoryRepair(store, {
        marks,
        sources,
        mayDelete,
        retainedUntilSeconds,
        onPack: this.#afterRepair,
      });
      await repair.run([...unsound]);
    }
  }

  /** Whether the newest generations of a pack are whole, and hold what is needed. */
  async #isSound({ id, generations }: ListedPack, needed: PackRanges, copies: number): Promise<boolean> {
    const { packs } = this.store;
    const reads = this.#readsAll || this.#suspects.has(id);
    if (generations.length < copies) return false;
    if (!reads && packRunNumber(id) <= this.#unchangedRun) return true;
    for (const object of generations.slice(-copies)) {
      const pack = reads ? await packs.openIfIntact(object) : await packs.tryToOpen(object);
      if (pack === undefined || object.isArchived === true) return false;
      if (!hasWholeSize(pack, object) || !coversAll(pack.ranges, needed)) return false;
    }
    return true;
  }

  readonly #afterRepair = (id: PackId, { lacking, isRewritten, failure }: Repaired): void => {
    const what = `the backup's pack ${packPrefix(id)}`;
    if (isRewritten) this.#repaired++;
    if (failure !== undefined) this.#reportUnrepaired(`${what} needs a repair, which has failed: ${failure}`);
    if (failure !== undefined) this.#unrepairedPacks.add(id);
    if (failure === undefined && lacking.length === 0) return;
    this.#remainingSuspects.add(id);
    if (failure !== undefined || this.options.sources === undefined) this.#newFindings.isSettled = false;
    if (lacking.length === 0) return;
    this.#hasGaps = true;
    this.#damage.add(id, lacking);
    this.#report(`${what} is missing or damaged, and ${plural(rangeBytes(lacking), 'byte')} of it cannot be read`);
  };

  /** @param known points that were found damaged before, and whose packs were not examined again */
  async #findDamagedPoints(
    state: RepositoryLogState,
    numbers: readonly number[],
    known: readonly number[],
  ): Promise<DamagedPoint[]> {
    const { sources } = this.options;
    const damaged: DamagedPoint[] = [];
    for (const number of numbers.toReversed()) {
      const tree = state.points.get(number)?.tree;
      if (tree === undefined) {
        const fault = state.objects.has(number) ? 'was altered' : 'is missing';
        this.#report(`the backup's object ${recordKey(number)}, a point in time, ${fault}`);
      }

      const isDamaged =
        tree === undefined || known.includes(number) || (this.#hasGaps && (await this.#damage.isDamaged(tree.root)));
      const namesFiles = this.#isFull
        ? damaged.length < NAMED_POINTS_MAX
        : damaged.length === 0 && sources?.has(number) === true;
      // The walk of a damaged point names its lost files. A full check also walks the points that seem intact.
      const walksTree = isDamaged ? namesFiles : this.#isFull;
      if (tree === undefined || !walksTree) {
        if (isDamaged) damaged.unshift({ number, missing: undefined });
        continue;
      }

      const missing = await this.#damage.filesOf(tree, () => this.#advance(NODE_BYTES)).catch(this.#reportDamage);
      const hasAllFiles = missing?.count === 0;
      if (isDamaged || !hasAllFiles) damaged.unshift({ number, missing });
    }
    return damaged;
  }
}

const lastWrittenMs = ({ generations }: ListedPack): number =>
  Math.max(...generations.map((object) => object.modifiedMs ?? 0));

const bytesOf = ({ generations }: ListedPack): number => generations.at(-1)?.bytes ?? 0;
