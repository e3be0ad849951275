/**
 * The directory into which a backup is extracted. The files are written to a private directory in it, so no other user
 * can read or redirect them meanwhile, and get their names at the end. No entry of the target is entered or replaced.
 *
 *   .ostraka-extract/files   the tree
 *   .ostraka-extract/links   a name for each file with several links, by its id, and what a copy of it needs
 *   .ostraka-extract/made    exists if an extraction has made the target
 *   .ostraka-extract/ready   the totals, once the tree is complete
 */
import { closeSync, constants, fstatSync } from 'node:fs';
import { type FileHandle, mkdir, open, readFile, realpath, stat, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import * as v from 'valibot';
import { text } from '../../../../base/data/schemas.js';
import { asOperatingError, refuse } from '../../../../base/errors.js';
import { ignoreCodes, ignoreOptionalStep } from '../../../../base/expected-errors.js';
import { nativeIo } from '../../../../base/native/native-io.js';
import { isDirectory, S_IFDIR } from '../../../../engine/namespace/api/modes.js';
import { AttributeWriter, type Described, OTHERS_BITS, removeAcls, formatExtractedPath } from './attributes.js';
import {
  createFile,
  describeStatus,
  entryExists,
  hasErrno,
  makeDirectoryEntry,
  readDirectoryNames,
  openDirectory,
  descriptorPath,
  PRIVATE_MODE,
  removeTree,
  succeeded,
} from './entries.js';
import { type ExtractionTally, type Totals, totalsSchema } from './tally.js';

/** The name of the private directory into which the files are written first. */
export const STAGING = '.ostraka-extract';
/** The reason that is reported for an entry whose name exists in the target already. */
export const TAKEN = 'the directory already has this name, and nothing is replaced';
const OWNER_WRITE = 0o200;

const readySchema = v.pipe(text, v.parseJson(), v.object({ identity: text, totals: totalsSchema }));

/** The owners of the original directories that kept some users out. An unknown one is NaN. */
interface PrivateOwners {
  readonly top: number | undefined;
  readonly above: readonly number[];
}

export class ExtractionTarget {
  /** The descriptors of the two directories, after `prepare`. */
  files = -1;
  links = -1;
  #staging = -1;
  #isGuarded = false;
  #keepsPermissions = true;

  private constructor(
    private readonly path: string,
    private readonly handle: FileHandle,
    private isMade: boolean,
    private readonly tally: ExtractionTally,
  ) {}

  /** The parent must exist, because a missing one is often a disk that is not mounted. */
  static async open(path: string, tally: ExtractionTally): Promise<ExtractionTarget> {
    let target: ExtractionTarget | undefined;
    try {
      const isMade = await mkdir(path, PRIVATE_MODE).then(() => true, ignoreCodes('EEXIST'));
      const handle = await open(path, constants.O_DIRECTORY | (isMade === true ? constants.O_NOFOLLOW : 0));
      target = new ExtractionTarget(path, handle, isMade === true, tally);
      await target.#claim();
      return target;
    } catch (thrown) {
      await target?.close();
      const { code, errno, message, hint } = asOperatingError(thrown);
      const cause = hint === undefined ? describeStatus(-errno) : message;
      return refuse(
        code,
        `nothing can be extracted into ${path}: ${cause}`,
        hint ?? 'Name a directory that you may write, or a new one in such a directory.',
      );
    }
  }

  async #claim(): Promise<void> {
    const { fd } = this.handle;
    const io = nativeIo();
    const locked = io.lockDescriptor(fd);
    if (hasErrno(locked, 'EAGAIN')) refuse('EBUSY', 'another extraction is writing there', 'Wait until it has ended.');
    const made = io.makeEntry(fd, STAGING, S_IFDIR, 0, '');
    if (!hasErrno(made, 'EEXIST')) succeeded(made);
    this.#staging = io.openEntry(fd, STAGING, constants.O_DIRECTORY);
    const isOwn = this.#staging >= 0 && (await this.#ownsStaging());
    if (!isOwn) {
      refuse('EEXIST', `its entry ${STAGING} is no directory of yours`, 'Remove it, or choose another directory.');
    }

    removeAcls(this.#staging);
    io.setEntryMode(this.#staging, '', PRIVATE_MODE);
    this.#keepsPermissions = (fstatSync(this.#staging).mode & OTHERS_BITS) === 0;
    if (!this.#keepsPermissions) {
      this.tally.note('This file system keeps no permissions, so its mount decides who can read the files.');
    }
    if (this.isMade) closeSync(createFile(this.#staging, 'made'));
    this.isMade = entryExists(this.#staging, 'made');
  }

  /** FAT and NFS may show another owner for all that this user makes. */
  async #ownsStaging(): Promise<boolean> {
    const { uid } = fstatSync(this.#staging);
    if (uid === process.geteuid?.()) return true;
    const name = `probe-${process.pid}`;
    const probe = createFile(this.#staging, name);
    const own = fstatSync(probe).uid;
    closeSync(probe);
    await removeTree(this.#staging, name);
    return uid === own;
  }

  /** Returns the totals if the same extraction was interrupted after its last file. Other leftovers are removed. */
  async prepare(identity: string): Promise<Totals | undefined> {
    const record = await readFile(`${descriptorPath(this.#staging)}/ready`, 'utf8').catch(ignoreOptionalStep);
    const ready = v.safeParse(readySchema, record);
    const totals = ready.success && ready.output.identity === identity ? ready.output.totals : undefined;
    if (totals === undefined) await this.#clear();
    this.files = this.#subdirectory('files');
    this.links = this.#subdirectory('links');
    return totals;
  }

  #subdirectory(name: string): number {
    if (!entryExists(this.#staging, name)) makeDirectoryEntry(this.#staging, name);
    return openDirectory(this.#staging, name);
  }

  /** The record must not outlast any of its files. */
  async #clear(): Promise<void> {
    for (const name of ['ready', 'files', 'links']) await removeTree(this.#staging, name);
  }

  has(name: string): boolean {
    return entryExists(this.handle.fd, name);
  }

  /**
   * Keeps out the users whom the directories above the originals kept out (I17).
   * @throws OperatingError ENOTEMPTY if that would also hide other files
   */
  async guard({ top, above }: PrivateOwners): Promise<void> {
    // A directory that was made here gets the permissions of the top.
    this.#isGuarded = above.length > 0 || (top !== undefined && !this.isMade);
    if (!this.#isGuarded) return;
    if (!this.isMade) {
      const { uid, mode } = await this.handle.stat();
      const isOwn = uid === fstatSync(this.#staging).uid;
      const isPrivate = await this.#isPrivate(top === undefined ? above : [top, ...above]);
      if (isPrivate) return;
      const mayClose = isOwn && (await this.#isEmpty());
      if (!mayClose) {
        await this.#removeStaging();
        refuse(
          'ENOTEMPTY',
          `the files were in a private directory, and another user can enter ${this.path}`,
          'Extract into a new directory, and move the files from there.',
        );
      }
      if (this.#keepsPermissions) await this.handle.chmod(mode & ~OTHERS_BITS);
    }
    if (!this.#keepsPermissions) return;
    this.tally.note(`Only you can enter ${this.path}, because others may have had no access to the originals.`);
  }

  /** Whether the target or a directory above it admits only this user, or the one owner of the private originals. */
  async #isPrivate(owners: readonly number[]): Promise<boolean> {
    const own = fstatSync(this.#staging).uid;
    for (let path = await realpath(descriptorPath(this.handle.fd)); path !== '/'; path = dirname(path)) {
      const { uid, mode } = await stat(path);
      const hadAccess = uid === own || owners.every((owner) => owner === uid);
      if (hadAccess && (mode & OTHERS_BITS) === 0) return true;
    }
    return false;
  }

  async #isEmpty(): Promise<boolean> {
    for await (const name of readDirectoryNames(this.handle.fd)) {
      if (name !== STAGING) return false;
    }
    return true;
  }

  /** A FUSE file system gets only the second call. */
  async sync(): Promise<void> {
    const status = nativeIo().syncFileSystem(this.handle.fd);
    if (status < 0) refuse('EIO', `the disk of ${this.path} has not stored the files: ${describeStatus(status)}`);
    await this.handle.sync().catch(ignoreCodes('EINVAL'));
  }

  /** Follows `sync`. The files are worth having also if the disk has no room for this record. */
  async markReady(identity: string): Promise<void> {
    const record = JSON.stringify({ identity, totals: this.tally.totals });
    await writeFile(`${descriptorPath(this.#staging)}/ready`, record, { flag: 'wx' }).catch(ignoreOptionalStep);
  }

  async publish(top: Described): Promise<void> {
    await removeTree(this.#staging, 'links');
    for await (const name of readDirectoryNames(this.files)) {
      const status = this.#move(name);
      if (status === 0) continue;
      this.tally.problem(
        formatExtractedPath({ path: `/${name}` }),
        hasErrno(status, 'EEXIST') ? TAKEN : describeStatus(status),
      );
    }
    await this.#removeStaging();
    if (!this.isMade || this.#isGuarded) return;
    const { fd } = this.handle;
    removeAcls(fd);
    new AttributeWriter(this.tally).apply({ fd, name: '' }, top);
  }

  #move(name: string): number {
    const io = nativeIo();
    const move = (): number => io.moveEntry(this.files, name, this.handle.fd, name);
    const status = move();
    if (!hasErrno(status, 'EACCES')) return status;
    const mode = succeeded(io.entryMode(this.files, name));
    if (!isDirectory(mode) || (mode & OWNER_WRITE) !== 0) return status;

    // Moving a directory changes its entry "..", so its owner must be able to write it.
    io.setEntryMode(this.files, name, mode | PRIVATE_MODE);
    const own = openDirectory(this.files, name);
    const moved = move();
    const restored = io.setEntryMode(own, '', mode);
    closeSync(own);
    return moved < 0 ? moved : restored;
  }

  async #removeStaging(): Promise<void> {
    await this.#clear();
    await removeTree(this.#staging, 'made');
    const status = nativeIo().removeEntry(this.handle.fd, STAGING, true);
    if (status < 0) this.tally.note(`${this.path}/${STAGING} could not be removed: ${describeStatus(status)}.`);
  }

  async close(): Promise<void> {
    for (const fd of [this.files, this.links, this.#staging]) {
      if (fd >= 0) closeSync(fd);
    }
    await this.handle.close();
  }
}
