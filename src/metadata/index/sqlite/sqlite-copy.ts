/** A verified copy of the working replica, in the same directory, from which durable replicas are rebuilt. */
import { rm } from 'node:fs/promises';
import type { LogPoint, WorkingCopy } from '../../quorum/api/state-machine.js';
import type { ReplicaClient } from './replica-threads.js';

export class SqliteCopy implements WorkingCopy {
  readonly point: LogPoint;
  readonly #path: string;

  constructor(path: string, point: LogPoint) {
    this.#path = path;
    this.point = point;
  }

  lend<T>(use: (path: string) => Promise<T>): Promise<T> {
    return use(this.#path);
  }
}

/**
 * Copies the file at `from` as of one commit, lends the copy to `use`, and removes it. The file may be written in the
 * meantime. The copy is on the system disk, so a hung voter never keeps the working replica's write-ahead log from
 * being reset.
 * @param worker is ended by this call
 */
export async function withReplicaCopy<T>(
  from: string,
  worker: ReplicaClient,
  use: (copy: SqliteCopy) => Promise<T>,
): Promise<T> {
  const to = `${from}.copy`;
  try {
    const point = await worker.request<'copy'>({ kind: 'copy', from, to, pages: true }).finally(() => worker.end());
    return await use(new SqliteCopy(to, point));
  } finally {
    for (const suffix of ['', '-journal']) await rm(to + suffix, { force: true });
  }
}
