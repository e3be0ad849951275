/**
 * Restores the keys of a bucket that has been split or moved to another partition since the snapshot. Each key is
 * written to its present owner as a new object, which shares the data of the snapshot.
 */
import { must } from '../../../base/assert.js';
import type { Time } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { inodeStorageClass } from '../../../metadata/index/schema/class-rows.js';
import type { Extent } from '../../../metadata/index/schema/extent-row.js';
import { INODE_IMPLICIT, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { decodeObject, objectKey, parseEtag } from '../../../metadata/index/schema/object-rows.js';
import { hasLock } from '../../namespace/api/locks.js';
import { isDirectory, isRegular } from '../../namespace/api/modes.js';
import { ACL_ENTRY, type Bucket } from '../../namespace/api/object-store.js';
import { overwrites, type Undo } from '../../namespace/api/undo.js';
import { admitsEveryone } from '../../namespace/tree/private-paths.js';
import { summariseObject } from '../../objects/key-lookup.js';
import { pathToObjectKey } from '../../objects/key-places.js';
import { toText } from '../../objects/keys.js';
import { readMetadata } from '../../objects/metadata.js';
import type { PresentFiles } from './present-files.js';
import type { RestorePath, RestoreRun } from './restore-run.js';
import type { StatePaths } from './state-paths.js';

/** What becomes of a key. `undo` is set once its present object is kept. */
interface Decision {
  outcome: 'unchanged' | 'skipped' | 'restored';
  replaces: boolean;
  undo?: Undo | undefined;
}

export class MovedKeys {
  constructor(
    private readonly run: RestoreRun,
    private readonly paths: StatePaths,
    private readonly presentFiles: PresentFiles,
    private readonly bucket: Bucket,
    /** The number of names on the path of the bucket's directory. */
    private readonly depth: number,
  ) {}

  /** @param rows the inodes from the directory of the snapshot's bucket down to the source */
  async restore(rows: readonly InodeRow[], path: RestorePath): Promise<void> {
    const { run, bucket } = this;
    if (run.inPlace && bucket.versioning !== undefined) {
      run.omit(path, 'version', `the bucket "${bucket.name}" has moved, so its deleted older versions are left out`);
    }
    let isPrivate = false;
    for (const row of rows.slice(1)) isPrivate ||= isDirectory(row.mode) && !(await admitsEveryone(run.state, row));
    await this.#below(must(rows.at(-1), 'the bucket has a directory'), path, isPrivate);
  }

  async #below(row: InodeRow, path: RestorePath, isInPrivate: boolean): Promise<void> {
    const { run, bucket, depth } = this;
    const isFolder = isDirectory(row.mode);
    const key = pathToObjectKey({ bucket, names: path.slice(depth) }, isFolder);
    const isPrivate =
      isInPrivate ||
      (path.length > depth && (isFolder ? !(await admitsEveryone(run.state, row)) : (row.mode & 0o004) === 0));
    const isObject = isFolder
      ? row.etag !== '' || (row.size === 0 && (row.flags & INODE_IMPLICIT) === 0)
      : isRegular(row.mode);
    await run.pause();
    if (isObject && key !== undefined) await run.trying(path, () => this.#put(row, path, toText(key), isPrivate));
    else if (!isFolder) run.omit(path, 'path', `it is no object, and the bucket "${bucket.name}" has moved`);
    const children = isFolder ? this.paths.entries(row.ino) : [];
    for await (const { name, ino } of children) {
      const entry = await run.state.inode(ino);
      run.checkLive();
      await this.#below(
        entry ?? refuse('EIO', `an entry of the snapshot points to inode ${ino}, which does not exist`),
        [...path, name],
        isPrivate,
      );
    }
    run.checkLive();
  }

  async #put(row: InodeRow, path: RestorePath, key: string, isPrivate: boolean): Promise<void> {
    const { run, bucket } = this;
    const { state, options, progress } = run;
    const size = isRegular(row.mode) ? row.size : 0;
    const metadata = new Map(await readMetadata(state, row));
    const stored = await state.get(objectKey(row.ino));
    const dropsAcl = options.oldPermissions !== true && metadata.delete(ACL_ENTRY);
    const object = {
      size,
      isPrivate: isPrivate && options.oldPermissions !== true,
      extents: () => this.#extents(row, size),
      storageClass: inodeStorageClass(row),
      options: {
        owner: { uid: row.uid, gid: row.gid },
        etag: summariseObject(key, row).etag,
        metadata,
        encryption: parseEtag(row.etag).encryption,
        checksum: stored && decodeObject(stored).checksum,
      },
    };
    const decision: Decision = { outcome: 'unchanged', replaces: false };
    const admits = (present: Time | undefined): Promise<boolean> => this.#admit(row, key, present, decision);
    await must(options.moved, 'it has found the bucket').put(bucket, key, object, admits);
    if (decision.outcome !== 'restored') {
      progress[decision.outcome]++;
      return;
    }
    if (decision.replaces) this.presentFiles.record(path, decision.undo);
    progress.files++;
    progress.bytes += size;
    if (dropsAcl) run.omit(path, 's3-acl', 'its S3 ACL is left out, because its bucket has moved');
    if (hasLock(row)) run.omit(path, 'lock', 'its lock is left out, because its bucket has moved');
  }

  /** Fills in the decision, and returns true if the key is to be written. */
  async #admit(source: InodeRow, key: string, present: Time | undefined, decision: Decision): Promise<boolean> {
    const { bucket } = this;
    const { moved, overwrite = 'always', dryRun = false } = this.run.options;
    const isLeft = present !== undefined && !overwrites(overwrite, source.mtime, present);
    decision.outcome = isLeft ? 'skipped' : 'restored';
    decision.replaces = present !== undefined;
    if (isLeft || dryRun) return false;
    if (present !== undefined || bucket.versioning === 'suspended') decision.undo = await moved?.keep(bucket, key);
    decision.replaces = decision.undo !== undefined;
    return true;
  }

  async #extents(row: InodeRow, size: number): Promise<Extent[]> {
    const all: Extent[] = [];
    for (let start = 0; start < size;) {
      const { extents, end } = await this.run.state.extents(row, { start, end: size });
      all.push(...extents);
      start = end;
    }
    this.run.checkLive();
    return all;
  }
}
