/** Connects in-memory pools as the partitions of a cluster, so that they can lend each other blobs. */
import { must } from '../../../../src/base/assert.js';
import { extentRange } from '../../../../src/metadata/index/schema/tables.js';
import type { LoanCall, LoanPeers } from '../../../../src/engine/namespace/api/loans.js';
import { extentOfRow, putExtent } from '../../../../src/engine/namespace/content/content.js';
import type { PoolNamespace } from '../../../../src/engine/filesystem/pool-namespace.js';
import { collect, contentOf, ROOT, writeFile, type Pool } from '../../namespace/fixture.js';

interface Partition {
  readonly namespace: PoolNamespace;
  readonly peers?: Partial<LoanPeers>;
}

/** Carries a call. It may fail, or use `deliver` late or several times. */
export type Network = (
  deliver: () => Promise<unknown>,
  call: { from: number; to: number; name: string },
) => Promise<unknown>;

/**
 * Each pool's index in the array is its partition. After replacing an element, call this again. Nothing runs in the
 * background.
 */
export function connectLoans(pools: readonly Partition[], network: Network = (deliver) => deliver()): void {
  pools.forEach(({ namespace, peers }, from) => {
    const call: LoanCall = (to, name, argument) => {
      const deliver = async (): Promise<unknown> => {
        const { loans, metadataStore } = must(pools[to], 'the partition exists').namespace;
        const answer = await loans.service[name](structuredClone(argument) as never);
        if (name !== 'read') await metadataStore.index.durable();
        return structuredClone(answer);
      };
      return network(deliver, { from, to, name }) as Promise<never>;
    };
    namespace.loans.connect({
      partition: from,
      partitions: () => [...pools.keys()],
      call,
      proveLoss: () => Promise.resolve('none'),
      ...peers,
    });
  });
}

/** Returns all unused loans, and frees all that can be freed. */
export async function settleLoans(pools: readonly Pool[]): Promise<void> {
  for (const pool of pools) {
    await pool.namespace.idle();
    await collect(pool);
    await pool.namespace.loans.settle();
  }
  for (const pool of pools) await collect(pool);
}

export async function inoOf({ namespace }: Partition, name: string): Promise<number> {
  return must(await namespace.metadataStore.dirent(ROOT, name), `${name} exists`).ino;
}

export const readFile = async (pool: Partition, name: string): Promise<Buffer> =>
  contentOf(pool.namespace, await inoOf(pool, name));

/** Gives partition `to` a file with the extents of one in partition `from`, as a move does. Returns the lenders. */
export async function shareFile(
  pools: readonly Partition[],
  from: number,
  to: number,
  name: string,
  newName = name,
): Promise<number[]> {
  const source = must(pools[from], 'the source').namespace;
  const target = must(pools[to], 'the target').namespace;
  const sourceIno = await inoOf({ namespace: source }, name);
  const { value: file } = await source.metadataStore.change(async (change) => {
    const row = must(await change.inode(sourceIno), 'the file exists');
    const extents = (await change.scan(extentRange(row.ino, row.generation, 0, undefined, 1000))).map(extentOfRow);
    const blobs = extents.flatMap((extent) => (extent.kind === 'blob' ? extent.blob : []));
    return { row, extents, blobs, held: await source.loans.hold(change, blobs) };
  });
  const borrowed = await target.loans.borrow(from, file.blobs).finally(() => file.held.close());
  try {
    const ino = await writeFile(target, ROOT, newName, Buffer.alloc(0));
    await target.metadataStore.change(async (change) => {
      const row = must(await change.inode(ino), 'the new file exists');
      for (const old of file.extents) {
        const extent = old.kind === 'blob' ? { ...old, blob: must(borrowed.local.get(old.blob), 'a local id') } : old;
        putExtent(change, row, extent);
      }
      change.putInode({ ...row, size: file.row.size, allocatedBytes: file.row.allocatedBytes });
      change.count(0, file.row.allocatedBytes);
    });
  } finally {
    await borrowed.close();
  }
  return [...borrowed.lenders];
}
