/**
 * Tracks the states that a versioned bucket may have, and compares the pool with them (I12). A call that fails or gets
 * no answer may or may not have taken effect, and a crash may undo what is not durable. A listing ends the version that
 * is being written and makes it durable, so the client lists only when it needs to.
 */
import { must } from '../../../src/base/assert.js';
import type { Awaitable } from '../../../src/base/async/awaitable.js';
import { toMs } from '../../../src/engine/namespace/api/locks.js';
import type { Bucket, VersionId, VersionListing } from '../../../src/engine/namespace/api/object-store.js';
import type { PoolNamespace } from '../../../src/engine/filesystem/pool-namespace.js';
import { expect } from '../violation.js';
import { Session } from './session.js';
import * as model from './version-model.js';

const HOUR_MS = 3_600_000;

export interface Change<T> {
  /** It must use the given namespace, because it keeps running in a process that was taken over. */
  readonly work: (namespace: PoolNamespace, bucket: Bucket) => Awaitable<T>;
  /** The states that a success may leave. By default nothing changes. */
  readonly outcomes?: readonly model.BucketState[];
  /** The further states that a failure or a crash may leave. */
  readonly partial?: readonly model.BucketState[];
  /** Returns true if a lock forbids the change at that time, or undefined if both answers are right. */
  readonly isForbidden?: (nowMs: number) => boolean | undefined;
  /** True if a success makes this change and all earlier ones durable. */
  readonly isDurable?: boolean;
}

export class VersionSession extends Session {
  /** The states that the bucket may have now, the most likely one last. */
  #possible: readonly model.BucketState[] = [];
  /** The states to which a crash may return. */
  readonly #undurable = new Set<model.BucketState>();
  /** What each id denoted when it was first shown. */
  readonly #shown = new Map<VersionId, { readonly key: string; readonly content: Buffer | undefined }>();
  /** The shown ids that the client has not tried to delete. */
  protected readonly promised = new Set<VersionId>();

  protected get bucket(): Bucket {
    return must(this.namespace.objects.buckets.get(this.name), 'the bucket was acknowledged');
  }

  protected get nowMs(): number {
    return toMs(must(this.world.process, 'a running process').clock.now());
  }

  protected assume(state: model.BucketState): void {
    this.#possible = [state];
  }

  override disconnect(): void {
    super.disconnect();
    this.#possible = [...new Set([...this.#undurable, ...this.#possible])];
  }

  /** Returns the present state. It asks the pool if the model allows several. */
  protected async state(): Promise<model.BucketState> {
    const [only, other] = this.#possible;
    return only !== undefined && other === undefined ? only : this.observe(true);
  }

  /** Returns the present state with all ids. */
  protected async stateWithIds(): Promise<model.BucketState> {
    const state = await this.state();
    return [...state.keys.values()].flat().some(({ id }) => id === undefined) ? this.observe(false) : state;
  }

  /** Makes a change, and judges the answer. Returns undefined if the change failed or was refused. */
  protected async change<T>(what: string, change: Change<T>): Promise<{ value: T } | undefined> {
    const before = this.#possible;
    const { work, outcomes = before, partial = [], isForbidden = () => false } = change;
    const mayBeRefused = isForbidden(this.nowMs) !== false;
    this.#possible = [...new Set([...before, ...partial, ...outcomes])];
    for (const state of this.#possible) this.#undurable.add(state);
    const { value, error } = await this.call(() => work(this.namespace, this.bucket));
    if (error?.code === 'EPERM') {
      expect(mayBeRefused, 'I12 history', `${this.name}: ${what} is refused without a lock in force: ${error.message}`);
      this.#possible = before;
      this.world.count(`refused by a lock: ${what}`);
    } else if (error !== undefined) {
      this.excuse(error, `versions:${what}`);
    }
    if (error !== undefined) return undefined;
    expect(isForbidden(this.nowMs) !== true, 'I12 history', `${this.name}: ${what} succeeds despite a lock`);
    this.#possible = outcomes;
    if (change.isDurable === true) this.#undurable.clear();
    this.world.count(`versions: ${what}`);
    return { value };
  }

  /** Records the id that an acknowledged change has given to the latest version of a key. */
  protected acknowledged(key: string, id: VersionId | undefined): void {
    const state = must(this.#possible[0], 'the change had one outcome');
    const [latest] = model.versionsOf(state, key);
    if (latest === undefined || latest.id === 0) return;
    expect(id !== undefined && id !== 0, 'I12 history', `${this.name}: a new version of "${key}" has no id`);
    this.#promise(id, key, latest.content);
    this.assume(model.withLatest(state, key, { id }));
  }

  #promise(id: VersionId, key: string, content: Buffer | undefined): void {
    const first = this.#shown.get(id) ?? { key, content };
    const isSame =
      first.key === key &&
      (content === undefined ? first.content === undefined : first.content?.equals(content) === true);
    expect(isSame, 'I12 history', `${this.name}: the id ${id} denotes two contents`);
    this.#shown.set(id, first);
    if (id !== 0) this.promised.add(id);
  }

  /**
   * Finds the state that the bucket has, and learns its ids.
   * @param reads true to compare the content and the lock of each version too
   */
  protected async observe(reads: boolean): Promise<model.BucketState> {
    const { head } = this;
    const found = await this.#find(reads || this.#possible.length > 1);
    const ids = new Set([...found.keys.values()].flat().map(({ id }) => id));
    for (const id of this.promised) {
      expect(
        ids.has(id),
        'I12 history',
        `${this.name}: version ${id} of "${this.#shown.get(id)?.key}" was shown, and is lost`,
      );
    }
    const { nowMs } = this;
    const differences = this.#possible.map((state) => model.differenceOf(state, found, nowMs));
    let state = this.#possible[differences.lastIndexOf(undefined)];
    expect(
      state !== undefined,
      'I12 history',
      () => `${this.name}: ${[...new Set(differences.toReversed())].join('; or ')}`,
    );
    // A pool in which nothing can become durable still answers reads, and cannot keep its promise then.
    const isPromised = !this.troubled || must(this.world.process?.log, 'an open log').durablePosition >= head;
    this.#undurable.add(state);
    for (const [key, listed] of found.keys) {
      const versions = model
        .versionsOf(state, key)
        .map((version, at) => ({ ...version, id: listed[at]?.id, isNew: false }));
      for (const { id = 0, content } of versions) {
        if (isPromised && id !== 0) this.#promise(id, key, content);
      }
      state = model.withVersions(state, key, versions);
    }
    this.assume(state);
    this.world.count(`versions: ${reads ? 'compared' : 'listed'}`);
    return state;
  }

  async #find(reads: boolean): Promise<model.FoundBucket> {
    const { bucket } = this;
    const { versions } = this.namespace.objects;
    const keys = new Map<string, model.FoundVersion[]>();
    const limit = 2 + (this.world.seed % 9);
    for (let next: VersionListing['next'] = { key: '', version: undefined }; next !== undefined;) {
      const options = { prefix: '', delimiter: '', after: next.key, afterVersion: next.version, limit };
      const page: VersionListing = await this.must(() => versions.list(bucket, options));
      for (const item of page.versions) {
        const { key, version: id } = item;
        const earlier = keys.get(key) ?? [];
        const isInPlace = item.isLatest === (earlier.length === 0) && earlier.every((version) => version.id !== id);
        expect(isInPlace, 'I12 history', `${this.name}: version ${id} of "${key}" is listed in the wrong place`);
        const read = reads && !item.isMarker && { read: await this.#read(key, id) };
        keys.set(key, [...earlier, { id, size: item.isMarker ? undefined : item.size, ...read }]);
      }
      ({ next } = page);
    }
    return { versioning: bucket.versioning, hasDefaultRetention: bucket.defaultRetention !== undefined, keys };
  }

  #read(key: string, id: VersionId): Promise<NonNullable<model.FoundVersion['read']>> {
    const { bucket, nowMs } = this;
    return this.must(async () => {
      const reader = await this.namespace.objects.open(bucket, key, id);
      expect(
        reader !== undefined,
        'I12 history',
        `${this.name}: version ${id} of "${key}" is listed, but cannot be opened`,
      );
      const pieces: Buffer[] = [];
      try {
        for await (const piece of reader.read(0, reader.info.size)) pieces.push(Buffer.from(piece));
      } finally {
        await reader.close();
      }
      const { retention, legalHold } = reader.info.lock;
      const isDefault = retention !== undefined && retention.untilMs > nowMs + HOUR_MS;
      return {
        content: Buffer.concat(pieces),
        lock: { retention: isDefault ? { ...retention, untilMs: Infinity } : retention, legalHold },
      };
    });
  }
}
