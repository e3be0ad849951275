/** Computes several digests of one stream of bytes. It runs on the event loop. */
import { Buffer } from 'node:buffer';
import { createHash, type Hash } from 'node:crypto';
import { crc32 } from 'node:zlib';
import type { IHasher } from 'hash-wasm';
import { must } from '../../../base/assert.js';
import { crc32c } from '../../../base/data/store-protocol.js';
import type { ChecksumAlgorithm } from '../api/exchange.js';

export type Algorithm = ChecksumAlgorithm | 'MD5';

/** What to compute. With `chunks`, the SHA-256 of each chunk of the stream is computed too. */
export interface DigestPlan {
  readonly algorithms: readonly Algorithm[];
  readonly chunks: boolean;
}

/** The digests in hexadecimal. */
export type DigestValues = Partial<Record<Algorithm, string>>;

interface Digest {
  update(data: Uint8Array): unknown;
  digest(encoding: 'hex'): string;
}

/** The reversed polynomial. */
const NVME = '9a6c9329ac4bc9b5';

/** A WebAssembly instance is costly, so all streams share one, and each keeps only its state. */
let crc64: IHasher | undefined;
let loading: Promise<void> | undefined;

/**
 * Loads the code that a plan needs. If it returns a promise, the caller must await it before it makes a `DigestSet`.
 */
export function prepare({ algorithms }: DigestPlan): Promise<void> | undefined {
  if (crc64 !== undefined || !algorithms.includes('CRC64NVME')) return undefined;
  loading ??= (async () => {
    const { createCRC64 } = (await import('hash-wasm')).default;
    crc64 = await createCRC64(NVME);
  })().finally(() => (loading = undefined));
  return loading;
}

function sharedDigest(instance: IHasher): Digest {
  let state = instance.init().save();
  return {
    update: (data) => (state = instance.load(state).update(data).save()),
    digest: () => instance.load(state).digest('hex'),
  };
}

function createDigest(algorithm: Algorithm): Digest {
  if (algorithm === 'CRC64NVME') return sharedDigest(must(crc64, 'the plan was prepared'));
  if (algorithm !== 'CRC32' && algorithm !== 'CRC32C') return createHash(algorithm);
  const crc = algorithm === 'CRC32' ? crc32 : crc32c;
  let value = 0;
  return { update: (data) => (value = crc(data, value)), digest: () => value.toString(16).padStart(8, '0') };
}

export class DigestSet {
  readonly #digests = new Map<Algorithm, Digest>();
  #chunk: Hash | undefined;

  constructor(plan: DigestPlan) {
    for (const algorithm of plan.algorithms) {
      if (!this.#digests.has(algorithm)) this.#digests.set(algorithm, createDigest(algorithm));
    }
    this.#chunk = plan.chunks ? createHash('sha256') : undefined;
  }

  update(data: Uint8Array): void {
    // zlib returns the initial CRC for an empty buffer without memory.
    if (data.length === 0) return;
    for (const digest of this.#digests.values()) digest.update(data);
    this.#chunk?.update(data);
  }

  /** Returns the SHA-256 of the bytes since the last call. */
  endChunk(): string {
    const value = must(this.#chunk, 'the plan has chunks').digest('hex');
    this.#chunk = createHash('sha256');
    return value;
  }

  finish(): DigestValues {
    const values: DigestValues = {};
    for (const [algorithm, digest] of this.#digests) values[algorithm] = digest.digest('hex');
    return values;
  }
}

export function hexToBase64(hex: string | undefined): string {
  return Buffer.from(must(hex, 'the digest was planned'), 'hex').toString('base64');
}
