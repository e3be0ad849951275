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
import type { EntryDetails, Path, PathStore } from '../../../engine/namespace/api/path-store.js';
import type { Snapshot } from '../../../engine/namespace/api/snapshots.js';
import type { Content } from '../api/route.js';
import { shownPath, textOf } from './parameters.js';

/** The library keeps about 1 KiB for each entry, and passes over all earlier entries for each new one. */
const ENTRIES_MAX = 50_000;
/** The paths of all entries together. Each is in memory several times. */
const PATHS_BYTES_MAX = 8 * MiB;
/** No program could unpack a longer path. */
const PATH_BYTES_MAX = 4095;
/** The archives that are being listed or sent. With the limits above, they need less than 400 MiB. */
const ARCHIVES_MAX = 4;
/** The entries that are listed or added between two yields. */
const STEP_ENTRIES = 100;
/** What an entry takes in the central directory at most, apart from its name. */
const RECORD_BYTES_MAX = 84;

interface Member {
  readonly path: Path;
  /** Its path in the archive. */
  readonly name: string;
  readonly type: number;
  readonly details: EntryDetails;
}

export interface ArchiveRequest {
  readonly path: Path;
  readonly snapshot: Snapshot | undefined;
}

/**
 * ZIP takes only UTF-8, and its readers take a backslash for a separator, and a leading "C:" for a drive. Such bytes
 * become %XX.
 */
function memberName(above: string, name: string): string {
  const escaped = (character: string): string => `%${(character.charCodeAt(0) & 0xff).toString(16).toUpperCase()}`;
  return (above + textOf(name).replace(/[\\\p{Cs}]/gu, escaped)).replace(/^([a-z]):/i, '$1%3A');
}

const tooLarge = (): never =>
  refuse(
    'E2BIG',
    'the folder has too many files for one archive',
    'Download its folders one by one, or copy it from the mount.',
  );

export class Archives {
  #open = 0;

  constructor(
    private readonly paths: Pick<PathStore, 'list' | 'open'>,
    private readonly clock: Pick<Clock, 'yield'>,
  ) {}

  /** Reports what would make `open` fail. */
  async check(request: ArchiveRequest): Promise<void> {
    this.#admit();
    await this.#members(request).finally(() => this.#open--);
  }

  /** @throws OperatingError ENOENT, ENOTDIR, E2BIG, EAGAIN; EIO or ENOKEY for a file that is known to be unreadable */
  async open(request: ArchiveRequest): Promise<Content> {
    this.#admit();
    try {
      const members = await this.#members(request);
      const { ZipFile } = (await import('yazl')).default;
      const archive = new Archive(new ZipFile(), this.paths, request.snapshot);
      return {
        name: `${memberName('', request.path.at(-1) ?? 'files')}.zip`,
        size: await archive.fill(members, this.clock),
        isSequential: true,
        read: () => archive.read(),
        close: () => archive.close().finally(() => this.#open--),
      };
    } catch (error) {
      this.#open--;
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
  async #members({ path: top, snapshot }: ArchiveRequest): Promise<Member[]> {
    const members = new Map<string, Member>();
    const folders: Pick<Member, 'path' | 'name'>[] = [{ path: top, name: '' }];
    let pathsBytes = 0;
    for (const folder of folders) {
      let after: string | undefined = '';
      while (after !== undefined) {
        const page = await this.paths.list(folder.path, { prefix: '', after, limit: STEP_ENTRIES }, snapshot);
        for (const { type, details, ...entry } of page.entries) {
          if (type !== S_IFDIR && type !== S_IFREG && type !== S_IFLNK) continue;
          const path = [...folder.path, entry.name];
          const name = memberName(folder.name, entry.name);
          if (details === undefined) refuse('EIO', `${shownPath(path)} is damaged`);
          if (details.hasCustomerKey) {
            refuse('ENOKEY', `${shownPath(path)} is encrypted with a key that only its S3 client has`);
          }
          if (Buffer.byteLength(name) > PATH_BYTES_MAX) {
            refuse('ENAMETOOLONG', 'the folder has a path that is too long for an archive');
          }
          if (members.has(name)) {
            refuse('EEXIST', `${shownPath(path)} would get the name of another file in the archive`);
          }
          pathsBytes += Buffer.byteLength(name) + top.length;
          if (members.size >= ENTRIES_MAX || pathsBytes > PATHS_BYTES_MAX) tooLarge();
          members.set(name, { path, name, type, details });
          if (type === S_IFDIR) folders.push({ path, name: `${name}/` });
        }
        after = page.next;
        await this.clock.yield();
      }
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
    private readonly paths: Pick<PathStore, 'open'>,
    private readonly snapshot: Snapshot | undefined,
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

  async *#pieces(path: Path, size: number): AsyncGenerator<Buffer, void, undefined> {
    try {
      const reader = await this.paths.open(path, this.snapshot);
      try {
        if (reader.size !== size) refuse('ESTALE', 'the file has changed since it was listed');
        // The streams keep a piece for longer than the reader does.
        for await (const piece of reader.read(0, size)) yield Buffer.from(piece);
      } finally {
        await reader.close();
      }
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
