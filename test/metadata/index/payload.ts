/** Builds the payload of a log entry from a list of writes. */
import { encodeWrites, writeBytes } from '../../../src/metadata/index/kv/entry.js';
import { ENTRY_HEADER_BYTES, putEntry } from '../../../src/metadata/index/sqlite/worker-jobs.js';

/** One row written or (undefined) deleted. */
export interface Write {
  readonly key: Buffer;
  readonly value: Buffer | undefined;
}

/** @param writes in strictly ascending order of keys. The payload is valid until the next one is made. */
export function payloadOf(writes: readonly Write[]): Buffer {
  const bytes = writes.reduce((sum, { key, value }) => sum + writeBytes(key.length, value?.length), 0);
  const forEach = (visit: (key: Buffer, value: Buffer | null) => void): void => {
    for (const { key, value } of writes) visit(key, value ?? null);
  };
  return encodeWrites({ forEach }, writes.length, bytes);
}

/** An entry as the replicas' thread gets it. */
export function packedEntry(position: number, payload: Uint8Array): Buffer {
  const packed = Buffer.alloc(ENTRY_HEADER_BYTES + payload.length);
  putEntry(packed, 0, position, payload);
  return packed;
}

/** The entries that were packed. Payloads are views. */
export function* packedEntries(packed: Buffer): Generator<[position: number, payload: Buffer]> {
  for (let at = 0; at < packed.length;) {
    const position = packed.readDoubleLE(at);
    const bytes = packed.readUInt32LE(at + 8);
    at += ENTRY_HEADER_BYTES;
    yield [position, packed.subarray(at, at + bytes)];
    at += bytes;
  }
}
