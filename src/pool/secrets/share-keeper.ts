/**
 * Finds a pool's keys for secrets, and keeps a share of each on every member and on the machine. A share of a key that
 * cannot be recovered stays where it is, because the disk with a second share may return.
 */
import type { Buffer } from 'node:buffer';
import { Mutex } from '../../base/async/mutex.js';
import { SharedKey } from '../../base/crypto/key-shares.js';
import type { DiskNumber } from '../../base/data/ids.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import type { Disk } from '../../data/disk/device/disk.js';
import { describeDamage, type FileInspection } from '../../data/disk/device/media.js';
import { takesWrites, type DiskSet, type SetMember } from '../../data/disk/disk-set.js';
import {
  diskPlace,
  dropShareCache,
  MACHINE_POSITION,
  readShares,
  removeShares,
  secondPlace,
  writeShares,
  type ShareFile,
  type SharePlace,
  type Shares,
} from './share-files.js';
import { ignoreAsUnknown, ignoreOptionalStep, ignoreUntilRetry } from '../../base/expected-errors.js';

const placesOf = (members: readonly SetMember[]): SharePlace[] =>
  members.flatMap(({ member, disk }) => (disk === undefined ? [] : [diskPlace(member, disk)]));
const secondPlacesOf = (members: readonly SetMember[]): SharePlace[] =>
  members.flatMap(({ member, disk }) => (disk === undefined || member.role !== 'data' ? [] : [secondPlace(disk)]));
const distinct = (places: readonly SharePlace[]): number => new Set(places.map(({ position }) => position)).size;

/**
 * A file that the media cannot read has no shares left to keep.
 * @throws OperatingError if the place cannot be reached
 */
function sharesLeftIn(place: SharePlace): Promise<Shares> {
  return readShares(place).catch((error: unknown): Shares => {
    describeDamage(error);
    return new Map();
  });
}

export class ShareKeeper {
  readonly keys = new Map<string, SharedKey>();
  readonly #machine: readonly SharePlace[];
  readonly #writing = new Mutex();
  /**
   * Why the last write to each place failed, by its name. After a failed sync, the page cache may show a share that is
   * not on the disk.
   */
  readonly #failures = new Map<string, OperatingError>();

  constructor(
    private readonly diskSet: DiskSet,
    readonly machine: ShareFile | undefined,
    private readonly log: Log,
  ) {
    this.#machine = machine === undefined ? [] : [{ ...machine, position: MACHINE_POSITION }];
  }

  /**
   * Why a place that is available lacks its share. The machine's directory may be read-only if the members have enough
   * shares.
   */
  get failure(): OperatingError | undefined {
    const members = this.#members();
    const places = distinct(members) >= this.#holdersWanted ? members : this.#writable();
    return places.flatMap(({ name }) => this.#failures.get(name) ?? [])[0];
  }

  /** Whether every member that has not failed can take a share now. */
  get reachesAll(): boolean {
    return this.diskSet.members().every((each) => takesWrites(each) || each.member.state === 'failed');
  }

  /**
   * A code with one data shard keeps its data on a single disk, which must then open the secrets without the machine.
   */
  get isWholeOnEachDisk(): boolean {
    return this.machine?.isTemporary === true && this.diskSet.membership.k === 1;
  }

  /** Returns how many different shares are needed to survive the loss of m disks (I7). */
  get #holdersWanted(): number {
    return this.diskSet.membership.m + 2;
  }

  async load(): Promise<void> {
    const members = this.diskSet.members();
    const places = [
      ...this.#machine,
      ...placesOf(members),
      ...(this.diskSet.membership.k === 1 ? secondPlacesOf(members) : []),
    ];
    const found = await Promise.all(places.map((place) => readShares(place).catch(ignoreAsUnknown)));
    for (const id of new Set(found.flatMap((shares) => [...(shares?.keys() ?? [])]))) {
      const key = await SharedKey.recover(
        id,
        found.flatMap((shares): Buffer[] => [shares?.get(id)].filter((share) => share !== undefined)),
      );
      if (key !== undefined) this.keys.set(id, key);
    }
  }

  /** Writes the shares that are missing. It logs a failure, and does not throw. */
  async spread(where: 'everywhere' | 'machine' = 'everywhere'): Promise<void> {
    await this.#spread(where === 'machine' ? this.#machine : this.#writable());
    if (where === 'machine' || this.machine?.isTemporary !== true || this.isWholeOnEachDisk) return;
    // The pool has outgrown a code with one data shard, so no disk may keep two shares.
    for (const { disk } of this.diskSet.members().filter(takesWrites)) {
      if (disk !== undefined) await this.#writing.enqueue(() => removeShares(disk, 'second')).catch(ignoreUntilRetry);
    }
  }

  /**
   * Writes the shares again, because one that a killed daemon wrote may be only in the page cache.
   * @throws OperatingError unless the keys now survive the loss of m disks, as far as there are places
   */
  async secure(places = this.#writable()): Promise<void> {
    const holders = distinct(await this.#spread(places, true));
    if (holders >= Math.max(2, Math.min(this.#holdersWanted, distinct(places)))) return;
    const [failure] = places.flatMap(({ name }) => this.#failures.get(name) ?? []);
    throw failure ?? new OperatingError('EROFS', 'too few disks are writable to store the key for secrets');
  }

  /**
   * Takes the shares off a member that is about to leave. They never change, so two disks that were thrown away would
   * reveal the key.
   * @throws OperatingError if the other places cannot keep the key
   */
  async release(number: DiskNumber): Promise<void> {
    const disk = this.diskSet.disk(number);
    if (disk === undefined || this.keys.size === 0) return;
    await this.secure(
      this.#writable().filter(({ name }) => name !== disk.directory && name !== secondPlace(disk).name),
    );
    await this.#writing
      .enqueue(() => removeShares(disk))
      .catch((thrown: unknown) =>
        this.log(
          'warn',
          `a share of the key for secrets remains on ${disk.directory}: ${asOperatingError(thrown).message}`,
        ),
      );
  }

  /** Verifies a member's shares on the media. @throws OperatingError if the disk cannot be reached */
  async inspect(disk: Disk): Promise<FileInspection> {
    const [place] = placesOf(this.diskSet.members().filter((each) => each.disk === disk));
    if (place === undefined || this.keys.size === 0) return { damage: undefined, rewrite: () => Promise.resolve() };
    const isIntact = await this.#writing.enqueue(async () => {
      await dropShareCache(disk).catch(ignoreOptionalStep);
      return (await this.#completed(place)) === undefined;
    });
    return {
      damage: isIntact ? undefined : 'its share of the key for secrets is missing or damaged',
      rewrite: () => this.#writing.enqueue(() => this.#update(place)),
    };
  }

  idle(): Promise<void> {
    return this.#writing.idle();
  }

  #members(): SharePlace[] {
    const members = this.diskSet.members().filter((each) => takesWrites(each) && each.member.state !== 'failed');
    return [...placesOf(members), ...(this.isWholeOnEachDisk ? secondPlacesOf(members) : [])];
  }

  #writable(): SharePlace[] {
    return [...this.#machine, ...this.#members()];
  }

  /** Resolves with the places that have all their shares. */
  #spread(places: readonly SharePlace[], always = false): Promise<SharePlace[]> {
    const update = async (place: SharePlace): Promise<SharePlace[]> => {
      try {
        await this.#update(place, always);
        return [place];
      } catch (thrown) {
        const { code, message } = asOperatingError(thrown);
        const error = new OperatingError(
          code,
          `a share of the key for secrets could not be written to ${place.name}: ${message}`,
        );
        if (!this.#failures.has(place.name)) this.log('warn', error.message);
        this.#failures.set(place.name, error);
        return [];
      }
    };
    return this.#writing.enqueue(async () =>
      this.keys.size === 0 ? [] : (await Promise.all(places.map(update))).flat(),
    );
  }

  /** Returns what the place should hold, or undefined if it does. */
  async #completed(place: SharePlace, always = false): Promise<Shares | undefined> {
    const found = await sharesLeftIn(place);
    const own = new Map<string, Buffer>();
    for (const key of this.keys.values()) own.set(key.id, await key.shareAt(place.position));
    if (!always && [...own].every(([id, share]) => found.get(id)?.equals(share) === true)) return undefined;
    // The shares of the known keys come first, because the file has a limit.
    return new Map([...own, ...[...found].filter(([id]) => !own.has(id))]);
  }

  async #update(place: SharePlace, always = false): Promise<void> {
    const shares = await this.#completed(place, always || this.#failures.has(place.name));
    if (shares !== undefined) await writeShares(place, shares);
    this.#failures.delete(place.name);
  }
}
