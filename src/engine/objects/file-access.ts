/**
 * Decides what the permissions of files allow the requester of an S3 call (I24). The rules are the kernel's, with the
 * file's mode and ACL and those of the directories up to the bucket's. What S3 has stored is exempt for as long as
 * every user may read it, because the policies govern that.
 *
 * An instance serves one call, whose directories it remembers.
 */
import { decodeBytes } from '../../metadata/index/schema/dirent-row.js';
import {
  INODE_HIDDEN,
  INODE_IMPLICIT,
  INODE_ORDINARY_PATH,
  ROOT_INO,
  type InodeRow,
} from '../../metadata/index/schema/inode-row.js';
import { decodeObject, objectKey } from '../../metadata/index/schema/object-rows.js';
import { checksUsers } from '../namespace/api/access-settings.js';
import type { AccountView } from '../namespace/api/accounts.js';
import { ACCESS_ACL, aclPermits, decodePosixAcl, type PosixAcl } from '../namespace/api/acl.js';
import { isDirectory, S_IFDIR, S_IFREG, S_ISVTX } from '../namespace/api/modes.js';
import type { Ino } from '../namespace/api/namespace.js';
import {
  FILE_FORBIDDEN_TEXT,
  ObjectError,
  type Bucket,
  type FileOwner,
  type FileRequester,
} from '../namespace/api/object-store.js';
import { DIRECTORY_DEPTH_MAX } from '../namespace/limits.js';
import type { MetadataStore } from '../namespace/transactions/metadata-store.js';
import type { MetadataTransaction } from '../namespace/transactions/metadata-transaction.js';
import { readStoredXattr } from '../namespace/tree/private-paths.js';
import { UNPRIVILEGED_ID } from './accounts/account-store.js';
import { inodeOfVersion, newestContent, olderVersion } from './history.js';
import { findAtPath, findEscaped, takes, walk, type TreeReader, type Walk } from './key-lookup.js';
import { ESCAPED_KEYS_DIRECTORY, escapedKeyPath, keyToPath } from './keys.js';

const READ = 4;
const WRITE = 2;
const SEARCH = 1;
const NOBODY: FileOwner = { uid: UNPRIVILEGED_ID, gid: UNPRIVILEGED_ID };

/** A transaction, or the committed state. */
export type AccessReader = TreeReader & Pick<MetadataTransaction, 'get' | 'scan'>;

/**
 * What a call does with a version. `list` shows its name, `modify` changes its metadata or its lock, and `remove`
 * deletes or replaces it.
 */
type FileUse = 'list' | 'read' | 'modify' | 'remove';

const neededToPass = (use: FileUse): number => (use === 'list' ? READ | SEARCH : SEARCH);

export function committedRows(metadataStore: MetadataStore): AccessReader {
  const { index } = metadataStore;
  return {
    inode: (ino) => metadataStore.inode(ino),
    dirent: (parent, name) => metadataStore.dirent(parent, name),
    get: (key) => index.get(key),
    scan: (range) => index.scan(range),
  };
}

function forbidden(): ObjectError {
  return new ObjectError('FileForbidden', FILE_FORBIDDEN_TEXT);
}

export class FileAccess {
  /** The verdicts on the directories of one path or of one page of a listing. */
  readonly #directories = new Map<string, boolean>();

  private constructor(
    private readonly rows: AccessReader,
    private readonly bucket: Bucket,
    private readonly user: FileOwner,
    private readonly isPublic: boolean,
  ) {}

  /** Returns undefined without a requester, and for one that acts as root. */
  static of(rows: AccessReader, bucket: Bucket, requester: FileRequester | undefined): FileAccess | undefined {
    if (requester === undefined) return undefined;
    if (requester === 'public') return new FileAccess(rows, bucket, NOBODY, true);
    const user = bucket.files ?? requester;
    return user.uid === 0 ? undefined : new FileAccess(rows, bucket, user, false);
  }

  /**
   * Requires that the requester may use a version, by default the key's latest content. A missing key passes if its
   * directories can be searched.
   * @throws ObjectError FileForbidden
   */
  async check(use: FileUse, key: string, version?: InodeRow): Promise<void> {
    if (!(await this.may(use, key, version))) throw forbidden();
  }

  /** Requires that the requester may give the key a new content. @throws ObjectError FileForbidden */
  async checkPut(key: string): Promise<void> {
    const { rows } = this;
    const { directory } = this.bucket;
    const current = (await findAtPath(rows, directory, key)) ?? (await findEscaped(rows, directory, key));
    await this.check(current === undefined ? 'read' : 'remove', key);
    await this.checkNullVersion(key);
    if (current !== undefined && current.names[0] !== ESCAPED_KEYS_DIRECTORY) return;
    // A key in `.s3-keys` moves to its path once that is free, so both places must admit it.
    const path = await this.#pathOf(key);
    const isAtPath = takes(path, key.endsWith('/') ? S_IFDIR : S_IFREG);
    const paths = isAtPath ? [path] : [path, await walk(rows, directory, escapedKeyPath(key))];
    for (const each of paths) {
      if (!(await this.#mayCreate(each, key))) throw forbidden();
    }
  }

  /** While versioning is suspended, each change of a key destroys its null version. @throws ObjectError */
  async checkNullVersion(key: string): Promise<void> {
    const { rows, bucket } = this;
    if (bucket.versioning !== 'suspended') return;
    const older = await olderVersion(rows, bucket.directory, key, 0);
    if (older !== undefined && older.ino !== 0) await this.check('remove', key, await inodeOfVersion(rows, older));
  }

  /**
   * Refuses a listing that has found nothing because its directory is closed. A client that synchronises would
   * otherwise delete its copies.
   * @throws ObjectError FileForbidden
   */
  async checkEmptyListing(prefix: string): Promise<void> {
    if (!(await this.#mayPassPrefix(prefix, 'list'))) throw forbidden();
    if (prefix !== '' || (await this.#topAllows('list'))) return;
    const top = await this.rows.inode(this.bucket.directory);
    if (top?.size !== 0) throw forbidden();
  }

  mayListDirectory(ino: Ino): Promise<boolean> {
    return this.#mayPass([ino], 'list');
  }

  /** Judges a file of a listing. The caller has judged its directories. */
  mayListFile(row: InodeRow): Promise<boolean> {
    return this.#mayUse('list', row, []);
  }

  /** Judges a key of a listing that is stored in `.s3-keys`. */
  mayListEscaped(key: string): Promise<boolean> {
    return this.#mayPassPrefix(key, 'list');
  }

  /** A key that is no path, such as "a//b", is still behind the directories with which it begins. */
  async #mayPassPrefix(key: string, use: FileUse): Promise<boolean> {
    const { directory } = this.bucket;
    const names = key.split('/').slice(0, -1);
    const end = names.findIndex((name) => keyToPath(directory, name) === undefined);
    const { parents } = await walk(this.rows, directory, [...(end < 0 ? names : names.slice(0, end)), '.']);
    return this.#mayPass(parents, use);
  }

  /** Judges a file by the directories that it is in now, which may be outside the bucket. */
  async mayListMoved(row: InodeRow): Promise<boolean> {
    const directories = await this.#directoriesAbove(row);
    return directories !== undefined && (await this.#mayPass(directories, 'list')) && this.mayListFile(row);
  }

  /** Whoever may not read the latest content of a key may use none of its versions, so a `chmod` closes them all. */
  async may(use: FileUse, key: string, version?: InodeRow): Promise<boolean> {
    const { rows } = this;
    const { directory, versioning } = this.bucket;
    const path = await this.#pathOf(key);
    if (!(await this.#mayPass(path.parents, use))) return false;
    if (path.names[0] === ESCAPED_KEYS_DIRECTORY && !(await this.#mayPassPrefix(key, use))) return false;
    const useOfLatest = version === undefined || use === 'list' ? use : 'read';
    const files = [await findAtPath(rows, directory, key), await findEscaped(rows, directory, key)];
    const found = files.filter((each) => each !== undefined);
    for (const { row, parents } of found) {
      const isWanted = row.ino === version?.ino;
      if (!(await this.#mayPass(parents, use))) return false;
      if (!(await this.#mayUse(isWanted ? use : useOfLatest, row, parents))) return false;
    }
    const deleted = found.length === 0 && versioning ? await newestContent(rows, directory, key) : undefined;
    if (deleted !== undefined && !(await this.#mayUseOlder(useOfLatest, deleted, path))) return false;
    if (version === undefined || found.some(({ row }) => row.ino === version.ino)) return true;
    return this.#mayUseOlder(use, version, path);
  }

  #pathOf(key: string): Promise<Walk> {
    const { directory } = this.bucket;
    return walk(this.rows, directory, keyToPath(directory, key) ?? escapedKeyPath(key));
  }

  async #mayPass(directories: readonly Ino[], use: FileUse): Promise<boolean> {
    for (const ino of directories) {
      if (ino === this.bucket.directory) continue;
      if (!(await this.#directoryAllows(ino, neededToPass(use)))) return false;
      if (await this.#topAllows(use)) continue;
      const row = await this.rows.inode(ino);
      if (row === undefined || !(await this.#passesClosedTop(row))) return false;
    }
    return true;
  }

  /** If the bucket's own directory is closed, users still reach what S3 has stored in it. The public does not. */
  async #passesClosedTop(row: InodeRow): Promise<boolean> {
    return !this.isPublic && this.#isAsStored(row);
  }

  #topAllows(use: FileUse): Promise<boolean> {
    return this.#directoryAllows(this.bucket.directory, neededToPass(use));
  }

  /** The operator has given the bucket's own directory to S3, so a new name there needs no permission to write. */
  async #mayCreate({ names, parents, entry }: Walk, key: string): Promise<boolean> {
    const marksDirectory = key.endsWith('/') && entry?.type === S_IFDIR && parents.length === names.length;
    const changed = marksDirectory ? entry.ino : (parents.at(-1) ?? this.bucket.directory);
    if (!(await this.#mayPass([...parents, changed], 'read'))) return false;
    return changed === this.bucket.directory || this.#directoryAllows(changed, WRITE | SEARCH);
  }

  async #mayUse(use: FileUse, row: InodeRow, parents: readonly Ino[]): Promise<boolean> {
    if (!(await this.#topAllows(use)) && !(await this.#passesClosedTop(row))) return false;
    if (use === 'list' && isDirectory(row.mode)) return this.#allows(row, READ | SEARCH);
    if (use === 'list' || use === 'read') return this.#allows(row, READ);
    if (!(await this.#allows(row, READ | WRITE))) return false;
    if (use === 'modify') return true;
    const above = parents.at(-1) ?? this.bucket.directory;
    if (above === this.bucket.directory && (await this.#isAsStored(row))) return true;
    const parent = await this.rows.inode(above);
    if (parent === undefined || !(await this.#directoryAllows(parent.ino, WRITE | SEARCH))) return false;
    return (parent.mode & S_ISVTX) === 0 || this.#owns(row) || this.#owns(parent);
  }

  /** A version from private directories stays behind them. If they are gone, only its owner gets it. */
  async #mayUseOlder(use: FileUse, row: InodeRow, path: Walk): Promise<boolean> {
    if ((row.flags & (INODE_HIDDEN | INODE_ORDINARY_PATH)) === INODE_HIDDEN) {
      const directories = await this.#directoriesAbove(row);
      const isReachable = directories === undefined ? this.#owns(row) : await this.#mayPass(directories, use);
      if (!isReachable) return false;
    }
    return this.#mayUse(use, row, path.parents);
  }

  /** Returns the directories from a file up to the bucket's or the root, or undefined if one of them is gone. */
  async #directoriesAbove({ parent }: InodeRow): Promise<Ino[] | undefined> {
    const directories: Ino[] = [];
    for (let at = parent; at !== this.bucket.directory && at !== ROOT_INO;) {
      const row = directories.length < DIRECTORY_DEPTH_MAX ? await this.rows.inode(at) : undefined;
      if (row === undefined) return undefined;
      directories.push(at);
      at = row.parent;
    }
    return directories;
  }

  #owns({ uid }: InodeRow): boolean {
    return !this.isPublic && uid === this.user.uid;
  }

  async #directoryAllows(ino: Ino, wanted: number): Promise<boolean> {
    const { bucket } = this;
    // Any other bucket's directory is closed in order to keep local users out.
    const isTopChecked = !bucket.madeDirectory && checksUsers(bucket);
    if (ino === bucket.directory && !isTopChecked) return true;
    const question = `${ino} ${wanted}`;
    let verdict = this.#directories.get(question);
    if (verdict === undefined) {
      const row = await this.rows.inode(ino);
      verdict = row !== undefined && (await this.#allows(row, wanted));
      if (this.#directories.size >= DIRECTORY_DEPTH_MAX) this.#directories.clear();
      this.#directories.set(question, verdict);
    }
    return verdict;
  }

  async #allows(row: InodeRow, wanted: number): Promise<boolean> {
    if (await this.#permits(row, wanted)) return true;
    // The public never reads what other users may not, whoever has stored it.
    if (this.isPublic && !(await this.#permits(row, wanted & ~WRITE))) return false;
    return this.#isAsStored(row);
  }

  /** The public has the permissions of others. In a published directory, it also has no more than "nobody". */
  async #permits(row: InodeRow, wanted: number): Promise<boolean> {
    if (this.isPublic && (row.mode & wanted) !== wanted) return false;
    if (this.isPublic && this.bucket.madeDirectory) return true;
    const acl = await this.#readAcl(row);
    return aclPermits({ mode: row.mode, uid: row.uid, gid: row.gid, acl }, this.user, wanted);
  }

  /**
   * Returns true for a file or a directory that S3 has made, unless somebody has restricted it since. In a directory
   * that was made for the bucket, so counts all that has the usual permissions.
   */
  async #isAsStored(row: InodeRow): Promise<boolean> {
    const isFolder = isDirectory(row.mode);
    const usualMode = isFolder ? 0o755 : 0o644;
    const acl = await this.#readAcl(row);
    const readBits = isFolder ? READ | SEARCH : READ;
    const barsReader = acl?.some(({ permissions }) => (permissions & readBits) !== readBits) === true;
    if ((row.mode & usualMode) !== usualMode || (row.mode & S_ISVTX) !== 0 || barsReader) return false;
    if (this.bucket.madeDirectory) return true;
    return isFolder ? (row.flags & INODE_IMPLICIT) !== 0 : this.#hasOwnEtag(row);
  }

  /** The copy of a file that a mount has written stores an ETag that ends like that of an upload with one part. */
  async #hasOwnEtag({ ino, etag }: InodeRow): Promise<boolean> {
    if (!etag.endsWith('-1')) return etag !== '';
    const value = await this.rows.get(objectKey(ino));
    return value !== undefined && decodeObject(value).upload !== 0;
  }

  async #readAcl(row: InodeRow): Promise<PosixAcl | undefined> {
    const value = await readStoredXattr(this.rows, row, ACCESS_ACL);
    return value && decodePosixAcl(decodeBytes(value, 'xattr'));
  }
}

/** Returns the bucket for the work of its own rules, which may do with its files only what its owner could. */
export function actingAsOwner(accounts: Pick<AccountView, 'user'>, bucket: Bucket): Bucket {
  const { uid, gid } = accounts.user(bucket.owner) ?? NOBODY;
  return checksUsers(bucket) ? { ...bucket, requester: { uid, gid } } : bucket;
}
