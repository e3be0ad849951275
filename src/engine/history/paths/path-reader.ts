/**
 * Lists and reads the live tree or a snapshot by path. It counts no lookups, so the kernel's references are not
 * affected.
 */
import { Buffer } from 'node:buffer';
import type { Clock } from '../../../base/async/clock.js';
import { DecodeError } from '../../../base/data/bytes.js';
import { refuse } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';
import { keyAfter, prefixEnd } from '../../../metadata/index/kv/keys.js';
import { decodeBytes, decodeDirent, type DirentRow } from '../../../metadata/index/schema/dirent-row.js';
import { ROOT_INO, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { hasCustomerKey } from '../../../metadata/index/schema/object-rows.js';
import { direntKey, symlinkKey } from '../../../metadata/index/schema/tables.js';
import { sameTime } from '../../namespace/api/file-times.js';
import { hasLock, inodeLock, explainProtection } from '../../namespace/api/locks.js';
import { isDirectory, isRegular, S_IFDIR, S_IFLNK } from '../../namespace/api/modes.js';
import { CONTROL_NAME, type Ino } from '../../namespace/api/namespace.js';
import { needsCustomerKey, type Metadata } from '../../namespace/api/object-store.js';
import type {
  FileContentReader,
  PoolPath,
  PathEntry,
  PathListing,
  PathListOptions,
} from '../../namespace/api/path-store.js';
import type { Snapshot, SnapshotStore, SnapshotTree } from '../../namespace/api/snapshots.js';
import { summariseObject, type TreeReader } from '../../objects/key-lookup.js';
import { readMetadata } from '../../objects/metadata.js';
import { OpenObject, type OpenObjectOptions } from '../../objects/open-object.js';
import { PRESENT, SavedState } from '../snapshots/saved-state.js';
import { checkLive } from '../snapshots/snapshot-watch.js';
import { nameInKey } from '../snapshots/state-paths.js';
import { checkFileName } from '../../namespace/tree/directories.js';

/** The bytes of a snapshot's file that are read at a time. */
const PIECE_BYTES = 1 * MiB;

export interface PathReaderOptions extends OpenObjectOptions {
  readonly clock: Pick<Clock, 'now' | 'yield'>;
  readonly snapshots: Pick<SnapshotStore, 'tree'>;
}

/**
 * Checks that each name of a path is valid, and that the path does not enter the control directory.
 * @throws OperatingError EINVAL, ENAMETOOLONG
 */
export function checkPath(path: PoolPath): void {
  for (const name of path) checkFileName(name);
  if (path[0] === CONTROL_NAME) refuse('EINVAL', `the name /${CONTROL_NAME} is reserved`);
}

/**
 * Resolves with the inode number and the type of the file at a path.
 * @throws OperatingError ENOENT, ENOTDIR
 */
export async function resolvePoolPath(
  tree: Pick<TreeReader, 'dirent'>,
  path: PoolPath,
  top = ROOT_INO,
): Promise<Pick<DirentRow, 'ino' | 'type'>> {
  let found = { ino: top, type: S_IFDIR };
  for (const name of path) {
    if (found.type !== S_IFDIR) refuse('ENOTDIR', 'a part of the path is not a directory');
    found = (await tree.dirent(found.ino, name)) ?? refuse('ENOENT', 'there is no such file or directory');
  }
  return found;
}

/** A pool that has never had S3 counts no changes of content, so this reader compares the attributes too. */
class OpenFile extends OpenObject implements FileContentReader {
  get size(): number {
    return this.row.size;
  }

  override unchanged(now: InodeRow | undefined): InodeRow {
    const { generation, size, mtime } = this.row;
    return super.unchanged(
      now?.generation === generation && now.size === size && sameTime(now.mtime, mtime) ? now : undefined,
    );
  }
}

async function* piecesOf(
  tree: SnapshotTree,
  ino: Ino,
  start: number,
  end: number,
): AsyncGenerator<Uint8Array, void, undefined> {
  for (let at = start; at < end; at += PIECE_BYTES) {
    const fetched = await tree.read(ino, at, Math.min(PIECE_BYTES, end - at));
    try {
      yield* fetched.pieces;
    } finally {
      fetched.release();
    }
  }
}

export class PathReader {
  readonly #state: SavedState;

  /** @param top the directory at which paths begin */
  constructor(
    private readonly options: PathReaderOptions,
    private readonly snapshot: Snapshot | undefined,
    private readonly top: Ino = ROOT_INO,
  ) {
    this.#state = new SavedState(options.metadataStore.index, snapshot ?? PRESENT, options.clock);
  }

  /** Returns what was read, provided that the snapshot still exists afterwards. */
  #checked<T>(result: T): T {
    if (this.snapshot !== undefined) checkLive(this.options.metadataStore, this.snapshot);
    return result;
  }

  async list(path: PoolPath, { prefix, after, limit }: PathListOptions): Promise<PathListing> {
    const { ino, type } = await resolvePoolPath(this.#state, path, this.top);
    if (type !== S_IFDIR) refuse('ENOTDIR', 'the path is not a directory');
    const first = direntKey(ino, prefix);
    const start = after < prefix ? first : keyAfter(direntKey(ino, after));
    const end = prefixEnd(first);
    const rows = Buffer.compare(start, end) < 0 ? await this.#state.scan({ start, end, limit: limit + 1 }) : [];
    const entries: PathEntry[] = [];
    let name = '';
    for (const { key, value } of rows.slice(0, limit)) {
      ({ name } = nameInKey(key));
      const entry =
        ino === ROOT_INO && name === CONTROL_NAME ? undefined : await this.#entry(name, decodeDirent(value));
      if (entry !== undefined) entries.push(entry);
    }
    return this.#checked({ ino, entries, next: rows.length > limit ? name : undefined });
  }

  /**
   * Returns undefined if the inode was removed since the scan. A damaged row must not hide the rest of its directory.
   */
  async #entry(name: string, { ino, type }: DirentRow): Promise<PathEntry | undefined> {
    try {
      const row = await this.#state.inode(ino);
      if (row === undefined) return undefined;
      const link = type === S_IFLNK ? await this.#state.get(symlinkKey(ino)) : undefined;
      const details = {
        size: type === S_IFDIR ? row.size : summariseObject('', row).size,
        mode: row.mode,
        modified: row.mtime,
        protection: hasLock(row)
          ? explainProtection(row, this.options.metadataStore.clockWatch.trustedMs, false)
          : undefined,
        hasCustomerKey: hasCustomerKey(row),
        target: link && Buffer.from(decodeBytes(link, 'symlink')).toString('latin1'),
      };
      return { name, ino, type, details };
    } catch (error) {
      if (error instanceof DecodeError) return { name, ino, type, details: undefined };
      throw error;
    }
  }

  async #row(path: PoolPath): Promise<InodeRow> {
    const row = await this.#state.inode((await resolvePoolPath(this.#state, path, this.top)).ino);
    return this.#checked(row) ?? refuse('ENOENT', 'there is no such file or directory');
  }

  async #readable(path: PoolPath): Promise<InodeRow> {
    const row = await this.#row(path);
    if (isDirectory(row.mode)) refuse('EISDIR', 'the path is a directory');
    if (!isRegular(row.mode)) refuse('EINVAL', 'the path is a symbolic link or a special file, which has no content');
    if (hasCustomerKey(row)) throw needsCustomerKey();
    return row;
  }

  async open(path: PoolPath): Promise<FileContentReader> {
    const { options, snapshot } = this;
    if (snapshot === undefined) {
      return options.metadataStore.exclusively(async () => {
        const row = await this.#readable(path);
        return new OpenFile(options, row, {
          ...summariseObject('', row),
          metadata: new Map(),
          checksum: undefined,
          upload: 0,
          lock: inodeLock(row),
        });
      });
    }
    const { ino, size } = await this.#readable(path);
    return {
      size,
      read: (start, end) => piecesOf(options.snapshots.tree(snapshot), ino, start, end),
      close: () => Promise.resolve(),
    };
  }

  async metadata(path: PoolPath): Promise<Metadata> {
    return this.#checked(await readMetadata(this.#state, await this.#row(path)));
  }
}
