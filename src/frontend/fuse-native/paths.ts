/**
 * Resolves paths to inodes, because the package passes only paths. libfuse ensures that no component of a path is
 * renamed or removed while an operation uses it. Names are cached by (directory, name), so the cache survives the
 * renaming of a directory. Every operation that changes a name must report that here.
 *
 * If an open file is unlinked or replaced, libfuse renames it to `.fuse_hidden…` and unlinks that name at the last
 * close. We unlink the file at once instead, and resolve the hidden name in memory while the file is open. No listing
 * shows it, and no crash leaves it behind.
 */
import { LRUCache } from 'lru-cache';
import { OperatingError } from '../../base/errors.js';
import type { FileCaller, Ino, Namespace } from '../../engine/namespace/api/namespace.js';
import { checkedUtf8, toStoredName } from './values.js';

/**
 * The most names whose inodes the fuse-native binding caches, at about 150 bytes each. The namespace has its own cache
 * for the rest.
 */
const NATIVE_PATHS_MAX = 16_384;

const ROOT: Ino = 1;
/** Created once, because creating an error is expensive. */
const NO_ENTRY = new OperatingError('ENOENT', 'no such entry');
const HIDDEN = /^\.fuse_hidden[0-9a-f]{16}$/;

/** A name in a folder. */
export interface NameInFolder {
  readonly parent: Ino;
  /** In the namespace's encoding, one character per byte. */
  readonly name: string;
}

function keyOf({ parent, name }: NameInFolder): string {
  return `${parent}/${name}`;
}

export class Paths {
  readonly #namespace: Namespace;
  readonly #caller: FileCaller;
  readonly #known = new LRUCache<string, Ino>({ max: NATIVE_PATHS_MAX });
  /** The hidden names of unlinked files that are still open. */
  readonly #hidden = new Map<string, Ino>();
  /** Counts changes of names. A lookup that overlaps a change is not cached. */
  #changes = 0;

  constructor(namespace: Namespace, caller: FileCaller) {
    this.#namespace = namespace;
    this.#caller = caller;
  }

  /** The inode at this path. @throws OperatingError ENOENT, ENOTDIR, ENAMETOOLONG */
  async ino(path: string): Promise<Ino> {
    let at = ROOT;
    for (const part of path.split('/')) {
      if (part !== '') at = await this.#child({ parent: at, name: toStoredName(part) });
    }
    return at;
  }

  /** The last name of a path, and the folder that it is in. */
  async place(path: string): Promise<NameInFolder> {
    const slash = path.lastIndexOf('/');
    return { parent: await this.ino(path.slice(0, slash)), name: toStoredName(path.slice(slash + 1)) };
  }

  /** Like `place`, for a name that is to be created. @throws OperatingError also EILSEQ */
  async newPlace(path: string): Promise<NameInFolder> {
    return this.place(checkedUtf8(path));
  }

  async #child(place: NameInFolder): Promise<Ino> {
    const key = keyOf(place);
    const known = this.#hidden.get(key) ?? this.#known.get(key);
    if (known !== undefined) return known;
    const changes = this.#changes;
    const found = await this.#namespace.lookup(place.parent, place.name, this.#caller);
    if (found === undefined) throw NO_ENTRY;
    const { ino } = found;
    this.#namespace.forget(ino, 1);
    if (changes === this.#changes) this.#known.set(key, ino);
    return ino;
  }

  /** Records a new name for `ino`, and drops the lookup that the namespace counted for it. */
  made(place: NameInFolder, ino: Ino): void {
    this.#changes++;
    this.#known.set(keyOf(place), ino);
    this.#namespace.forget(ino, 1);
  }

  /** Records that these names were removed or now refer to other inodes. */
  changed(...places: readonly NameInFolder[]): void {
    this.#changes++;
    for (const place of places) this.#known.delete(keyOf(place));
  }

  /** Is a rename to this place libfuse's way to unlink an open file? */
  hides(from: NameInFolder, to: NameInFolder): boolean {
    return from.parent === to.parent && HIDDEN.test(to.name);
  }

  /** Unlinks an open file. The hidden name refers to its inode until `closed` is called. */
  async hide(from: NameInFolder, to: NameInFolder): Promise<void> {
    const ino = await this.#child(from);
    await this.#namespace.unlink(from.parent, from.name, this.#caller);
    this.changed(from);
    this.#hidden.set(keyOf(to), ino);
  }

  /**
   * Call this at a file's last close. libfuse then unlinks the hidden name, and ignores the error that it does not
   * exist.
   */
  closed(ino: Ino): void {
    for (const [key, hidden] of this.#hidden) {
      if (hidden === ino) this.#hidden.delete(key);
    }
  }
}
