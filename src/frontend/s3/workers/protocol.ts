/** What the daemon and a worker say to each other besides the calls of the store, and how their messages travel. */
import { errnoName, OperatingError } from '../../../base/errors.js';
import type { Log } from '../../../base/log.js';
import { nativeIo } from '../../../base/native/native-io.js';
import type { DraftSizes } from '../../../engine/namespace/api/draft-sizes.js';
import type { S3Limits } from '../api/load.js';
import type { S3ServerOptions } from '../api/server.js';
import type { TlsKeyPair, SharedServing } from '../api/shared-load.js';
import { SLAB_BYTES } from '../remote/limits.js';
import type { Slabs } from '../remote/shared-memory.js';
import type { PackedRequest } from './ended-request.js';

/** The descriptors that a worker inherits. */
export const DESCRIPTORS = { channel: 3, listener: 4, tables: 5, slabs: 6 } as const;

/** All that a worker needs to serve. */
export interface WorkerSettings extends Pick<
  S3ServerOptions,
  | 'encrypted'
  | 'host'
  | 'port'
  | 'tls'
  | 'domain'
  | 'region'
  | 'signatureV2'
  | 'compat'
  | 'blockPublicAccess'
  | 'publicAcls'
  | 'trustedProxies'
> {
  /** The daemon's `ownBuild`. After an upgrade of the installed files, a new worker has another. */
  readonly build: string;
  readonly keyPair: TlsKeyPair | undefined;
  readonly worker: number;
  readonly workers: number;
  readonly limits: S3Limits;
  readonly sizes: DraftSizes;
  readonly ticketKeys: Uint8Array;
  readonly websites: { readonly domain: string | undefined; readonly reserved: readonly string[] } | undefined;
  readonly partition: { readonly socket: string; readonly url: string; readonly hasOthers: boolean } | undefined;
}

/** What the daemon asks of a worker. */
export interface WorkerCalls {
  /** Resolves when the worker accepts connections. */
  start: (settings: WorkerSettings) => Promise<void>;
  reserveHosts: (names: readonly string[]) => void;
  useKeyPair: (pair: TlsKeyPair) => void;
  /** See `S3Server` for the rest. `update` may arrive while `start` is in progress. */
  update: (settings: WorkerSettings) => Promise<void>;
  stopListening: () => Promise<void>;
  retire: () => Promise<void>;
  closed: () => Promise<void>;
  close: (lingerMs: number) => Promise<void>;
}

/** What a worker tells or asks the daemon. */
export interface DaemonCalls {
  ended: (request: PackedRequest) => void;
  /** The bytes of the unfinished requests, and for how long the oldest write has run. It is sent when they change. */
  progress: (bytesIn: number, bytesOut: number, oldestWriteAgeMs: number) => void;
  log: Log;
  providerKeys: SharedServing['providerKeys'];
  /** See `PartitionServing`. */
  prepare: (bucket: string, key?: string) => Promise<void>;
  confirm: () => Promise<void>;
}

/** Maps a range of a file that the daemon and a worker share. @throws OperatingError */
export function mapMemory(descriptor: number, offset: number, bytes: number, grows: boolean): ArrayBuffer {
  const memory = nativeIo().mapMemoryFile(descriptor, offset, bytes, grows);
  if (typeof memory !== 'number') return memory;
  throw new OperatingError(errnoName(-memory), `the memory of an S3 worker cannot be mapped: ${errnoName(-memory)}`);
}

/** The slabs in an anonymous file. Only the worker extends it. */
export class FileSlabs implements Slabs {
  readonly #mapped = new Map<number, ArrayBuffer>();

  constructor(
    private readonly descriptor: number,
    private readonly grows: boolean,
  ) {}

  slab(number: number): ArrayBuffer {
    const slab = this.#mapped.getOrInsertComputed(number, () =>
      mapMemory(this.descriptor, number * SLAB_BYTES, SLAB_BYTES, this.grows),
    );
    return slab;
  }

  prepare(range: Uint8Array): void {
    nativeIo().takeHugePages(range);
  }

  free(range: Uint8Array): void {
    nativeIo().removePages(range);
  }

  /**
   * Frees the pages of a dead worker. The mappings end when they are collected, because a thread that hangs on a disk
   * may still read them.
   */
  freeAll(): void {
    for (let number = 0; ; number++) {
      const slab =
        this.#mapped.get(number) ?? nativeIo().mapMemoryFile(this.descriptor, number * SLAB_BYTES, SLAB_BYTES, false);
      if (typeof slab === 'number') break;
      this.free(new Uint8Array(slab));
    }
    this.#mapped.clear();
  }
}
