/**
 * Reads the source of a copy from another partition. Every call stands alone, so a copy continues with the source's
 * next leader. The partition of the destination authorises the copy, with the source's bucket and metadata.
 */
import { Buffer } from 'node:buffer';
import type { Semaphore } from '../../base/async/semaphore.js';
import { autoClose } from '../../base/auto-close.js';
import { MiB } from '../../base/limits.js';
import type { SourceStore } from '../../frontend/s3/api/partition.js';
import {
  ObjectError,
  type Bucket,
  type ObjectInfo,
  type ObjectReader,
  type ObjectStore,
} from '../../engine/namespace/api/object-store.js';
import { ignoreReportedElsewhere } from '../../base/expected-errors.js';

/** A copy reads its source in ranges of this size. */
const COPY_RANGE_BYTES = 4 * MiB;
/** A smaller object arrives with its description, and so cannot change in between. */
const INLINE_BYTES_MAX = 64 * 1024;

interface Name {
  readonly bucket: Bucket;
  readonly key: string;
  readonly version: number | undefined;
}

/** `content` identifies the content that the caller has opened. */
type Opened = Name & { readonly content: string };

const contentOf = ({ etag, size, modified, version }: ObjectInfo): string =>
  JSON.stringify([etag, size, modified, version]);
const storedBytes = (info: ObjectInfo): number => info.customerKey?.storedBytes ?? info.size;

async function readRange(reader: ObjectReader, start: number, end: number): Promise<Buffer> {
  const data = Buffer.alloc(end - start);
  let at = 0;
  for await (const piece of reader.read(start, end)) {
    data.set(piece, at);
    at += piece.length;
  }
  return data;
}

class SourceServer {
  constructor(private readonly store: ObjectStore) {}

  async open({ bucket, key, version }: Name): Promise<{ info: ObjectInfo; data: Buffer | undefined } | undefined> {
    await using reader = autoClose(await this.store.open(bucket, key, version));
    if (reader === undefined) return undefined;
    const bytes = storedBytes(reader.info);
    return { info: reader.info, data: bytes <= INLINE_BYTES_MAX ? await readRange(reader, 0, bytes) : undefined };
  }

  async with<T>({ bucket, key, version, content }: Opened, use: (reader: ObjectReader) => Promise<T>): Promise<T> {
    await using reader = autoClose(await this.store.open(bucket, key, version));
    if (reader === undefined || contentOf(reader.info) !== content) {
      throw new ObjectError('ObjectChanged', 'the source was replaced or deleted while it was copied');
    }
    return await use(reader);
  }
}

/** The calls with which one partition reads an object of another. */
export interface SourceMethods {
  head(name: Name): Promise<ObjectInfo | undefined>;
  marker(name: Name): ReturnType<SourceStore['versions']['marker']>;
  bySourceId(name: Name & { readonly id: string }): Promise<number | undefined>;
  open(name: Name): ReturnType<SourceServer['open']>;
  parts(name: Opened): ReturnType<ObjectReader['parts']>;
  read(range: Opened & { readonly start: number; readonly end: number }): Promise<Buffer>;
}

/** Answers the calls of `SourceMethods` from this partition's objects. */
export function sourceMethods(store: ObjectStore): SourceMethods {
  const server = new SourceServer(store);
  return {
    head: ({ bucket, key, version }) => store.head(bucket, key, version),
    marker: ({ bucket, key, version }) => store.versions.marker(bucket, key, version),
    bySourceId: ({ bucket, key, id }) => store.versions.bySourceId(bucket, key, id),
    open: (name) => server.open(name),
    parts: (name) => server.with(name, (reader) => reader.parts()),
    read: (range) => server.with(range, (reader) => readRange(reader, range.start, range.end)),
  };
}

/** The bucket's settings may be large, and the source's leader needs only its identity. */
const nameOf = (bucket: Bucket, key: string, version: number | undefined): Name => ({
  bucket: { ...bucket, settings: new Map() },
  key,
  version,
});

/** Yields the ranges in order, and reads one ahead. */
async function* readRanges(
  source: SourceMethods,
  name: Opened,
  start: number,
  end: number,
): AsyncGenerator<Buffer, void, undefined> {
  const read = (at: number): Promise<Buffer> | undefined => {
    const range = at < end ? source.read({ ...name, start: at, end: Math.min(at + COPY_RANGE_BYTES, end) }) : undefined;
    range?.catch(ignoreReportedElsewhere);
    return range;
  };
  for (let at = start, next = read(at); next !== undefined;) {
    const data = await next;
    at += COPY_RANGE_BYTES;
    next = read(at);
    for (let offset = 0; offset < data.length; offset += MiB) yield data.subarray(offset, offset + MiB);
  }
}

/**
 * Returns the source of a copy that reads through calls to another partition.
 * @param copies bounds the readers that hold ranges
 */
export function remoteSource(source: SourceMethods, copies: Semaphore): SourceStore {
  return {
    head: (bucket, key, version) => source.head(nameOf(bucket, key, version)),
    versions: {
      marker: (bucket, key, version) => source.marker(nameOf(bucket, key, version)),
      bySourceId: (bucket, key, id) => source.bySourceId({ ...nameOf(bucket, key, undefined), id }),
    },
    async open(bucket, key, version) {
      const opened = await source.open(nameOf(bucket, key, version));
      if (opened === undefined) return undefined;
      const { info, data } = opened;
      const name = {
        ...nameOf(bucket, key, bucket.versioning === undefined ? version : info.version),
        content: contentOf(info),
      };
      let close = (): void => undefined;
      if (data === undefined) {
        await new Promise<void>((granted) => {
          const holdUntilClosed = (): Promise<void> =>
            new Promise((done) => {
              close = done;
              granted();
            });
          void copies.run(holdUntilClosed);
        });
      }
      return {
        info,
        parts: () => source.parts(name),
        async *read(start, end) {
          if (data === undefined) yield* readRanges(source, name, start, end);
          else if (start < end) yield data.subarray(start, end);
        },
        close: async () => close(),
      };
    },
  };
}
