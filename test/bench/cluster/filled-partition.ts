/**
 * Fills a partition with small objects, many in each transaction, and keeps its etcd keys, stores and replica in a
 * folder.
 */
import { randomBytes, randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { cp, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { deserialize, serialize } from 'node:v8';
import { must } from '../../../src/base/assert.js';
import { textPrefixEnd } from '../../../src/cluster/api/key-value.js';
import { partitionPrefix } from '../../../src/cluster/api/keys.js';
import { dueMerges } from '../../../src/cluster/log/run-chains.js';
import type { PoolDefinition } from '../../../src/pool/config/pool-definition.js';
import { encodeExtent } from '../../../src/metadata/index/schema/extent-row.js';
import { changedInode, draftInode, ROOT_INO } from '../../../src/metadata/index/schema/inode-row.js';
import { extentKey } from '../../../src/metadata/index/schema/tables.js';
import type { Pool } from '../../../src/pool/pool.js';
import { md5 } from '../../engine/objects/fixture.js';
import { TestEtcd } from '../../support/cluster/etcd.js';
import { putObject, TestPartition } from '../../support/cluster/partition.js';
import { sleep, type Teardown } from '../../support/pool.js';

export const OBJECT_BYTES = 16;
export const FOLDERS = 100;
const TRANSACTION_OBJECTS = 500;
const OPTIONS = { name: 'growth', workingFailed: () => undefined };
const START = partitionPrefix(0);
const END = textPrefixEnd(partitionPrefix(0));

export interface Filling {
  readonly objects: number;
  /**
   * The increments are as large as possible. Otherwise each transaction gets one, as a leader writes them at 250 PUTs a
   * second.
   */
  readonly bulk: boolean;
}

interface Kept {
  readonly definition: PoolDefinition;
  readonly keys: readonly { readonly key: string; readonly value: Uint8Array }[];
  readonly stores: readonly (readonly [string, Map<string, Buffer>])[];
  readonly fillBytes: number;
}

/** Counts the bytes that the stores receive for checkpoints from now on. */
export function meterCheckpoints({ stores }: TestPartition): () => number {
  let bytes = 0;
  for (const { objects } of stores.all.values()) {
    const set = objects.set.bind(objects);
    objects.set = (key, value) => {
      if (key.startsWith('checkpoints/')) bytes += value.length;
      return set(key, value);
    };
  }
  return () => bytes;
}

/** Writes an increment, and waits for the merges that are due. */
export async function settleCheckpoint(partition: TestPartition, pool: Pool): Promise<void> {
  await pool.log.external?.renewCheckpoint();
  while (dueMerges((await partition.checkpoint()).runs, Date.now() / 1000).length > 0) await sleep(200);
}

/** The first object is a real PUT, and the others get rows like its own. */
async function fillFolder(pool: Pool, folder: string, count: number, bulk: boolean): Promise<void> {
  const { metadataStore } = pool.namespace;
  await putObject(pool, `${folder}/first`, randomBytes(OBJECT_BYTES));
  let entry = { ino: ROOT_INO, type: 0 };
  for (const name of ['photos', folder, 'first']) {
    entry = must(await metadataStore.dirent(entry.ino, name), 'it was written');
  }
  const model = must(await metadataStore.inode(entry.ino), 'it was written');
  for (let left = count - 1; left > 0; left -= TRANSACTION_OBJECTS) {
    const added = Math.min(left, TRANSACTION_OBJECTS);
    await metadataStore.change(async (change) => {
      const parent = must(await change.inode(model.parent), 'it has a name');
      const contents = randomBytes(added * OBJECT_BYTES);
      for (let at = 0; at < added; at++) {
        const ino = change.newIno();
        const cookie = parent.nextCookie + at;
        const data = contents.subarray(at * OBJECT_BYTES, (at + 1) * OBJECT_BYTES);
        change.putInode(Object.assign(draftInode(model), { ino, cookie, etag: md5(data) }));
        change.putDirent(parent.ino, `${randomUUID()}.jpg`, { ino, type: entry.type, cookie });
        change.put(
          extentKey(ino, model.generation, 0),
          encodeExtent({ kind: 'inline', offset: 0, bytes: OBJECT_BYTES, data }),
        );
      }
      change.putInode(changedInode(parent, { size: parent.size + added, nextCookie: parent.nextCookie + added }));
      change.count(added, added * OBJECT_BYTES);
    });
    await pool.index.durable();
    if (!bulk) await pool.log.external?.renewCheckpoint();
  }
}

async function fill(t: Teardown, { objects, bulk }: Filling, folder: string): Promise<void> {
  const partition = await TestPartition.create(t, await TestEtcd.start(t), OPTIONS);
  const written = meterCheckpoints(partition);
  const pool = await partition.lead('a');
  for (let number = 0; number < FOLDERS; number++) await fillFolder(pool, `folder-${number}`, objects / FOLDERS, bulk);
  await settleCheckpoint(partition, pool);
  await pool.close();
  const [keys = []] = (await partition.kv.transact([], [{ get: START, end: END }])).values;
  const stores = [...partition.stores.all].map(([address, store]) => [address, new Map(store.objects)] as const);
  await cp(partition.folders('a').state, join(folder, 'state'), { recursive: true });
  await writeFile(
    join(folder, 'kept'),
    serialize({ definition: partition.definition, keys, stores, fillBytes: written() } satisfies Kept),
  );
  await partition.etcd.stop();
}

/**
 * Returns a partition of which the nodes a and b have replicas, and the bytes that its checkpoints and all their merges
 * took while it was filled.
 * @param folder is filled only if no earlier run has done that
 */
export async function filledPartition(t: Teardown, filling: Filling, folder: string): Promise<[TestPartition, number]> {
  if (!existsSync(join(folder, 'kept'))) await fill(t, filling, folder);
  const { definition, keys, stores, fillBytes } = deserialize(await readFile(join(folder, 'kept'))) as Kept;
  const partition = await TestPartition.create(t, await TestEtcd.start(t), OPTIONS);
  partition.definition = { ...definition, cluster: must(partition.definition.cluster, 'it is a partition') };
  await partition.kv.transact([], [{ delete: START, end: END }]);
  for (const { key, value } of keys) await partition.kv.transact([], [{ put: key, value }]);
  partition.stores.all.clear();
  for (const [address, kept] of stores) {
    for (const [key, value] of kept) partition.stores.at(address).objects.set(key, value);
  }
  for (const node of ['a', 'b']) await cp(join(folder, 'state'), partition.folders(node).state, { recursive: true });
  return [partition, fillBytes];
}
