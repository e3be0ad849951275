/**
 * Provides a versioned bucket in an in-memory pool, and the calls that programs make on its files through the mount.
 */
import { must } from '../../../src/base/assert.js';
import { S_IFDIR } from '../../../src/engine/namespace/api/modes.js';
import type {
  ListedVersion,
  ObjectListOptions,
  VersioningChange,
} from '../../../src/engine/namespace/api/object-store.js';
import { O_TRUNC, O_WRONLY, root, type Pool, type PoolSettings, type Test } from '../namespace/fixture.js';
import { BucketRig, contentOfReader } from './fixture.js';

/** Stands for a delete marker in a list of contents. */
export const MARKER = '(deleted)';

export class VersionRig {
  readonly namespace: Pool['namespace'];
  readonly store: BucketRig['store'];
  readonly bucket: BucketRig['bucket'];

  private constructor(readonly s3: BucketRig) {
    ({ store: this.store, bucket: this.bucket } = s3);
    this.namespace = s3.pool.namespace;
  }

  static async open(
    t: Test,
    versioning: VersioningChange = { state: 'enabled' },
    settings: PoolSettings = {},
  ): Promise<VersionRig> {
    const rig = new VersionRig(await BucketRig.open(t, settings));
    await rig.store.buckets.setVersioning(rig.bucket, versioning);
    return rig;
  }

  /** Opens the pool as the next daemon would find it if this one were killed after `position` log entries. */
  reopened(t: Test, settings: PoolSettings = {}, position?: number): Promise<VersionRig> {
    const { storage } = this.s3.pool;
    const entries = [...this.#earlier, ...this.s3.pool.log.entries.slice(0, position)];
    return VersionRig.open(t, {}, { ...settings, storage, entries, epoch: storage.epoch + 1 }).then((rig) => {
      rig.#earlier = entries;
      return rig;
    });
  }

  #earlier: NonNullable<PoolSettings['entries']> = [];

  /** Returns the directory and the last name of a path, and makes missing directories. */
  async place(path: string): Promise<[number, string]> {
    const names = path.split('/');
    let parent = this.bucket.directory;
    for (const name of names.slice(0, -1)) {
      parent = (
        (await this.namespace.lookup(parent, name)) ?? (await this.namespace.mkdir(parent, name, S_IFDIR | 0o755, root))
      ).ino;
    }
    return [parent, must(names.at(-1), 'a path has a name')];
  }

  /** Opens a file for writing, and creates it if it is missing. */
  async openFile(path: string, flags = O_WRONLY | O_TRUNC): Promise<{ ino: number; handle: number }> {
    const ino = await this.s3.ino(path);
    if (ino !== undefined) return { ino, handle: await this.namespace.open(ino, flags, root) };
    const { attributes, handle } = await this.namespace.create(...(await this.place(path)), 0o644, O_WRONLY, root);
    return { ino: attributes.ino, handle };
  }

  async close({ ino, handle }: { ino: number; handle: number }): Promise<void> {
    try {
      await this.namespace.flush(ino, handle);
    } finally {
      await this.namespace.release(ino, handle);
    }
  }

  async write(path: string, content: string, flags?: number): Promise<void> {
    const file = await this.openFile(path, flags);
    if (content !== '') await this.namespace.write(file.ino, file.handle, 0, Buffer.from(content, 'latin1'), root);
    await this.close(file);
  }

  async unlink(path: string): Promise<void> {
    await this.namespace.unlink(...(await this.place(path)));
  }

  async rename(from: string, to: string, exchange = false): Promise<void> {
    await this.namespace.rename(...(await this.place(from)), ...(await this.place(to)), { exchange, noReplace: false });
  }

  async read(key: string, version?: number): Promise<string | undefined> {
    const reader = await this.store.open(this.bucket, key, version);
    try {
      return reader && (await contentOfReader(reader)).toString('latin1');
    } finally {
      await reader?.close();
    }
  }

  versions(key: string): Promise<ListedVersion[]> {
    return this.store.versions.of(this.bucket, key, 1000);
  }

  async ids(key: string): Promise<number[]> {
    return (await this.versions(key)).map(({ version }) => version);
  }

  /** Returns the contents of a key's versions, the newest first. */
  async history(key: string): Promise<(string | undefined)[]> {
    const found = [];
    for (const { isMarker, version } of await this.versions(key)) {
      found.push(isMarker ? MARKER : await this.read(key, version));
    }
    return found;
  }

  /** Returns all pages of a listing. `onPage` runs between them. */
  async list(
    options: Partial<ObjectListOptions> = {},
    onPage?: (versions: readonly ListedVersion[]) => Promise<void>,
  ): Promise<{ versions: ListedVersion[]; prefixes: string[] }> {
    const all = { versions: [] as ListedVersion[], prefixes: [] as string[] };
    for (
      let next: { key: string; version: number | undefined } | undefined = { key: '', version: undefined };
      next !== undefined;
    ) {
      const at: { after: string; afterVersion: number | undefined } = { after: next.key, afterVersion: next.version };
      const page = await this.store.versions.list(this.bucket, {
        prefix: '',
        delimiter: '',
        limit: 1000,
        ...options,
        ...at,
      });
      all.versions.push(...page.versions);
      all.prefixes.push(...page.prefixes);
      await onPage?.(page.versions);
      ({ next } = page);
    }
    return all;
  }

  /** Deletes every version as a client does: page by page, while it lists. */
  async empty(limit = 1000): Promise<void> {
    await this.list({ limit }, async (versions) => {
      for (const { key, version } of versions) {
        await this.store.delete(this.bucket, key, { version, bypassGovernance: true });
      }
    });
  }
}
