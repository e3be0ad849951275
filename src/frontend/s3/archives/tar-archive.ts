/**
 * Lists the entries of a tar archive that is in memory. The package `tar` decodes the headers. Its parser is not used,
 * because that drops the PAX records in which MinIO's clients send an object's headers.
 */
import type { Buffer } from 'node:buffer';
import { Header } from 'tar/core/raw';
import type { Clock } from '../../../base/async/clock.js';
import { crashOnBug } from '../../../base/errors.js';
import { MiB, KiB } from '../../../base/limits.js';
import { unreadableArchive } from './errors.js';
import { ARCHIVE_BYTES_MAX } from './limits.js';

/** The headers that are parsed between two yields to the event loop, which take a few milliseconds. */
const HEADER_STEP_BYTES = 128 * KiB;
/** The extended headers of one entry. That is far more than a key and the headers of a PUT can have. */
const EXTENDED_HEADER_BYTES_MAX = 256 * KiB;
/** An entry needs at most four: a global one, its own, and those for a long path and a long link. */
const ENTRY_EXTENSIONS_MAX = 8;
/** Decoding these PAX records takes about a second. They suffice for 20 in each entry of the largest archive. */
const ARCHIVE_RECORDS_MAX = 1_000_000;
/** No file system has a longer path. A shorter one that is too long for a key costs only its entry. */
const PATH_BYTES_MAX = 4096;
/** The objects of one archive. Each hard link of 512 bytes becomes a copy of its target. */
const CONTENTS_BYTES_MAX = 4 * ARCHIVE_BYTES_MAX;
const BLOCK_BYTES = 512;
const FILE_TYPES = ['File', 'OldFile', 'ContiguousFile'];
/** The headers that describe the next entry or the whole archive. */
const EXTENSION_TYPES = ['ExtendedHeader', 'GlobalExtendedHeader', 'NextFileHasLongPath', 'NextFileHasLongLinkpath'];
/** The PAX records that replace a field of the entry's header. */
const HEADER_FIELDS = ['path', 'linkpath', 'size'];

type PaxRecord = readonly [name: string, value: Buffer];
type Records = Map<string, Buffer>;

export interface TarEntry {
  /** Bytes that are not UTF-8 appear as U+FFFD. */
  readonly path: string;
  readonly isDirectory: boolean;
  /** A hard link has the content of its target. A symbolic link or a device has none. */
  readonly content: Buffer | undefined;
  /** Decodes the PAX records of the entry. Those of a whole archive would fill the heap. */
  readonly readRecords: () => ReadonlyMap<string, Buffer>;
}

/** A header that describes the next entry or the whole archive. */
interface Extension {
  readonly type: string;
  readonly data: Buffer;
}

/** Each record has the form "LENGTH NAME=VALUE\n", and LENGTH counts all of its bytes. */
function paxRecords(data: Buffer): PaxRecord[] {
  const records: PaxRecord[] = [];
  let rest = data;
  while (rest.length > 0) {
    const valueStart = rest.indexOf('=') + 1;
    const [, length, name] = /^(\d+) ([^]+)=$/.exec(rest.toString('utf8', 0, valueStart)) ?? [];
    const end = Number(length);
    if (name === undefined || end <= valueStart || rest.toString('latin1', end - 1, end) !== '\n') {
      throw unreadableArchive('a PAX record is damaged');
    }
    records.push([name, rest.subarray(valueStart, end - 1)]);
    rest = rest.subarray(end);
  }
  return records;
}

/** GNU's long names become the PAX records that mean the same. */
function extensionRecords({ type, data }: Extension): PaxRecord[] {
  const name = data.at(-1) === 0 ? data.subarray(0, -1) : data;
  if (type === 'ExtendedHeader') return paxRecords(data);
  if (type === 'NextFileHasLongPath') return [['path', name]];
  return type === 'NextFileHasLongLinkpath' ? [['linkpath', name]] : [];
}

function recordReader(extensions: readonly Extension[]): TarEntry['readRecords'] {
  return () => new Map(extensions.flatMap(extensionRecords));
}

const readNoRecords = recordReader([]);

/** Checks the limits of the extended headers of one entry. */
function checkExtensions(extensions: readonly Extension[]): void {
  const bytes = extensions.reduce((sum, { data }) => sum + data.length, 0);
  if (bytes > EXTENDED_HEADER_BYTES_MAX) throw unreadableArchive('an extended header is too large');
  if (extensions.length > ENTRY_EXTENSIONS_MAX) {
    throw unreadableArchive(`an entry has more than ${ENTRY_EXTENSIONS_MAX} extended headers`);
  }
}

function addRecord(records: Records, [name, value]: PaxRecord): void {
  if (HEADER_FIELDS.includes(name) && value.length > PATH_BYTES_MAX) {
    throw unreadableArchive(`the ${name} of an entry is longer than ${PATH_BYTES_MAX} bytes`);
  }
  records.set(name, value);
}

function decodeHeader(block: Buffer, records: Records): Header {
  const path = records.get('path')?.toString();
  const sizeText = records.get('size')?.toString();
  if (sizeText !== undefined && !/^\d+$/.test(sizeText)) throw unreadableArchive('a PAX record is damaged');
  const size = sizeText === undefined ? undefined : Number(sizeText);
  try {
    // Without the whole path, a shortened one that ends with a slash would make a directory of a file.
    return new Header(block, 0, { ...(path !== undefined && { path }), ...(size !== undefined && { size }) });
  } catch (thrown) {
    // The library throws a plain Error for a short block or a malformed number.
    crashOnBug(thrown);
    throw unreadableArchive('it is not a tar file, or a header is damaged');
  }
}

function isSparse({ type }: Header, records: Records): boolean {
  return type === 'SparseFile' || [...records.keys()].some((name) => name.startsWith('GNU.sparse.'));
}

/**
 * Returns the entries of an archive. minio-go writes no end marker, so the archive may end after any entry.
 * @throws S3Error InvalidRequest
 */
export async function readTar(archive: Buffer, clock: Pick<Clock, 'yield'>): Promise<TarEntry[]> {
  const entries: TarEntry[] = [];
  const files = new Map<string, Buffer>();
  let records: Records = new Map();
  let extensions: Extension[] = [];
  let recordCount = 0;
  let contentBytes = 0;
  let at = 0;
  let parsedBytes = 0;
  while (at < archive.length) {
    if (parsedBytes >= HEADER_STEP_BYTES) {
      await clock.yield();
      parsedBytes = 0;
    }
    parsedBytes += BLOCK_BYTES;
    const start = at + BLOCK_BYTES;
    const header = decodeHeader(archive.subarray(at, start), records);
    if (header.nullBlock) break;
    if (!header.cksumValid) throw unreadableArchive('it is not a tar file, or a header is damaged');
    const { type, size = 0 } = header;
    if (start + size > archive.length) throw unreadableArchive('it ends inside an entry');
    const data = archive.subarray(start, start + size);
    at = start + BLOCK_BYTES * Math.ceil(size / BLOCK_BYTES);

    if (EXTENSION_TYPES.includes(type)) {
      extensions.push({ type, data });
      checkExtensions(extensions);
      const added = extensionRecords({ type, data });
      recordCount += added.length;
      if (recordCount > ARCHIVE_RECORDS_MAX) {
        throw unreadableArchive(`it has more than ${ARCHIVE_RECORDS_MAX} PAX records`);
      }
      for (const record of added) addRecord(records, record);
      parsedBytes += size;
      continue;
    }
    if (isSparse(header, records)) throw unreadableArchive('it has a sparse file');
    const path = records.get('path')?.toString() ?? header.path ?? '';
    const isDirectory = type === 'Directory';
    let content = isDirectory || FILE_TYPES.includes(type) ? data : undefined;
    if (type === 'Link') {
      content = files.get(records.get('linkpath')?.toString() ?? header.linkpath ?? '');
      if (content === undefined) throw unreadableArchive('it lacks the target of a hard link');
    }
    if (content !== undefined) files.set(path, content);
    contentBytes += content?.length ?? 0;
    if (contentBytes > CONTENTS_BYTES_MAX) {
      throw unreadableArchive(`its hard links stand for more than ${CONTENTS_BYTES_MAX / MiB} MiB`);
    }
    const readRecords = extensions.length === 0 ? readNoRecords : recordReader(extensions);
    entries.push({ path, isDirectory, content, readRecords });
    records = new Map();
    extensions = [];
  }
  if (records.size > 0) throw unreadableArchive('it ends inside an entry');
  return entries;
}
