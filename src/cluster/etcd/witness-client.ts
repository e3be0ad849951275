/**
 * An object store in a range of etcd keys. It holds the files of a partition's witness, and only the partition's leader
 * changes it.
 */
import { Buffer } from 'node:buffer';
import { isErrno, OperatingError } from '../../base/errors.js';
import type { ListedObject, ListedPage, StoreListOptions, ObjectClient } from '../../data/disk/object/object-client.js';
import {
  textPrefixEnd,
  type RevisionCondition,
  type KeyValueStore,
  type KeyValueOperation,
  type KeyValueOutcome,
} from '../api/key-value.js';
import { witnessPrefix } from '../api/keys.js';

/** etcd's default limit on the operations of a transaction is 128. */
const DELETIONS_MAX = 100;
/** A write whose outcome is unknown is repeated this often, usually with another member of etcd. */
const WRITE_ATTEMPTS_MAX = 3;

/** Runs a transaction under a guard, as `PartitionLeadership.transact` does. */
export type GuardedWrite = (
  operations: readonly KeyValueOperation[],
  conditions?: readonly RevisionCondition[],
) => Promise<KeyValueOutcome>;

export const witnessAddress = (cluster: string, partition: number): string =>
  `etcd://${cluster}/partition-${partition}`;

export class WitnessClient implements ObjectClient {
  readonly address: string;
  readonly #kv: KeyValueStore;
  readonly #prefix: string;
  readonly #write: GuardedWrite | undefined;

  /** @param write omitted for a client that only reads */
  constructor(kv: KeyValueStore, cluster: string, partition: number, write?: GuardedWrite) {
    this.address = witnessAddress(cluster, partition);
    this.#kv = kv;
    this.#prefix = witnessPrefix(partition);
    this.#write = write;
  }

  async create(key: string, content: readonly Uint8Array[]): Promise<void> {
    const value = Buffer.concat(content);
    const { succeeded } = await this.#change(
      [{ put: this.#prefix + key, value }],
      [{ key: this.#prefix + key, createRevision: 0 }],
    );
    if (!succeeded && !(await this.read(key)).equals(value)) {
      throw new OperatingError('EEXIST', `the object ${key} already exists`, { disk: this.address });
    }
  }

  async read(key: string, range?: { readonly offset: number; readonly bytes: number }): Promise<Buffer> {
    const found = (await this.#kv.transact([], [{ get: this.#prefix + key }])).values[0]?.[0];
    if (found === undefined) throw new OperatingError('ENOENT', `there is no object ${key}`, { disk: this.address });
    return range === undefined ? found.value : found.value.subarray(range.offset, range.offset + range.bytes);
  }

  async delete(keys: readonly string[]): Promise<void> {
    const deletions = [...new Set(keys)].map((key) => ({ delete: this.#prefix + key }));
    for (let at = 0; at < deletions.length; at += DELETIONS_MAX) {
      await this.#change(deletions.slice(at, at + DELETIONS_MAX));
    }
  }

  /** A witness has only a few small objects, so all that match are read. */
  async list({
    prefix,
    delimited = false,
    after = '',
    token = '',
    limit = 1000,
  }: StoreListOptions): Promise<ListedPage> {
    const [all = []] = (await this.#kv.transact([], [{ get: this.#prefix + prefix, end: this.#endOf(prefix) }])).values;
    const objects: ListedObject[] = [];
    const prefixes: string[] = [];
    let last = token;
    for (const { key: full, value } of all) {
      const key = full.slice(this.#prefix.length);
      const slash = delimited ? key.indexOf('/', prefix.length) : -1;
      const name = slash < 0 ? key : key.slice(0, slash + 1);
      if (!key.startsWith(prefix) || key <= after || name <= last) continue;
      if (objects.length + prefixes.length === limit) return { objects, prefixes, next: last };
      if (slash < 0) objects.push({ key, bytes: value.length });
      else prefixes.push(name);
      last = name;
    }
    return { objects, prefixes, next: undefined };
  }

  close(): void {
    // The connection to etcd belongs to the caller.
  }

  #endOf(prefix: string): string {
    return textPrefixEnd(this.#prefix + prefix.slice(0, prefix.lastIndexOf('/') + 1));
  }

  async #change(
    operations: readonly KeyValueOperation[],
    conditions?: readonly RevisionCondition[],
  ): Promise<KeyValueOutcome> {
    if (this.#write === undefined) {
      throw new OperatingError('EROFS', "only the partition's leader may write", { disk: this.address });
    }
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#write(operations, conditions);
      } catch (thrown) {
        if (!isErrno(thrown, 'ENOTCONN') || attempt === WRITE_ATTEMPTS_MAX) throw thrown;
      }
    }
  }
}
