/**
 * Changes a tree at random through the mount and through S3. The tree is /top, and files also move between it and the
 * rest of the pool.
 */
import { must } from '../../../../src/base/assert.js';
import type { Random } from '../../../../src/base/async/clock.js';
import type { Bucket } from '../../../../src/engine/namespace/api/object-store.js';
import { codeOf, pattern, type Pool, ROOT, root } from '../../namespace/fixture.js';
import { md5, owner } from '../../objects/fixture.js';
import { RandomChanges } from '../snapshots/random-changes.js';
import { inoAt } from './support.js';

export const TOP = ['top'];
const BUCKET_NAMES = ['one', 'two', 'three'];
const LETTERS = ['a', 'b', 'c', 'd', 'e'];
const YEAR_MS = 365 * 86_400_000;

export class RandomHistory {
  readonly #files: RandomChanges;

  private constructor(
    private readonly namespace: Pool['namespace'],
    private readonly random: Random,
    private readonly top: number,
  ) {
    this.#files = new RandomChanges(namespace, random, () =>
      this.#pick([ROOT, top, top, top, top, this.#bucket()?.directory ?? top]),
    );
  }

  /** Makes the directory unless it exists. */
  static async open({ namespace }: Pool, random: Random, path: readonly string[] = TOP): Promise<RandomHistory> {
    if (path.length === 1) await codeOf(() => namespace.mkdir(ROOT, path[0] ?? '', 0o755, root));
    return new RandomHistory(namespace, random, await inoAt(namespace, path));
  }

  /** Leaves no file open. Refusals such as EEXIST are part of the workload. */
  async run(steps: number): Promise<void> {
    for (let step = 0; step < steps; step++) {
      if (this.random.below(3) > 0) await this.#files.step();
      else if (['EIO', 'EFBIG'].includes(await codeOf(() => this.#other()))) throw new Error('a change has failed');
    }
    await this.#files.close();
    // No delayed move of a key may change the tree after this.
    await this.namespace.idle();
    await this.namespace.tasks
      .all()
      .find(({ spec }) => spec.name === 'escaped-keys')
      ?.stop();
  }

  #pick<T>(list: readonly T[]): T {
    return list[this.random.below(list.length || 1)] as T;
  }

  #bucket(): Bucket | undefined {
    return this.#pick(this.namespace.objects.buckets.all());
  }

  #key(): string {
    return (
      Array.from({ length: 1 + this.random.below(2) }, () => this.#pick(LETTERS)).join('/') +
      this.#pick(['', '', '', '', '', '/', '//x'])
    );
  }

  async #other(): Promise<unknown> {
    const bucket = this.#bucket();
    if (bucket !== undefined && this.random.below(4) > 0) return this.#inBucket(bucket);
    const { namespace, random, top } = this;
    const name = `dir-${random.below(4)}`;
    const other = `dir-${random.below(4)}`;
    const file = await namespace.metadataStore.dirent(top, this.#pick(LETTERS));
    const time = { seconds: random.below(2e9) - 1e8, nanoseconds: random.below(1e9) };
    const acl = Buffer.from(
      `02000000 01000600ffffffff 02000${random.below(8)}0007000000 04000400ffffffff 10000700ffffffff 20000000ffffffff`.replaceAll(
        ' ',
        '',
      ),
      'hex',
    );
    return this.#pick<() => unknown>([
      () => this.#newBucket(name),
      () => this.#newBucket(name),
      () => namespace.rename(top, name, top, other, { noReplace: false, exchange: random.below(2) === 0 }, root),
      () =>
        namespace.mknod(
          top,
          this.#pick(LETTERS),
          this.#pick([0o010644, 0o020600, 0o140755]),
          random.below(2) * 259,
          root,
        ),
      () => file && namespace.setattr(file.ino, this.#pick([{ mtime: time }, { atime: time }]), root),
      () => file && namespace.setxattr(file.ino, 'system.posix_acl_access', acl, 0, root),
      () =>
        file &&
        namespace.locker.setForKernel(
          file.ino,
          { immutable: random.below(4) === 0, appendOnly: random.below(6) === 0 },
          undefined,
        ),
      () => namespace.packer.packAll(),
      () => namespace.packer.repackAll(),
    ])();
  }

  async #newBucket(name: string): Promise<unknown> {
    const { namespace, top } = this;
    await codeOf(() => namespace.mkdir(top, name, 0o755, root));
    const versioning = this.#pick([{}, { state: 'enabled' }, { state: 'enabled', objectLock: true }] as const);
    const directory = must(await namespace.metadataStore.dirent(top, name), name).ino;
    return namespace.objects.buckets.create({
      name: this.#pick(BUCKET_NAMES),
      owner: 'main',
      creator: owner,
      directory,
      versioning,
    });
  }

  async #inBucket(bucket: Bucket): Promise<unknown> {
    const { objects } = this.namespace;
    const { versions } = await objects.versions.list(bucket, { prefix: '', delimiter: '', after: '', limit: 1000 });
    const { key, version } = this.#pick(versions) ?? { key: 'a', version: 0 };
    const retention = {
      mode: this.#pick(['governance', 'governance', 'compliance'] as const),
      untilMs: Date.now() + YEAR_MS,
    };
    return this.#pick<() => unknown>([
      () => this.#put(bucket, this.#key()),
      () => this.#put(bucket, this.#key()),
      () => this.#put(bucket, key),
      () => this.#upload(bucket, this.#key().replace(/\/$/, '')),
      () => objects.delete(bucket, key),
      () => objects.delete(bucket, key, { version, bypassGovernance: true }),
      () => objects.updateMetadata(bucket, key, new Map([['tags', `n=${this.random.below(9)}`]]), version),
      () =>
        objects.versions.lock(
          bucket,
          key,
          this.#pick([{ retention }, { legalHold: this.random.below(2) === 0 }]),
          version,
        ),
      () => objects.buckets.configure(bucket, 'tagging', this.#pick([undefined, 'a=1', 'a=2'])),
      () => objects.buckets.setVersioning(bucket, { state: this.#pick(['enabled', 'suspended'] as const) }),
      () => this.random.below(3) === 0 && this.#deleteBucket(bucket, versions),
    ])();
  }

  async #deleteBucket(bucket: Bucket, versions: readonly { key: string; version: number }[]): Promise<void> {
    const { objects } = this.namespace;
    for (const { key, version } of bucket.versioning === undefined ? [] : versions) {
      await objects.delete(bucket, key, { version, bypassGovernance: true });
    }
    await objects.buckets.delete(bucket, true);
    for (let at = 0; at < 4; at++) await codeOf(() => this.namespace.rmdir(this.top, `dir-${at}`, root));
  }

  #data(): Buffer {
    return pattern(this.#pick([0, 10, 2000, 40_000, 100_000]), this.random.below(1e9));
  }

  async #put(bucket: Bucket, key: string): Promise<void> {
    const { objects } = this.namespace;
    const data = key.endsWith('/') ? Buffer.alloc(0) : this.#data();
    const draft = await objects.draft(bucket, key, data.length);
    const checksum = this.#pick([undefined, { algorithm: 'CRC32', type: 'FULL_OBJECT', value: md5(data).slice(0, 8) }]);
    try {
      await draft.write(data);
      await objects.put(bucket, key, draft, {
        owner,
        etag: md5(data),
        checksum,
        metadata: new Map([['content-type', `x/${data.length}`]]),
      });
    } finally {
      await draft.close();
    }
  }

  async #upload(bucket: Bucket, key: string): Promise<void> {
    const { objects } = this.namespace;
    const upload = await objects.uploads.create(bucket, {
      key,
      initiator: 'main',
      metadata: new Map(),
      checksumAlgorithm: '',
      checksumType: '',
    });
    const parts = [];
    for (const number of [1, 3]) {
      const data = this.#data();
      const draft = await objects.draft(bucket, key, data.length, undefined, { upload: upload.id, number });
      await draft.write(data);
      parts.push(
        await objects.uploads.putPart(bucket, upload, draft, { number, etag: md5(data), checksum: `sum${number}` }),
      );
      await draft.close();
    }
    if (
      (await codeOf(
        objects.uploads.complete.bind(objects.uploads, bucket, upload, parts, { owner, etag: `${'ab'.repeat(16)}-2` }),
      )) !== 'none'
    ) {
      await objects.uploads.abort(bucket, upload);
    }
  }
}
