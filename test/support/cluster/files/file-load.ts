/** Runs random operations on shared files through the mounts of a rig's hosts and through S3, until it is stopped. */
import { join } from 'node:path';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { must } from '../../../../src/base/assert.js';
import { sleep, until } from '../../pool.js';
import type { Host, Rig } from '../rig/rig.js';
import { codeOf, MountClient, ObjectClient, type Operations } from './file-clients.js';
import { FileHistory } from './file-history.js';
import { FileProcess } from './file-process.js';

const OPERATIONS_PER_CLIENT_MAX = 50_000;
/** The clients of each mount. One that waits for a lock does nothing else, so those are separate. */
const ROLES = ['files', 'files', 'locks'] as const;

export const mountpointOf = ({ folder }: Host): string => join(folder, 'mnt');

/** An operation on a mount that has failed. */
export interface Failure {
  readonly host: Host;
  readonly code: string;
  readonly message: string;
}

interface Worker {
  /** The S3 client has none. */
  readonly host?: Host;
  readonly role: string;
  readonly client?: MountClient;
  readonly operations: Operations;
  done: number;
  mustReopen?: boolean;
}

export class FileLoad {
  readonly history = new FileHistory();
  /** How often each operation has succeeded. */
  readonly counts: Record<string, number> = {};
  readonly failures: Failure[] = [];
  readonly #workers: Worker[] = [];
  readonly #processes: FileProcess[] = [];
  #running: Promise<void>[] = [];
  #isStopped = false;

  constructor(rig: Rig) {
    const bucket = must(rig.buckets[0], 'the rig has a bucket');
    for (const host of rig.hosts) {
      for (const role of ROLES) {
        const process = new FileProcess(rig.root);
        this.#processes.push(process);
        const random = seededRandom(this.#processes.length);
        const client = new MountClient(host.name, this.history, random, process, join(mountpointOf(host), bucket));
        const operations = role === 'files' ? client.fileOperations : client.lockOperations;
        this.#workers.push({ host, role, client, operations, done: 0 });
      }
    }
    const { operations } = new ObjectClient(this.history, seededRandom(99), rig.clients(), bucket);
    this.#workers.push({ role: 'S3', operations, done: 0 });
  }

  async start(): Promise<void> {
    await this.#workers[0]?.client?.prepare();
    this.#running = this.#workers.map((worker, index) => this.#run(worker, index));
  }

  /** Waits until every client has completed so many further operations. */
  progress(operations: number): Promise<void> {
    return this.#progress(this.#workers, operations);
  }

  /** Works like `progress` for the mounts of the other hosts. Their locks may have to wait for this one. */
  progressWithout(absent: Host, operations: number): Promise<void> {
    const workers = this.#workers.filter(({ host, role }) => host !== absent && role === 'files');
    return this.#progress(workers, operations);
  }

  /** Makes the clients of a host close their files, which stay unusable once it has lost locks. */
  reopenFiles(host: Host): void {
    for (const worker of this.#workers) worker.mustReopen ||= worker.host === host;
  }

  /** Ends the load, and reads all files once more through each mount. */
  async finish(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#running);
    for (const { client } of this.#workers) await client?.readAll();
    for (const { client } of this.#workers) await client?.closeAll();
  }

  kill(): void {
    this.#isStopped = true;
    for (const process of this.#processes) process.kill();
  }

  async #progress(workers: readonly Worker[], operations: number): Promise<void> {
    const goals = workers.map(({ done }) => done + operations);
    const hasArrived = async (): Promise<boolean> => {
      const late = workers.filter(({ done }, index) => done < (goals[index] ?? 0));
      if (late.length === 0) return true;
      const names = late.map(({ host, role }) => `${host?.name ?? ''} ${role}`);
      throw new Error(JSON.stringify({ names, failures: this.failures.slice(-3).map(({ message }) => message) }));
    };
    await until('the clients make progress', hasArrived, 200_000, 100);
  }

  async #run(worker: Worker, index: number): Promise<void> {
    const { host, client } = worker;
    const random = seededRandom(100 + index);
    const operations = Object.entries(worker.operations);
    for (let round = 0; round < OPERATIONS_PER_CLIENT_MAX && !this.#isStopped; round++) {
      const [name, operation] = must(operations[random.below(operations.length)], 'it is in range');
      if (worker.mustReopen === true) await client?.closeAll();
      worker.mustReopen = false;
      try {
        await operation();
        worker.done++;
        this.counts[name] = (this.counts[name] ?? 0) + 1;
      } catch (error) {
        // An S3 request may fail during a fault, but no key that is read is ever missing.
        if (host !== undefined) this.failures.push({ host, code: codeOf(error), message: `${name}: ${String(error)}` });
        else if (String(error).includes('NoSuchKey')) this.history.fault(`${name}: ${String(error)}`);
        await client?.closeAll();
        await sleep(300);
      }
      await sleep(random.below(40));
    }
  }
}
