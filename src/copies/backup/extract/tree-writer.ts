/**
 * Writes the changes of a whole tree as files. An entry that fails costs only itself (I16). The calls block, because a
 * thread for each would cost more than the call of a small file does.
 */
import { Buffer } from 'node:buffer';
import { closeSync, ftruncateSync, writeSync } from 'node:fs';
import { asOperatingError, refuse } from '../../../base/errors.js';
import { NAME_BYTES_MAX } from '../../../base/limits.js';
import { nativeIo } from '../../../base/native/native-io.js';
import { plural } from '../../../base/plural.js';
import { nameFromStored } from '../../../base/printable.js';
import { isDirectory, isRegular } from '../../../engine/namespace/api/modes.js';
import type {
  Change,
  ContentChange,
  NamePlace,
  NodeAttributes,
  NodeId,
} from '../../../engine/namespace/api/tree-changes.js';
import { hasCustomerKey } from '../../../metadata/index/schema/object-rows.js';
import { isValidName } from '../browse/listing.js';
import { OpenDirectories, outOfOrder } from '../browse/open-directories.js';
import { AttributeWriter, type Described, shownPath } from './attributes.js';
import { createFile, type Entry, failsWith, makeDirectory, openDirectory, succeeded } from './entries.js';
import type { Tally } from './tally.js';
import { TAKEN, type Target } from './target.js';

const DAMAGED_SUFFIX = '.ostraka-damaged';

type NodeChange = Extract<Change, { kind: 'node' }>;

interface Directory extends Described {
  /** The top has none, and neither has a directory that is left out. */
  entry?: Entry | undefined;
  fd?: number | undefined;
}

interface File extends Described {
  readonly entry: Entry;
  /** Only a regular file is open. */
  readonly fd: number | undefined;
  /** False if the file is written only for its further links. */
  readonly isNamed: boolean;
  /** Its name among the links. */
  readonly linkName: string | undefined;
  writtenEnd: number;
  lostBytes: number;
}

/** The other attributes are views that would keep a whole batch in memory. */
export function keptAttributes({ mode, uid, gid, size, atime, mtime }: NodeAttributes): Described['attributes'] {
  return { mode, uid, gid, size, atime, mtime };
}

export class TreeWriter {
  readonly #io = nativeIo();
  readonly #directories: OpenDirectories<Directory>;
  readonly #attributes: AttributeWriter;
  #hasTop = false;
  #file: File | undefined;
  /** It gets the extended attributes that follow. */
  #last: Described | undefined;

  /** @param top the caller has read its attributes, and applies them */
  constructor(
    private readonly target: Target,
    private readonly top: Directory,
    private readonly tally: Tally,
    revisits: (id: NodeId) => boolean,
  ) {
    this.#attributes = new AttributeWriter(tally);
    this.#directories = new OpenDirectories(revisits, (directory) => this.#endDirectory(directory));
  }

  /** @throws OperatingError EPROTO */
  add(change: Change): void {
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
      if (change.place.kind === 'name') this.#link(change.id, change.place);
    } else if (change.kind === 'update') {
      this.#last = this.#directories.get(change.id);
      this.#last.attributes = keptAttributes(change.attributes);
    } else if (change.kind === 'locate' || change.kind === 'unlink') {
      outOfOrder();
    }
  }

  finish(): void {
    this.#endFile();
    this.#directories.end();
  }

  /** Removes the file that is only partly written. */
  close(): void {
    this.#dropFile();
    for (const { fd } of this.#directories.values) {
      if (fd !== undefined) closeSync(fd);
    }
  }

  /** Returns undefined, and names the path, if the step fails. */
  #attempt<T>(path: string, step: () => T): T | undefined {
    try {
      return step();
    } catch (thrown) {
      const { code, message } = asOperatingError(thrown);
      // No later extraction could complete a tree that has got its name.
      if (code === 'ENOSPC' || code === 'EDQUOT') {
        refuse(code, `there is no room for ${shownPath({ path })}`, 'Make room, or choose less with --path.');
      }
      this.tally.problem(shownPath({ path }), message);
      return undefined;
    }
  }

  #descriptorOf(directory: Directory): number | undefined {
    if (directory === this.top) return this.target.files;
    const { entry, path } = directory;
    if (entry === undefined) return undefined;
    directory.fd ??= this.#attempt(path, () => openDirectory(entry.fd, entry.name));
    return directory.fd;
  }

  /** There is no entry if the name cannot be used. A directory that is left out stands for all that lies in it. */
  #locate({ parent, name }: NamePlace): { path: string; entry: Entry | undefined } {
    const directory = this.#directories.enter(parent);
    const path = `${directory.path}/${name}`;
    const fd = this.#descriptorOf(directory);
    if (fd === undefined) return { path, entry: undefined };
    const entry = this.#attempt(path, () => {
      if (!isValidName(name)) refuse('EINVAL', 'no file can have this name');
      if (directory === this.top && this.target.has(name)) refuse('EEXIST', TAKEN);
      return { fd, name };
    });
    return { path, entry };
  }

  #node(node: NodeChange): void {
    const { id, place, attributes } = node;
    if (place.kind === 'top') {
      if (this.#hasTop) outOfOrder();
      this.#hasTop = true;
      return this.#directories.add(id, this.top);
    }
    if (isDirectory(attributes.mode)) return this.#beginDirectory(node, place.kind === 'name' ? place : outOfOrder());

    const { path, entry } = place.kind === 'name' ? this.#locate(place) : { path: `/${place.key}`, entry: undefined };
    if (entry !== undefined) this.#file = this.#attempt(path, () => this.#create(node, path, entry));
    if (this.#file === undefined && node.hasLinks) this.#file = this.#attempt(path, () => this.#create(node, path));
    this.#last = this.#file;
  }

  #beginDirectory({ id, attributes }: NodeChange, place: NamePlace): void {
    const { path, entry } = this.#locate(place);
    const directory: Directory = { path, attributes: keptAttributes(attributes) };
    this.#directories.add(id, directory);
    this.#last = directory;
    if (entry === undefined) return;
    this.#attempt(path, () => {
      makeDirectory(entry.fd, entry.name);
      directory.entry = entry;
    });
  }

  /** Its mode may forbid new entries, which would also change its times and inherit its ACL. */
  #endDirectory(directory: Directory): void {
    const fd = directory === this.top ? undefined : this.#descriptorOf(directory);
    if (fd === undefined) return;
    this.#attributes.apply({ fd, name: '' }, directory);
    closeSync(fd);
    this.tally.directories++;
  }

  #create({ id, attributes, hasLinks }: NodeChange, path: string, named?: Entry): File {
    if (hasCustomerKey(attributes)) refuse('ENOKEY', 'it is encrypted with a key that only its S3 client has');
    const { mode, rdev, target } = attributes;
    const entry = named ?? { fd: this.target.links, name: String(id) };
    let fd: number | undefined;
    if (isRegular(mode)) fd = createFile(entry.fd, entry.name);
    else succeeded(this.#io.makeEntry(entry.fd, entry.name, mode, rdev, target.toString('latin1')));
    const linkName = hasLinks ? String(id) : undefined;
    return { path, attributes, entry, fd, isNamed: named !== undefined, linkName, writtenEnd: 0, lostBytes: 0 };
  }

  #content(change: ContentChange): void {
    const file = this.#file;
    if (file === undefined) return;
    const { offset, bytes } = change;
    const fd = file.fd ?? outOfOrder();
    if (offset < file.writtenEnd || offset + bytes > file.attributes.size) outOfOrder();
    if (change.kind === 'lost') {
      file.lostBytes += bytes;
      return;
    }
    const data = change.kind === 'data' ? change.data : outOfOrder();
    this.#attempt(file.path, () => {
      for (let done = 0; done < bytes;) done += writeSync(fd, data, done, bytes - done, offset + done);
      file.writtenEnd = offset + bytes;
    });
    if (file.writtenEnd < offset + bytes) this.#dropFile();
  }

  #dropFile(): void {
    const file = this.#file;
    if (file === undefined) return;
    this.#file = undefined;
    const { fd } = file;
    if (fd !== undefined) this.#attempt(file.path, () => closeSync(fd));
    this.#remove(file.entry);
  }

  /** A file that lacks data must not stay under its name, so a failure ends the extraction. */
  #remove({ fd, name }: Entry): void {
    succeeded(this.#io.removeEntry(fd, name, false));
  }

  #endFile(): void {
    const file = this.#file;
    if (file === undefined) return;
    this.#file = undefined;
    const { entry, isNamed, linkName } = file;
    const isWritten = this.#attempt(file.path, () => this.#complete(file));
    if (isWritten === undefined) return this.#remove(entry);
    if (file.lostBytes > 0) return this.#setAside(file);
    if (!isNamed) return;
    // If this fails, the further links are named.
    if (linkName !== undefined) this.#io.linkEntry(entry.fd, entry.name, this.target.links, linkName);
    this.tally.files++;
    if (file.fd !== undefined) this.tally.bytes += file.attributes.size;
  }

  #complete(file: File): true {
    const { fd, attributes } = file;
    try {
      if (fd !== undefined && file.writtenEnd < attributes.size) ftruncateSync(fd, attributes.size);
      // A damaged file stays private, and is not executable.
      if (file.lostBytes === 0) this.#attributes.apply(fd === undefined ? file.entry : { fd, name: '' }, file);
      return true;
    } finally {
      if (fd !== undefined) closeSync(fd);
    }
  }

  /** The missing ranges read as zeros, so the file must not pass for the original. */
  #setAside(file: File): void {
    const { entry, isNamed, writtenEnd, lostBytes } = file;
    const name = entry.name.slice(0, NAME_BYTES_MAX - DAMAGED_SUFFIX.length) + DAMAGED_SUFFIX;
    const isKept = isNamed && writtenEnd > 0 && this.#io.moveEntry(entry.fd, entry.name, entry.fd, name) === 0;
    if (!isKept) this.#remove(entry);
    const rest = isKept ? `, and the rest is in ${nameFromStored(name)}` : '';
    this.tally.problem(shownPath(file), `the backup lacks ${plural(lostBytes, 'byte')} of it${rest}`);
  }

  #link(id: NodeId, place: NamePlace): void {
    const { path, entry } = this.#locate(place);
    if (entry === undefined) return;
    this.#attempt(path, () => {
      const status = this.#io.linkEntry(this.target.links, String(id), entry.fd, entry.name);
      if (failsWith(status, 'ENOENT')) {
        refuse('ENOENT', 'it is a hard link to a file that has failed, or the file system has no hard links');
      }
      succeeded(status);
      this.tally.files++;
    });
  }
}

export function addXattr(file: Described | undefined, { name, value }: Extract<Change, { kind: 'xattr' }>): void {
  if (file === undefined || value === undefined) return;
  file.xattrs ??= new Map();
  file.xattrs.set(name, Buffer.from(value));
}
