/** Loaded into the processes of a node. It appends each creation and deletion in a store to a file, when the request is made. */
import { appendFileSync } from 'node:fs';
import { S3ObjectClient } from '../../../../src/disk/s3/s3-client.js';

export interface StoreChange {
  readonly pid: number;
  /** By the machine's clock. */
  readonly atMs: number;
  readonly kind: 'create' | 'delete';
  /** The store's address and the key. */
  readonly objects: readonly string[];
}

function note(kind: StoreChange['kind'], address: string, keys: readonly string[]): void {
  const change: StoreChange = { pid: process.pid, atMs: Date.now(), kind, objects: keys.map((key) => `${address} ${key}`) };
  appendFileSync(process.env.OSTRAKA_TEST_STORE_LOG ?? '', `${JSON.stringify(change)}\n`);
}

// eslint-disable-next-line @typescript-eslint/unbound-method -- They are called with their object below.
const { create, delete: remove } = S3ObjectClient.prototype;
S3ObjectClient.prototype.create = function (key, content) {
  note('create', this.address, [key]);
  return create.call(this, key, content);
};
S3ObjectClient.prototype.delete = function (keys) {
  note('delete', this.address, keys);
  return remove.call(this, keys);
};
