/**
 * Lists the files below a directory as objects. The sorted names of directories are cached, so neither a further page
 * nor the prefix of one pack reads a large directory again. The listing of a whole directory empties the cache, and so
 * does a name that has vanished. A reader learns of another writer's packs by listing the log, and therefore finds
 * them.
 */
import type { Clock } from '../../../base/async/clock.js';
import { countBelow } from '../../../base/data/sorted.js';
import { asOperatingError, isErrno, refuse } from '../../../base/errors.js';
import { type HeldDirectory, isMediumError } from '../device/held-directory.js';
import type { ListedObject, ListedPage, StoreListOptions } from './object-client.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

const PAGE_OBJECTS = 1000;
/** The cache is emptied when it has this many names, which take about 100 MiB. */
const CACHED_NAMES_MAX = 2_000_000;
/** How many names are sorted or grouped before the event loop runs again. */
const STEP_NAMES = 10_000;
/** The files whose sizes are asked for at once. */
const BATCH_NAMES = 32;

/** What file systems, desktops and file servers leave on a disk, and our own temporary files. */
const NO_OBJECT =
  /^(\..*|lost\+found|System Volume Information|\$RECYCLE\.BIN|RECYCLER|FOUND\.\d+|LOST\.DIR|Thumbs\.db|desktop\.ini|@eaDir|[#@]recycle|#snapshot)$/is;

/** Splits a key after its last slash. */
function split(key: string): [folder: string, name: string] {
  const at = key.lastIndexOf('/') + 1;
  return [key.slice(0, at), key.slice(at)];
}

/**
 * Appends the names of objects in order. A long list is divided by the character at `depth`, so that the event loop can
 * run.
 */
async function sortInto(sorted: string[], names: readonly string[], clock: Clock, depth = 0): Promise<void> {
  if (names.length <= STEP_NAMES) {
    sorted.push(...names.filter((name) => !NO_OBJECT.test(name)).sort());
    return;
  }
  const groups = new Map<string, string[]>();
  for (const [index, name] of names.entries()) {
    const character = name.charAt(depth);
    const group = groups.get(character);
    if (group === undefined) groups.set(character, [name]);
    else group.push(name);
    if (index % STEP_NAMES === 0) await clock.yield();
  }
  for (const character of [...groups.keys()].sort()) {
    await sortInto(sorted, groups.get(character) ?? [], clock, depth + 1);
    await clock.yield();
  }
}

export class DirectoryListing {
  /** By the directory's path with its final slash. */
  readonly #cache = new Map<string, Promise<string[]>>();
  #cachedNames = 0;
  #vanished = 0;

  constructor(
    private readonly held: Pick<HeldDirectory, 'names' | 'stat' | 'checkReadable'>,
    private readonly clock: Clock,
  ) {}

  /** Records that this client has created or deleted a file or a directory. */
  async note(key: string, exists: boolean): Promise<void> {
    const [folder, name] = split(key);
    const names = (await this.#cache.get(folder)?.catch(ignoreAsUnknown)) ?? [];
    const at = countBelow(names, name);
    names.splice(at, Number(names[at] === name), ...(exists ? [name] : []));
  }

  async page(options: StoreListOptions): Promise<ListedPage> {
    const [folder, start] = split(options.prefix);
    const isFresh = options.token === undefined && (start === '' || folder === '');
    if (isFresh) this.#forget();
    const vanished = this.#vanished;
    let page = await this.#page(options);
    if (this.#vanished > vanished) {
      this.#forget();
      page = await this.#page(options);
    }
    // Some file systems skip the blocks of a directory that they cannot read.
    if (isFresh || start === '' || page.objects.length === 0) await this.held.checkReadable();
    return page;
  }

  #forget(): void {
    this.#cache.clear();
    this.#cachedNames = 0;
  }

  async #page({
    prefix,
    delimited = false,
    after = '',
    token = after,
    limit = PAGE_OBJECTS,
  }: StoreListOptions): Promise<ListedPage> {
    const objects: ListedObject[] = [];
    const prefixes: string[] = [];
    for await (const found of this.#walk(...split(prefix), token, delimited)) {
      if (found.key.endsWith('/')) prefixes.push(found.key);
      else objects.push(found);
      if (objects.length + prefixes.length >= limit) return { objects, prefixes, next: found.key };
    }
    return { objects, prefixes, next: undefined };
  }

  async *#walk(
    folder: string,
    start: string,
    after: string,
    delimited: boolean,
  ): AsyncGenerator<ListedObject, void, undefined> {
    if (after > folder && !after.startsWith(folder)) return;
    const names = await this.#names(folder);
    const [last = ''] = after.startsWith(folder) ? after.slice(folder.length).split('/') : [];
    for (let from = last > start ? last : start; ;) {
      const at = countBelow(names, from);
      const batch = names.slice(at, at + BATCH_NAMES).filter((name) => name.startsWith(start));
      if (batch.length === 0) return;
      for (const [name, found] of await Promise.all(
        batch.map(async (each) => [each, await this.#stat(folder + each)] as const),
      )) {
        const key = folder + name;
        if (found === 'directory' && !delimited) {
          yield* this.#walk(`${key}/`, '', name === last ? after : '', false);
        } else if (name !== last && found !== 'vanished') {
          yield found === 'directory' ? { key: `${key}/`, bytes: 0 } : { key, ...found };
        }
        from = `${name}\0`;
      }
    }
  }

  /** A file that cannot be opened, or is no regular file, is listed as empty, so that it costs only itself. */
  async #stat(key: string): Promise<Omit<ListedObject, 'key'> | 'directory' | 'vanished'> {
    try {
      return await this.held.stat(key);
    } catch (thrown) {
      const { code } = asOperatingError(thrown);
      if (code === 'EISDIR') return 'directory';
      if (code === 'ELOOP' || code === 'EINVAL') return { bytes: 0 };
      if (code !== 'ENOENT' && !isMediumError(thrown)) throw thrown;
      await this.held.checkReadable();
      if (code !== 'ENOENT') return { bytes: 0 };
      this.#vanished++;
      return 'vanished';
    }
  }

  #names(folder: string): Promise<string[]> {
    if (!this.#cache.has(folder) && this.#cachedNames >= CACHED_NAMES_MAX) this.#forget();
    const names = this.#cache.getOrInsertComputed(folder, () => this.#read(folder));
    return names;
  }

  async #read(folder: string): Promise<string[]> {
    const sorted: string[] = [];
    try {
      await sortInto(sorted, await this.held.names(folder.slice(0, -1)), this.clock);
    } catch (thrown) {
      this.#cache.delete(folder);
      await this.held.checkReadable();
      // The packs of one run then count as missing. An empty list of all packs or records would be too large a claim.
      const isLocal = folder.split('/').length > 2 && (isMediumError(thrown) || isErrno(thrown, 'ENOTDIR'));
      if (!isLocal && isMediumError(thrown)) {
        refuse(
          'EIO',
          `the backup's directory "${folder}" cannot be read`,
          'Copy the disk with ddrescue, and run fsck on the copy.',
        );
      }
      if (!isLocal && !isErrno(thrown, 'ENOENT')) throw thrown;
    }
    this.#cachedNames += 1 + sorted.length;
    return sorted;
  }
}
