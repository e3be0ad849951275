/**
 * Remembers the files that have several names, so that each further name becomes a hard link, or else a copy. What a
 * copy needs is kept in a file. The memory holds one offset for each id, beside the sender's own set of these ids.
 */
import { Buffer } from 'node:buffer';
import { closeSync, constants, read, readSync } from 'node:fs';
import { promisify } from 'node:util';
import { deserialize, serialize } from 'node:v8';
import { refuse } from '../../../../base/errors.js';
import { MiB } from '../../../../base/limits.js';
import { nativeIo } from '../../../../base/native/native-io.js';
import type { NodeId } from '../../../../engine/namespace/api/tree-changes.js';
import { type DescriptorEntry, openDirectory, succeeded, writeToDescriptor } from './entries.js';
import type { FileAttributes } from './file-creation.js';
import type { ExtractionTarget } from './target.js';

const { O_CREAT, O_EXCL, O_RDONLY, O_RDWR } = constants;
const RECORDS = 'records';
const LENGTH_BYTES = 4;
/** A copy moves this much in one step, and leaves a hole for a step of zeros. */
const COPY_BYTES = 1 * MiB;
const ZEROS = Buffer.alloc(COPY_BYTES);

const readAsync = promisify(read);

/** What is remembered of a file with several names, in order to create the further ones. */
export interface LinkedFile {
  readonly attributes: FileAttributes;
  readonly xattrs: Map<string, Buffer> | undefined;
  /** Where its first name was written. It is undefined if the file has an entry among the links. */
  readonly storedPath: string | undefined;
}

export class LinkedFiles {
  readonly #offsets = new Map<NodeId, number>();
  #records: number | undefined;
  #endOffset = 0;

  constructor(private readonly target: Pick<ExtractionTarget, 'files' | 'links'>) {}

  /** Returns the file's entry among the links. */
  entryOf(id: NodeId): DescriptorEntry {
    return { fd: this.target.links, name: String(id) };
  }

  /** @throws OperatingError */
  add(id: NodeId, file: LinkedFile): void {
    this.#records ??= succeeded(nativeIo().openEntry(this.target.links, RECORDS, O_RDWR | O_CREAT | O_EXCL));
    const record = Buffer.concat([Buffer.alloc(LENGTH_BYTES), serialize(file)]);
    record.writeUInt32LE(record.length - LENGTH_BYTES);
    writeToDescriptor(this.#records, record, this.#endOffset);
    this.#offsets.set(id, this.#endOffset);
    this.#endOffset += record.length;
  }

  /** @throws OperatingError */
  get(id: NodeId): LinkedFile {
    const offset = this.#offsets.get(id);
    const records = this.#records;
    if (offset === undefined || records === undefined) refuse('ENOENT', 'it is a hard link to a file that has failed');
    const length = readExactly(records, offset, LENGTH_BYTES).readUInt32LE();
    return deserialize(readExactly(records, offset + LENGTH_BYTES, length)) as LinkedFile;
  }

  /** Yields the data of a regular file, without long ranges of zeros. A piece is valid until the next is requested. */
  async *dataOf(id: NodeId, file: LinkedFile): AsyncGenerator<{ offset: number; data: Buffer }, void, undefined> {
    const { size } = file.attributes;
    const buffer = Buffer.allocUnsafe(Math.min(size, COPY_BYTES));
    const fd = this.#open(id, file);
    try {
      for (let offset = 0; offset < size;) {
        const { bytesRead } = await readAsync(fd, buffer, 0, buffer.length, offset);
        if (bytesRead === 0) refuse('EIO', 'the file of which it is a copy has lost data');
        const data = buffer.subarray(0, bytesRead);
        if (!data.equals(ZEROS.subarray(0, bytesRead))) yield { offset, data };
        offset += bytesRead;
      }
    } finally {
      closeSync(fd);
    }
  }

  #open(id: NodeId, { storedPath }: LinkedFile): number {
    if (storedPath === undefined) return openFile(this.entryOf(id));
    const directories = storedPath.split('/').slice(1);
    const name = directories.pop() ?? '';
    let fd = openDirectory(this.target.files, '.');
    try {
      for (const directory of directories) {
        const parent = fd;
        fd = openDirectory(parent, directory);
        closeSync(parent);
      }
      return openFile({ fd, name });
    } finally {
      closeSync(fd);
    }
  }

  close(): void {
    const records = this.#records;
    this.#records = undefined;
    if (records !== undefined) closeSync(records);
  }
}

const openFile = ({ fd, name }: DescriptorEntry): number => succeeded(nativeIo().openEntry(fd, name, O_RDONLY));

function readExactly(fd: number, offset: number, bytes: number): Buffer {
  const content = Buffer.alloc(bytes);
  const found = readSync(fd, content, 0, bytes, offset);
  if (found < bytes) refuse('EIO', 'the record of its first name is incomplete');
  return content;
}
