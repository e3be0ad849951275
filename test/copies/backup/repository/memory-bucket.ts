/**
 * A bucket in memory. It can be full, keep versions and retain them, and a client can die at any request, before or
 * after its effect.
 */
import { must } from '../../../../src/base/assert.js';
import { OperatingError } from '../../../../src/base/errors.js';
import type { BucketProtection, VersionedClient } from '../../../../src/data/disk/s3/versioned-client.js';

interface Version {
  readonly id: string;
  /** Undefined for a delete marker. */
  content: Buffer | undefined;
  retainedUntilSeconds: number;
}

export class MemoryBucket {
  /** The versions of each key, oldest first. */
  readonly objects = new Map<string, Version[]>();
  readonly requests: string[] = [];
  capacityBytes = Infinity;
  nowSeconds = 1_800_000_000;
  /** Small pages show mistakes at their borders. */
  pageKeys = 7;
  /** Runs before each request, and may delay or fail it. */
  onRequest: (request: string, readBytes?: number) => Promise<void> | void = () => undefined;
  /** Runs after the effect of each request, and may fail it. */
  onAnswer: (request: string) => void = () => undefined;
  /** The listings leave these keys out. */
  readonly hidden = new Set<string>();
  #versions = 0;

  constructor(readonly protection: BucketProtection = { isVersioned: false, hasLock: false }) {}

  copy(): MemoryBucket {
    const copy = new MemoryBucket(this.protection);
    for (const [key, versions] of this.objects) {
      copy.objects.set(
        key,
        versions.map((version) => ({ ...version })),
      );
    }
    copy.nowSeconds = this.nowSeconds;
    copy.#versions = this.#versions;
    return copy;
  }

  /** Changes one bit of an object in place. */
  rot(key: string, offset = -1): void {
    const version = must(this.objects.get(key)?.[0], key);
    const content = Buffer.from(version.content ?? '');
    version.content = content;
    const at = offset < 0 ? content.length + offset : offset;
    content.writeUInt8(content.readUInt8(at) ^ 1, at);
  }

  /** Changes the content of an object as a failing disk does, without a new version or time. */
  alter(key: string, change: (content: Buffer) => Buffer): void {
    const version = must(this.objects.get(key)?.[0], key);
    version.content = change(Buffer.from(version.content ?? ''));
  }

  keys(prefix = ''): string[] {
    return [...this.objects.keys()].filter((key) => key.startsWith(prefix)).sort();
  }

  bytes(prefix = ''): number {
    return this.keys(prefix).reduce(
      (sum, key) => sum + (this.objects.get(key) ?? []).reduce((n, each) => n + (each.content?.length ?? 0), 0),
      0,
    );
  }

  get(key: string): Buffer | undefined {
    return this.objects.get(key)?.at(-1)?.content;
  }

  /** Writes or deletes without a condition or a version id. */
  set(key: string, content: Buffer | undefined): void {
    const { isVersioned, retention } = this.protection;
    const retainedUntilSeconds = content === undefined ? 0 : this.nowSeconds + (retention?.seconds ?? -1);
    const older = isVersioned ? (this.objects.get(key) ?? []) : [];
    if (content === undefined && !isVersioned) {
      this.objects.delete(key);
    } else {
      this.#versions++;
      this.objects.set(key, [...older, { id: String(this.#versions), content, retainedUntilSeconds }]);
    }
  }

  /** Deletes the versions of a key that are not retained. Returns false if one is left. */
  purge(key: string, id?: string): boolean {
    const isMeant = (version: Version): boolean => id === undefined || version.id === id;
    const left = (this.objects.get(key) ?? []).filter(
      (version) => !isMeant(version) || version.retainedUntilSeconds > this.nowSeconds,
    );
    if (left.length === 0) this.objects.delete(key);
    else this.objects.set(key, left);
    return !left.some(isMeant);
  }

  /** @param lifeRequests the client dies at this request. Half a request has its effect, but gets no answer. */
  client(lifeRequests = Infinity): VersionedClient {
    let left = lifeRequests;
    const request = async <T>(name: string, effect: () => T, readBytes?: number): Promise<T> => {
      await this.onRequest(name, readBytes);
      await new Promise(setImmediate);
      const life = left--;
      const result = life > 0 ? effect() : undefined;
      if (life < 1) throw new OperatingError('ENOTCONN', 'the client has died');
      this.requests.push(name);
      this.onAnswer(name);
      return result as T;
    };
    const versionsOf = (prefix: string) =>
      this.keys(prefix).flatMap((key) =>
        (this.objects.get(key) ?? [])
          .toReversed()
          .map(({ id, content }) => ({ key, version: id, bytes: content?.length ?? 0, isMarker: !content })),
      );
    return {
      address: 'memory',
      close: () => void (left = 0),
      create: async (key, pieces, options) => {
        const content = Buffer.concat(pieces);
        await options?.pace?.(content.length);
        await request(`PUT ${key}`, () => {
          if (this.get(key) !== undefined) throw new OperatingError('EEXIST', 'the key is taken');
          if (this.capacityBytes < Infinity && this.bytes() + content.length > this.capacityBytes) {
            throw new OperatingError('ENOSPC', 'the store is full');
          }
          this.set(key, content);
        });
      },
      read: (key, { offset, bytes } = { offset: 0, bytes: Infinity }, _, version) =>
        request(
          `GET ${key}`,
          () => {
            const content =
              version === undefined ? this.get(key) : this.objects.get(key)?.find(({ id }) => id === version)?.content;
            if (content === undefined) throw new OperatingError('ENOENT', 'no such object');
            return Buffer.from(content.subarray(offset, offset + bytes));
          },
          bytes,
        ),
      delete: (keys) => request(`DELETE ${keys.join()}`, () => keys.forEach((key) => this.set(key, undefined))),
      list: ({ prefix, token = '' }) =>
        request(`LIST ${prefix}`, () => {
          const keys = this.keys(prefix).filter(
            (key) => key > token && !this.hidden.has(key) && this.get(key) !== undefined,
          );
          const objects = keys.slice(0, this.pageKeys).map((key) => ({
            key,
            bytes: this.get(key)?.length ?? 0,
            modifiedMs: Number(this.objects.get(key)?.at(-1)?.id),
          }));
          return { objects, prefixes: [], next: keys.length > this.pageKeys ? objects.at(-1)?.key : undefined };
        }),
      versions: {
        protection: async () => this.protection,
        list: (prefix, from) =>
          request(`LIST ${prefix}`, () => {
            const all = versionsOf(prefix).filter(
              ({ key, version }) =>
                !from || key > from.key || (key === from.key && Number(version) < Number(from.version)),
            );
            const versions = all.slice(0, this.pageKeys);
            return { versions, next: all.length > this.pageKeys ? versions.at(-1) : undefined };
          }),
        delete: (key, id) =>
          request(`DELETE ${key}`, () => {
            if (!this.purge(key, id)) throw new OperatingError('EACCES', 'the version is retained');
          }),
        retain: (key, id, _, untilSeconds) =>
          request(`RETAIN ${key}`, () => {
            const version = this.objects.get(key)?.find((each) => each.id === id);
            if (version !== undefined) {
              version.retainedUntilSeconds = Math.max(version.retainedUntilSeconds, untilSeconds);
            }
          }),
      },
    };
  }
}
