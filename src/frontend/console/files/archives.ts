/**
 * Sends a directory as a ZIP archive. The tree is listed first and nothing is compressed, so the length is known before
 * the first byte. A file that cannot be read then leaves the response short of that length and without its central
 * directory, which every client notices.
 */
import { Buffer } from 'node:buffer';
import { PassThrough, Readable } from 'node:stream';
import type { ZipFile } from 'yazl';
import { must } from '../../../base/assert.js';
import type { Clock } from '../../../base/async/clock.js';
import { asOperatingError, OperatingError, refuse } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';
import { S_IFDIR, S_IFLNK, S_IFREG } from '../../../engine/namespace/api/modes.js';
import type { PoolPath } from '../../../engine/namespace/api/path-store.js';
import type { ArchiveEntry, ArchiveSource } from '../api/archive-source.js';
import type { ServedFile } from '../api/route.js';
import { savedName, formatAuditPath, bytesToText } from './parameters.js';

/** The library keeps about 1 KiB for each entry, and passes over all earlier entries for each new one. */
const ENTRIES_MAX = 50_000;
/** The paths of all entries together. Each is in memory several times. */
const PATHS_BYTES_MAX = 8 * MiB;
/** No program could unpack a longer path. */
const PATH_BYTES_MAX = 4095;
/** The archives that are being listed or sent. With the limits above, they need less than 400 MiB. */
const ARCHIVES_MAX = 4;
/** The entries that are added between two yields. */
const STEP_ENTRIES = 100;
/** What an entry takes in the central directory at most, apart from its name. */
const RECORD_BYTES_MAX = 84;

interface Member {
  readonly path: PoolPath;
  /** The member's path in the archive. */
  readonly name: string;
  readonly type: number;
  readonly details: NonNullable<ArchiveEntry['details']>;
}

export interface ArchiveRequest {
  /** The directory that the top of the archive stands for. */
  readonly top: PoolPath;
  /** Without its extension. It has one character for each byte. */
  readonly name: string;
  /** If the source has nothing but one regular file, that is sent as it is. */
  readonly unwrapsFile?: boolean;
  readonly openSource: () => Promise<ArchiveSource>;
}

/**
 * ZIP takes only UTF-8, and its readers take a backslash for a separator, and a leading "C:" for a drive. Such bytes
 * become %XX.
 */
function memberName(path: PoolPath): string {
  const escaped = (character: string): string => `%${(character.charCodeAt(0) & 0xff).toString(16).toUpperCase()}`;
  return bytesToText(path.join('/'))
    .replace(/[\\\p{Cs}]/gu, escaped)
    .replace(/^([a-z]):/i, '$1%3A');
}

const tooLarge = (): never =>
  refuse(
    'E2BIG',
    'the folder has too many files for one archive',
    'Download its folders one by one, copy it from the mount, or restore it from its backup.',
  );

export class Archives {
  #open = 0;

  constructor(private readonly clock: Pick<Clock, 'yield'>) {}

  /** Reports what would make `open` fail. */
  async check(request: ArchiveRequest): Promise<void> {
    const { close } = await this.#list(request);
    await close();
  }

  /** @throws OperatingError ENOENT, ENOTDIR, E2BIG, EAGAIN; EIO or ENOKEY for a file that is known to be unreadable */
  async open(request: ArchiveRequest): Promise<ServedFile> {
    const { ZipFile } = (await import('yazl')).default;
    const { source, members, close } = await this.#list(request);
    const [first] = members;
    if (request.unwrapsFile === true && members.length === 1 && first?.type === S_IFREG) {
      const { size } = first.details;
      return {
        name: savedName(first.path),
        size,
        isSequential: true,
        read: () => source.read(first.path, size),
        close,
      };
    }
    try {
      const archive = new Archive(new ZipFile(), source);
      return {
        name: `${memberName([request.name])}.zip`,
        size: await archive.fill(members, this.clock),
        isSequential: true,
        read: () => archive.read(),
        // The archive waits for its read, which closing the source ends.
        close: async () => void (await Promise.all([archive.close(), close()])),
      };
    } catch (error) {
      await close();
      throw error;
    }
  }

  async #list({
    top,
    openSource,
  }: ArchiveRequest): Promise<{ source: ArchiveSource; members: Member[]; close: () => Promise<void> }> {
    this.#admit();
    let source: ArchiveSource | undefined;
    const close = async (): Promise<void> => {
      this.#open--;
      await source?.close?.();
    };
    try {
      source = await openSource();
      return { source, members: await this.#members(source, top), close };
    } catch (error) {
      await close();
      throw error;
    }
  }

  #admit(): void {
    if (this.#open >= ARCHIVES_MAX) {
      refuse('EAGAIN', 'too many folders are being downloaded', 'Try again when one has finished.');
    }
    this.#open++;
  }

  /** Leaves out devices, sockets and named pipes, which have no content. */
  async #members(source: ArchiveSource, top: PoolPath): Promise<Member[]> {
    const members = new Map<string, Member>();
    let pathsBytes = 0;
    for await (const { path, type, details } of source.entries()) {
      if (path.length === top.length || (type !== S_IFDIR && type !== S_IFREG && type !== S_IFLNK)) continue;
      const name = memberName(path.slice(top.length));
      if (details === undefined) refuse('EIO', `${formatAuditPath(path)} is damaged`);
      if (details.hasCustomerKey) {
        refuse('ENOKEY', `${formatAuditPath(path)} is encrypted with a key that only its S3 client has`);
      }
      if (Buffer.byteLength(name) > PATH_BYTES_MAX) {
        refuse('ENAMETOOLONG', 'the folder has a path that is too long for an archive');
      }
      if (members.has(name)) {
        refuse('EEXIST', `${formatAuditPath(path)} would get the name of another file in the archive`);
      }
      pathsBytes += Buffer.byteLength(name) + top.length;
      if (members.size >= ENTRIES_MAX || pathsBytes > PATHS_BYTES_MAX) tooLarge();
      members.set(name, { path, name, type, details });
    }
    return [...members.values()];
  }
}

class Archive {
  readonly #output: PassThrough;
  /** The file that is being read, and the end of its reader. */
  #current: { readonly stream: Readable; readonly closed: Promise<unknown> } | undefined;

  constructor(
    private readonly zip: ZipFile,
    private readonly source: ArchiveSource,
  ) {
    this.#output = must(
      zip.outputStream instanceof PassThrough ? zip.outputStream : undefined,
      'the library writes to a PassThrough',
    );
    // `read` throws the error, even if it begins later.
    this.#output.on('error', () => undefined);
    zip.on('error', (error: Error) => this.#output.destroy(error));
  }

  /** Returns the length of the archive. */
  async fill(members: readonly Member[], clock: Pick<Clock, 'yield'>): Promise<number> {
    // The library would recurse once for each directory that waits behind a file, and overflow the stack.
    const ordered = members.toSorted((a, b) => Number(a.type !== S_IFDIR) - Number(b.type !== S_IFDIR));
    let directoryBytes = 0;
    for (const [index, member] of ordered.entries()) {
      this.#add(member);
      directoryBytes += RECORD_BYTES_MAX + Buffer.byteLength(member.name);
      if (index % STEP_ENTRIES === 0) await clock.yield();
    }
    // The library counts a ZIP64 record from this size of the central directory on, but would not write one.
    const options = { forceZip64Format: directoryBytes >= 0xffff, comment: '' };
    return new Promise((resolve) =>
      this.zip.end(options, (bytes?: number) => resolve(must(bytes, 'the library passes the length'))),
    );
  }

  #add({ path, name, type, details }: Member): void {
    // An archive holds times of 32 bits, and no set-id bits.
    const mtime = new Date(1000 * Math.min(Math.max(details.modified.seconds, 0), 2 ** 31 - 1));
    const common = { mtime, mode: type | (details.mode & 0o777) };
    if (type === S_IFDIR) return this.zip.addEmptyDirectory(name, common);
    const link = details.target === undefined ? undefined : Buffer.from(details.target, 'latin1');
    const size = link?.length ?? details.size;
    this.zip.addReadStreamLazy(name, { ...common, size, compress: false }, (give) => {
      if (this.#output.destroyed) return;
      const stream = Readable.from(link === undefined ? this.#pieces(path, size) : [link], { objectMode: false });
      this.#current = { stream, closed: new Promise((resolve) => stream.once('close', resolve)) };
      stream.on('error', (error) => this.#output.destroy(error));
      give(null, stream);
    });
  }

  async *#pieces(path: PoolPath, size: number): AsyncGenerator<Uint8Array, void, undefined> {
    try {
      yield* this.source.read(path, size);
    } catch (thrown) {
      const { code, message } = asOperatingError(thrown);
      throw new OperatingError(code, `the archive cannot be completed: ${message}`, { cause: thrown });
    }
  }

  async *read(): AsyncGenerator<Uint8Array, void, undefined> {
    yield* this.#output as AsyncIterable<Buffer>;
  }

  async close(): Promise<void> {
    this.#output.destroy();
    this.#current?.stream.destroy();
    await this.#current?.closed;
  }
}
