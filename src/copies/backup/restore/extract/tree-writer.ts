/**
 * Writes the changes of a whole tree as files. An entry that fails costs only itself (I16). Only large writes go to
 * a thread, because a thread would cost more than any call of a small file does.
 *
 * Where the file system lacks something, the content still arrives: a name that it refuses gets a substitute, a hard
 * link becomes a copy, and a symbolic link becomes a file that holds its target.
 */
import { Buffer } from 'node:buffer';
import { closeSync, ftruncateSync } from 'node:fs';
import { asOperatingError, refuse } from '../../../../base/errors.js';
import { KiB } from '../../../../base/limits.js';
import { nativeIo } from '../../../../base/native/native-io.js';
import { plural } from '../../../../base/plural.js';
import { nameFromStored } from '../../../../base/printable.js';
import { isDirectory, isRegular, S_IFDIR } from '../../../../engine/namespace/api/modes.js';
import type {
  Change,
  ContentChange,
  NamePlace,
  NodeAttributes,
  NodeId,
} from '../../../../engine/namespace/api/tree-changes.js';
import { hasCustomerKey } from '../../../../metadata/index/schema/object-rows.js';
import { isValidName } from '../browse/listing.js';
import { OpenDirectories, outOfOrder } from '../browse/open-directories.js';
import { AttributeWriter, type Described, formatExtractedPath } from './attributes.js';
import {
  type DescriptorEntry,
  lacksRoom,
  openDirectory,
  succeeded,
  writeToDescriptor,
  writeAllOnThread,
} from './entries.js';
import { createAnyFile, type CreatedFile, type FileAttributes, SYMLINK_TEXT_MODE } from './file-creation.js';
import { type LinkedFile, LinkedFiles } from './linked-files.js';
import type { CreatedEntry, Names } from './names.js';
import type { ExtractionTally } from './tally.js';
import { TAKEN, type ExtractionTarget } from './target.js';
import { BackgroundSync } from './write-back.js';

const DAMAGED_SUFFIX = '.ostraka-damaged';
/** A write of this size takes longer than handing it to a thread, and the reads ahead go on meanwhile. */
const THREAD_BYTES_MIN = 256 * KiB;

type NodeChange = Extract<Change, { kind: 'node' }>;

interface Directory extends Described {
  /** The top has none, and neither has a directory that is left out. */
  entry?: DescriptorEntry | undefined;
  fd?: number | undefined;
  /** The path with the names that the file system has. The top has none. */
  storedPath?: string;
}

/** Where an entry belongs. */
interface Location {
  readonly path: string;
  /** There is none if the name cannot be used. */
  readonly wanted: DescriptorEntry | undefined;
  /** The `storedPath` of its directory. */
  readonly storedParent: string;
}

interface File extends Described {
  readonly attributes: FileAttributes;
  readonly location: Location;
  readonly created: CreatedFile;
  /** The file's id, if further names may follow. */
  readonly linkedId: NodeId | undefined;
  writtenEnd: number;
  lostBytes: number;
}

function newFile(location: Location, created: CreatedFile, attributes: FileAttributes, linkedId?: NodeId): File {
  return { path: location.path, attributes, location, created, linkedId, writtenEnd: 0, lostBytes: 0 };
}

const storedPathOf = ({ storedParent }: Location, { entry }: CreatedEntry): string => `${storedParent}/${entry.name}`;

/**
 * Returns a copy of the attributes that are set once an entry is complete. The other attributes are views that would
 * keep a whole batch in memory.
 */
export function keptAttributes({ mode, uid, gid, size, atime, mtime }: NodeAttributes): Described['attributes'] {
  return { mode, uid, gid, size, atime, mtime };
}

export class TreeWriter {
  readonly #io = nativeIo();
  readonly #directories: OpenDirectories<Directory>;
  readonly #attributes: AttributeWriter;
  readonly #linked: LinkedFiles;
  readonly #writeBack = new BackgroundSync();
  #hasTop = false;
  #file: File | undefined;
  /** The most recent entry, which gets the extended attributes that follow. */
  #last: Described | undefined;

  /** @param top the caller has read its attributes, and applies them */
  constructor(
    private readonly target: ExtractionTarget,
    private readonly names: Names,
    private readonly top: Directory,
    private readonly tally: ExtractionTally,
    private readonly signal: AbortSignal,
    revisits: (id: NodeId) => boolean,
  ) {
    this.#linked = new LinkedFiles(target);
    this.#attributes = new AttributeWriter(tally);
    this.#directories = new OpenDirectories(revisits, (directory) => this.#endDirectory(directory));
  }

  /** @throws OperatingError EPROTO */
  async add(change: Change): Promise<void> {
    if ('offset' in change) return this.#content(change);
    if (change.kind === 'xattr') return addXattr(this.#last, change);
    this.#endFile();
    this.#last = undefined;
    if ('place' in change && change.place.kind === 'version') {
      this.tally.note('Older versions of objects are left out. "ostraka backup restore --exact" brings them back.');
    }
    if (change.kind === 'node') {
      this.#node(change);
    } else if (change.kind === 'link') {
      if (change.place.kind === 'name') await this.#link(change.id, change.place);
    } else if (change.kind === 'update') {
      this.#last = this.#directories.get(change.id);
      this.#last.attributes = keptAttributes(change.attributes);
    } else if (change.kind === 'locate' || change.kind === 'unlink') {
      outOfOrder();
    }
  }

  async finish(): Promise<void> {
    this.#endFile();
    this.#directories.end();
    this.#linked.close();
    await this.#writeBack.finish();
  }

  /** Removes the file that is only partly written. */
  async close(): Promise<void> {
    await this.#writeBack.settle();
    this.#dropFile();
    this.#linked.close();
    for (const { fd } of this.#directories.values) {
      if (fd !== undefined) closeSync(fd);
    }
  }

  /** Returns undefined, and names the path, if the step fails. */
  #attempt<T>(path: string, step: () => T): T | undefined {
    try {
      return step();
    } catch (thrown) {
      this.#fail(path, thrown);
      return undefined;
    }
  }

  #fail(path: string, thrown: unknown): void {
    const error = asOperatingError(thrown);
    // No later extraction could complete a tree that has got its name.
    if (lacksRoom(error)) {
      refuse(
        error.code,
        `there is no room for ${formatExtractedPath({ path })}`,
        'Make room, or choose less with --path.',
      );
    }
    this.tally.problem(formatExtractedPath({ path }), error.message);
  }

  #reportRenaming(location: Location, created: CreatedEntry): void {
    const { reason } = created;
    if (reason === undefined) return;
    const to = formatExtractedPath({ path: storedPathOf(location, created) });
    this.tally.renaming({ path: formatExtractedPath(location), to, reason });
  }

  #descriptorOf(directory: Directory): number | undefined {
    if (directory === this.top) return this.target.files;
    const { entry, path } = directory;
    if (entry === undefined) return undefined;
    directory.fd ??= this.#attempt(path, () => openDirectory(entry.fd, entry.name));
    return directory.fd;
  }

  /** A directory that is left out stands for all that lies in it. */
  #locate({ parent, name }: NamePlace): Location {
    const directory = this.#directories.enter(parent);
    const path = `${directory.path}/${name}`;
    const storedParent = directory.storedPath ?? '';
    const fd = this.#descriptorOf(directory);
    if (fd === undefined) return { path, wanted: undefined, storedParent };
    const wanted = this.#attempt(path, () => {
      if (!isValidName(name)) refuse('EINVAL', 'no file can have this name');
      if (directory === this.top && this.target.has(name)) refuse('EEXIST', TAKEN);
      return { fd, name };
    });
    return { path, wanted, storedParent };
  }

  #node(node: NodeChange): void {
    const { id, place, attributes } = node;
    if (place.kind === 'top') {
      if (this.#hasTop) outOfOrder();
      this.#hasTop = true;
      return this.#directories.add(id, this.top);
    }
    if (isDirectory(attributes.mode)) return this.#beginDirectory(node, place.kind === 'name' ? place : outOfOrder());

    const location =
      place.kind === 'name' ? this.#locate(place) : { path: `/${place.key}`, wanted: undefined, storedParent: '' };
    if (location.wanted !== undefined) this.#file = this.#beginFile(node, location);
    // A file without a usable name is still written for its further links.
    if (node.hasLinks) this.#file ??= this.#beginFile(node, { ...location, wanted: undefined });
    this.#last = this.#file;
  }

  #beginDirectory({ id, attributes }: NodeChange, place: NamePlace): void {
    const location = this.#locate(place);
    const { path, wanted } = location;
    const directory: Directory = { path, attributes: keptAttributes(attributes) };
    this.#directories.add(id, directory);
    this.#last = directory;
    if (wanted === undefined) return;
    this.#attempt(path, () => {
      const created = this.names.create(wanted, ({ fd, name }) => this.#io.makeEntry(fd, name, S_IFDIR, 0, ''));
      directory.entry = created.entry;
      directory.storedPath = storedPathOf(location, created);
      this.#reportRenaming(location, created);
    });
  }

  /**
   * Applies a directory's attributes once its entries are written. Its mode may forbid new entries, which would also
   * change its times and inherit its ACL.
   */
  #endDirectory(directory: Directory): void {
    const fd = directory === this.top ? undefined : this.#descriptorOf(directory);
    if (fd === undefined) return;
    this.#attributes.apply({ fd, name: '' }, directory);
    closeSync(fd);
    this.tally.directories++;
  }

  #beginFile({ id, attributes, hasLinks }: NodeChange, location: Location): File | undefined {
    return this.#attempt(location.path, () => {
      if (hasCustomerKey(attributes)) refuse('ENOKEY', 'it is encrypted with a key that only its S3 client has');
      const wanted = location.wanted ?? this.#linked.entryOf(id);
      const created = createAnyFile(this.names, wanted, attributes);
      return newFile(location, created, attributes, hasLinks ? id : undefined);
    });
  }

  async #content(change: ContentChange): Promise<void> {
    const file = this.#file;
    if (file === undefined) return;
    const { offset, bytes } = change;
    if (!isRegular(file.attributes.mode)) outOfOrder();
    if (offset < file.writtenEnd || offset + bytes > file.attributes.size) outOfOrder();
    if (change.kind === 'lost') {
      file.lostBytes += bytes;
      return;
    }
    const data = change.kind === 'data' ? change.data : outOfOrder();
    try {
      await this.#write(file, data.subarray(0, bytes), offset);
    } catch (thrown) {
      this.#fail(file.path, thrown);
      this.#dropFile();
    }
  }

  async #write(file: File, data: Buffer, offset: number): Promise<void> {
    const fd = file.created.fd ?? outOfOrder();
    if (data.length < THREAD_BYTES_MIN) writeToDescriptor(fd, data, offset);
    else await writeAllOnThread(fd, data, offset);
    file.writtenEnd = offset + data.length;
    this.#writeBack.wrote(file.created.entry, data.length);
  }

  #dropFile(): void {
    const file = this.#file;
    if (file === undefined) return;
    this.#file = undefined;
    const { fd, entry } = file.created;
    if (fd !== undefined) this.#attempt(file.path, () => closeSync(fd));
    this.#remove(entry);
  }

  /** A file that lacks data must not stay under its name, so a failure ends the extraction. */
  #remove({ fd, name }: DescriptorEntry): void {
    succeeded(this.#io.removeEntry(fd, name, false));
  }

  #endFile(): void {
    const file = this.#file;
    if (file === undefined) return;
    this.#file = undefined;
    const { path, attributes, location, created, linkedId } = file;
    const isWritten = this.#attempt(path, () => this.#complete(file));
    if (isWritten === undefined) return this.#remove(created.entry);
    if (file.lostBytes > 0) return this.#setAside(file);
    if (linkedId !== undefined) this.#attempt(path, () => this.#keepForLinks(linkedId, file));
    if (location.wanted === undefined) return;
    this.#reportRenaming(location, created);
    this.tally.files++;
    if (isRegular(attributes.mode)) this.tally.bytes += attributes.size;
  }

  #complete(file: File): true {
    const { attributes, created } = file;
    const { fd, entry, isSymlinkText = false } = created;
    try {
      const endsInHole = isRegular(attributes.mode) && file.writtenEnd < attributes.size;
      if (fd !== undefined && endsInHole) ftruncateSync(fd, attributes.size);
      const described = isSymlinkText ? { ...file, attributes: { ...attributes, mode: SYMLINK_TEXT_MODE } } : file;
      // A damaged file stays private, and is not executable.
      if (file.lostBytes === 0) this.#attributes.apply(fd === undefined ? entry : { fd, name: '' }, described);
      return true;
    } finally {
      if (fd !== undefined) closeSync(fd);
    }
  }

  /** The missing ranges read as zeros, so the file must not pass for the original. */
  #setAside(file: File): void {
    const { location, created, writtenEnd, lostBytes } = file;
    const { fd, name } = created.entry;
    const move = (to: DescriptorEntry): number => this.#io.moveEntry(fd, name, to.fd, to.name);
    const isWorthKeeping = location.wanted !== undefined && writtenEnd > 0;
    let kept: CreatedEntry | undefined;
    try {
      if (isWorthKeeping) kept = this.names.createIfAble({ fd, name: name + DAMAGED_SUFFIX }, move);
    } finally {
      if (kept === undefined) this.#remove(created.entry);
    }
    const rest = kept === undefined ? '' : `, and the rest is in ${nameFromStored(kept.entry.name)}`;
    this.tally.problem(formatExtractedPath(file), `the backup lacks ${plural(lostBytes, 'byte')} of it${rest}`);
  }

  #keepForLinks(id: NodeId, { attributes, xattrs, location, created }: File): void {
    const { fd, name } = created.entry;
    const link = this.#linked.entryOf(id);
    // Each further name of a symbolic link's text needs the suffix, and so gets a text of its own.
    const isAmongLinks =
      created.isSymlinkText !== true &&
      (location.wanted === undefined || this.#io.linkEntry(fd, name, link.fd, link.name) === 0);
    const { mode, uid, gid, size, atime, mtime, rdev, target } = attributes;
    const storedPath = isAmongLinks ? undefined : storedPathOf(location, created);
    this.#linked.add(id, { attributes: { mode, uid, gid, size, atime, mtime, rdev, target }, xattrs, storedPath });
  }

  async #link(id: NodeId, place: NamePlace): Promise<void> {
    const location = this.#locate(place);
    const { path, wanted } = location;
    if (wanted === undefined) return;
    try {
      const original = this.#linked.get(id);
      const { fd, name } = this.#linked.entryOf(id);
      const link = (to: DescriptorEntry): number => this.#io.linkEntry(fd, name, to.fd, to.name);
      // A link also fails if the file has as many as the file system allows.
      const created = original.storedPath === undefined ? this.names.createIfAble(wanted, link) : undefined;
      if (created === undefined) return await this.#copy(id, original, location, wanted);
      this.#reportRenaming(location, created);
      this.tally.files++;
    } catch (thrown) {
      this.#dropFile();
      this.signal.throwIfAborted();
      this.#fail(path, thrown);
    }
  }

  /** The copy is ended like any other file, by the next change. */
  async #copy(id: NodeId, original: LinkedFile, location: Location, wanted: DescriptorEntry): Promise<void> {
    const { attributes, xattrs } = original;
    const file = newFile(location, createAnyFile(this.names, wanted, attributes), attributes);
    this.#file = file;
    if (xattrs !== undefined) file.xattrs = xattrs;
    if (isRegular(attributes.mode)) {
      for await (const { offset, data } of this.#linked.dataOf(id, original)) {
        this.signal.throwIfAborted();
        await this.#write(file, data, offset);
      }
    }
    this.tally.omit('A hard link could not be made, so the name has a copy of its own', () =>
      formatExtractedPath(file),
    );
  }
}

export function addXattr(file: Described | undefined, { name, value }: Extract<Change, { kind: 'xattr' }>): void {
  if (file === undefined || value === undefined) return;
  file.xattrs ??= new Map();
  file.xattrs.set(name, Buffer.from(value));
}
