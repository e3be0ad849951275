/**
 * The only code that reads the files of the audit log. It holds one piece of a file at a time, while writers append and
 * rotate.
 */
import { Buffer } from 'node:buffer';
import { constants, open, stat } from 'node:fs/promises';
import { asOperatingError } from '../../../base/errors.js';
import { LINE_BYTES_MAX } from './limits.js';
import { filePath, listFiles, type AuditLineKind } from './line.js';

/** The size of one read of a search. It exceeds the longest line. */
export const READ_BYTES = 2 * LINE_BYTES_MAX;
const NEWLINE = 0x0a;

/** A place between two lines. */
export interface AuditFilePosition {
  readonly file: number;
  readonly offset: number;
}

/** The text of a line without its line feed, and where it begins. It may be torn or damaged. */
export interface StoredLine extends AuditFilePosition {
  readonly text: string;
}

/** The position before the first line of the log. */
export const START: AuditFilePosition = { file: 0, offset: 0 };

export class AuditFileReader {
  /** The next read begins here, in either direction. */
  position = START;

  constructor(
    private readonly folder: string,
    private readonly kind: AuditLineKind,
  ) {}

  /** Moves behind the last complete line. @throws OperatingError */
  async seekEnd(): Promise<void> {
    const file = (await this.#files()).at(-1);
    if (file === undefined) return;
    const size = await this.#size(file);
    const from = Math.max(0, size - READ_BYTES);
    this.position = { file, offset: from + (await this.#read(file, from, size - from)).lastIndexOf(NEWLINE) + 1 };
  }

  /** Returns the next lines, or undefined if there are none for now. @throws OperatingError */
  async forward(): Promise<StoredLine[] | undefined> {
    // The list comes first: a file is complete only if it is read after its successor was seen.
    const [file, next] = (await this.#files()).filter((each) => each >= this.position.file);
    if (file === undefined) return undefined;
    const offset = file === this.position.file ? this.position.offset : 0;
    const bytes = await this.#read(file, offset, READ_BYTES);
    const finished = next !== undefined && bytes.length < READ_BYTES;
    const complete = bytes.lastIndexOf(NEWLINE) + 1;
    // An unfinished line at the end of the newest file may still be growing. One that fills the buffer is damage.
    const length = finished || (complete === 0 && bytes.length === READ_BYTES) ? bytes.length : complete;
    if (length === 0 && !finished) return undefined;
    this.position = finished ? { file: next, offset: 0 } : { file, offset: offset + length };
    return split(bytes.subarray(0, length), file, offset);
  }

  /** Returns the preceding lines, the last one first, or undefined at the start of the log. @throws OperatingError */
  async backward(): Promise<StoredLine[] | undefined> {
    if (this.position.offset === 0) {
      const file = (await this.#files()).findLast((each) => each < this.position.file);
      if (file === undefined) return undefined;
      this.position = { file, offset: await this.#size(file) };
    }
    const { file, offset: end } = this.position;
    const from = Math.max(0, end - READ_BYTES);
    const bytes = await this.#read(file, from, end - from);
    // The first line of the piece may have begun before it.
    const skipped = from === 0 ? 0 : bytes.subarray(0, -1).indexOf(NEWLINE) + 1;
    this.position = { file, offset: from + skipped };
    return split(bytes.subarray(skipped), file, from + skipped).reverse();
  }

  #files(): Promise<number[]> {
    return listFiles(this.folder, this.kind).catch(ifMissing(this.folder, []));
  }

  #size(file: number): Promise<number> {
    const path = filePath(this.folder, this.kind, file);
    return stat(path).then(({ size }) => size, ifMissing(path, 0));
  }

  /** A file that a rotation has deleted reads as empty. */
  #read(file: number, offset: number, length: number): Promise<Buffer> {
    const path = filePath(this.folder, this.kind, file);
    return readRange(path, offset, length).catch(ifMissing(path, Buffer.alloc(0)));
  }
}

async function readRange(path: string, offset: number, length: number): Promise<Buffer> {
  await using handle = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
  const { buffer, bytesRead } = await handle.read(Buffer.allocUnsafe(length), 0, length, offset);
  return buffer.subarray(0, bytesRead);
}

function ifMissing<T>(path: string, fallback: T): (thrown: unknown) => T {
  return (thrown) => {
    const error = asOperatingError(thrown, { path });
    if (error.code === 'ENOENT') return fallback;
    throw error;
  };
}

function split(bytes: Buffer, file: number, offset: number): StoredLine[] {
  const lines: StoredLine[] = [];
  for (let at = 0; at < bytes.length;) {
    const found = bytes.indexOf(NEWLINE, at);
    const end = found < 0 ? bytes.length : found;
    if (end > at) lines.push({ file, offset: offset + at, text: bytes.toString('utf8', at, end) });
    at = end + 1;
  }
  return lines;
}
