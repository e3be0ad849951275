/** Provides what the cases of `full.test.ts` work on: a bucket of their own in a pool whose root has a quota. */
import { must } from '../../src/base/assert.js';
import type { Ino } from '../../src/engine/namespace/api/namespace.js';
import type { Bucket } from '../../src/engine/namespace/api/object-store.js';
import { O_RDWR, pattern, root, type Pool } from '../engine/namespace/fixture.js';
import { md5, owner } from '../engine/objects/fixture.js';
import type { ServedRig } from '../frontend/s3/operations/fixture.js';

/**
 * What an operation needs:
 * - `bytes` and `inodes`: room in the quota.
 * - `unexceeded`: a quota that may be full, but is not exceeded.
 * - `space`: room in the pool, which includes room in its index.
 * - `index`: room in the index only.
 * - `saved`: room in the index if a snapshot shows what it changes, because it then frees nothing.
 */
export type Need = 'bytes' | 'inodes' | 'unexceeded' | 'space' | 'index' | 'saved';

export interface Case {
  readonly needs: readonly Need[];
  /** What it needs besides in a versioned bucket, which keeps the old content. */
  readonly versioned?: readonly Need[];
  readonly onlyVersioned?: true;
  /**
   * Names what an earlier step may have changed when the operation is refused. It must still have added no inode and no
   * data.
   */
  readonly mayChange?: string;
  /** Runs while there is room, and returns the operation. */
  readonly prepare: (place: Place) => Promise<() => unknown> | (() => unknown);
}

export type Cases = Readonly<Record<string, Case>>;

/** It is large enough to be stored as a blob. */
export const CONTENT = pattern(6000, 1);
export const NEW_FILE: readonly Need[] = ['bytes', 'inodes', 'space'];
export const OLD_VERSION: readonly Need[] = ['bytes', 'inodes'];

/** Returns a case that has nothing to prepare. */
export function simply(needs: readonly Need[], run: (place: Place) => unknown, versioned?: readonly Need[]): Case {
  return { needs, versioned, prepare: (place) => () => run(place) };
}

/**
 * A bucket with the objects `file` and `other`, the object `folder/` with `folder/file` in it, and the directory
 * `empty`.
 */
export class Place {
  file = 0;
  other = 0;

  private constructor(
    readonly served: ServedRig,
    readonly bucket: Bucket,
  ) {}

  static async create(served: ServedRig, name: string, isVersioned: boolean): Promise<Place> {
    const versioning = isVersioned ? ({ state: 'enabled', objectLock: true } as const) : undefined;
    const place = new Place(
      served,
      await served.objects.store.buckets.create({ name, owner: 'main', creator: owner, versioning }),
    );
    const { namespace, directory } = place;
    for (const key of ['file', 'other', 'folder/file']) await place.put(key);
    await place.put('folder/', Buffer.alloc(0));
    await namespace.mkdir(directory, 'empty', 0o755, root);
    place.file = await place.ino('file');
    place.other = await place.ino('other');
    return place;
  }

  get namespace(): Pool['namespace'] {
    return this.served.objects.pool.namespace;
  }

  get directory(): Ino {
    return this.bucket.directory;
  }

  async ino(name: string): Promise<Ino> {
    return must(await this.namespace.metadataStore.dirent(this.directory, name), name).ino;
  }

  /** Returns the id of the version. */
  async put(key: string, data = CONTENT): Promise<number> {
    const { objects } = this.namespace;
    const draft = await objects.draft(this.bucket, key, data.length);
    try {
      await draft.write(data);
      return (
        await objects.put(this.bucket, key, draft, { owner, etag: md5(data), metadata: new Map([['tags', 'a=b']]) })
      ).version;
    } finally {
      await draft.close();
    }
  }

  /** Opens a file through the mount for `use`, and closes it. */
  async opened(ino: Ino, use: (handle: number) => unknown, flags = O_RDWR): Promise<void> {
    const handle = await this.namespace.open(ino, flags, root);
    try {
      await use(handle);
      await this.namespace.flush(ino, handle);
    } finally {
      await this.namespace.release(ino, handle);
    }
  }
}
