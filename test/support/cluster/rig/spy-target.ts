/**
 * Loaded into the processes of a node. It notes each creation and deletion in a store as it begins, and each direct
 * transfer as it ends.
 */
import { appendFileSync } from 'node:fs';
import { S3ObjectClient } from '../../../../src/data/disk/s3/s3-client.js';
import { S3Meters } from '../../../../src/admin/monitoring/metrics/s3-meters.js';

export interface StoreChange {
  readonly pid: number;
  /** By the machine's clock. */
  readonly atMs: number;
  readonly kind: 'create' | 'delete' | 'direct-write' | 'direct-read';
  /** The store's address and the key. */
  readonly objects: readonly string[];
}

function note(kind: StoreChange['kind'], address: string, keys: readonly string[]): void {
  const change: StoreChange = {
    pid: process.pid,
    atMs: Date.now(),
    kind,
    objects: keys.map((key) => `${address} ${key}`),
  };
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

// eslint-disable-next-line @typescript-eslint/unbound-method -- It is called with its object below.
const { record } = S3Meters.prototype;
S3Meters.prototype.record = function (request) {
  const { method, status, complete, notes } = request;
  if (status < 300 && complete && (notes.directBytes ?? 0) > 0) {
    note(method === 'GET' ? 'direct-read' : 'direct-write', '', []);
  }
  record.call(this, request);
};
