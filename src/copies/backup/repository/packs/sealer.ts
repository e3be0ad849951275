/** Compresses and seals frames on the codec's threads, and checks and decodes them. README.md has the format. */
import { Buffer } from 'node:buffer';
import type { Random } from '../../../../base/async/clock.js';
import { type KeySlot, slotText } from '../../../../base/crypto/key-slot-format.js';
import { PoolKeys } from '../../../../base/crypto/pool-keys.js';
import { ByteWriter } from '../../../../base/data/bytes.js';
import { errnoName, OperatingError } from '../../../../base/errors.js';
import { nativeIo } from '../../../../base/native/native-io.js';
import { BLOCK_BYTES_MAX } from '../../limits.js';

/** The zstd level of packs, which is zstd's own default. */
const COMPRESSION_LEVEL = 3;
export const SALT_BYTES = 16;
const TAG_BYTES = 16;
const BLOCK_FRAME_BYTES = 65_536;
/** A block begins with its salt, the size of its content, and its own size. */
const BLOCK_HEAD_BYTES = SALT_BYTES + 8;

/** Consecutive frames under one key. */
export interface Frames {
  readonly key: Buffer;
  readonly frameBytes: number;
  readonly first: number;
  readonly contentBytes: number;
  /** Two bytes for each frame: the size of its zstd frame, or 0 if it is not compressed. */
  readonly table: Buffer;
}

const shapeOf = ({ frameBytes, contentBytes, first }: Frames): Float64Array =>
  Float64Array.of(frameBytes, contentBytes, 0, first);

/** Returns the size of the table of frames for this much content, at two bytes for each frame. */
export const tableBytes = (contentBytes: number, frameBytes: number): number =>
  2 * Math.ceil(contentBytes / frameBytes);

function checked(result: number): number {
  if (result < 0) throw new OperatingError(errnoName(-result), 'the libraries for compression and encryption failed');
  return result;
}

/** Returns where each stored frame begins, and where the last ends. Returns undefined for an impossible table. */
export function frameOffsets({ frameBytes, contentBytes, table }: Frames): Uint32Array | undefined {
  if (table.length !== tableBytes(contentBytes, frameBytes)) return undefined;
  const offsets = new Uint32Array(table.length / 2 + 1);
  for (let frame = 0, end = 0; 2 * frame < table.length; frame++) {
    const compressed = table.readUInt16LE(2 * frame);
    const bytes = Math.min(frameBytes, contentBytes - frame * frameBytes);
    if (compressed >= bytes) return undefined;
    end += (compressed === 0 ? bytes : compressed) + TAG_BYTES;
    offsets[frame + 1] = end;
  }
  return offsets;
}

/** The most that content can take as frames. */
export const storedBytesMax = (contentBytes: number, frameBytes: number): number =>
  contentBytes + Math.ceil(contentBytes / frameBytes) * TAG_BYTES;

/**
 * Compresses and seals content as frames, and returns them with their table. `content` must not be empty, and must not
 * change meanwhile. The stored frames are a view of `room`.
 */
export async function encodeFrames(
  key: Buffer,
  frameBytes: number,
  first: number,
  content: Buffer,
  room: Buffer = Buffer.allocUnsafeSlow(storedBytesMax(content.length, frameBytes)),
): Promise<{ table: Buffer; stored: Buffer }> {
  const table = Buffer.alloc(tableBytes(content.length, frameBytes));
  const frames = { key, frameBytes, first, contentBytes: content.length, table };
  const work = room.subarray(0, storedBytesMax(content.length, frameBytes));
  checked(await nativeIo().compressChunks(true, shapeOf(frames), table, COMPRESSION_LEVEL, content, work));
  checked(await nativeIo().packChunks(true, shapeOf(frames), table, key, content, work));
  return { table, stored: work.subarray(0, frameOffsets(frames)?.at(-1)) };
}

/** Decodes all frames, and puts as much of their content into `out` as it holds. */
async function decodeInto(frames: Frames, stored: Buffer, out: Buffer): Promise<boolean> {
  if (frames.contentBytes === 0 || frameOffsets(frames)?.at(-1) !== stored.length) return false;
  const good = checked(await nativeIo().decodeChunks(true, shapeOf(frames), frames.table, frames.key, stored, out, 0));
  return 2 * good === frames.table.length;
}

/** Returns the content of stored frames. Returns undefined unless all frames are complete and authentic. */
export async function decodeFrames(frames: Frames, stored: Buffer): Promise<Buffer | undefined> {
  const content = Buffer.allocUnsafeSlow(frames.contentBytes);
  return (await decodeInto(frames, stored, content)) ? content : undefined;
}

/** Whether `decodeFrames` would succeed. It decrypts and decompresses the same, but needs no memory for the content. */
export function areFramesIntact(frames: Frames, stored: Buffer): Promise<boolean> {
  return decodeInto(frames, stored, Buffer.alloc(0));
}

/** Returns the size of the block that begins with these bytes, or undefined if it is impossible. */
export function blockBytes(start: Buffer): number | undefined {
  if (start.length < BLOCK_HEAD_BYTES) return undefined;
  const bytes = start.readUInt32LE(SALT_BYTES + 4);
  return bytes > BLOCK_HEAD_BYTES && bytes <= BLOCK_BYTES_MAX ? bytes : undefined;
}

export class PackSealer {
  readonly store: string;
  readonly #keys: PoolKeys;

  /** A repository without a key uses its id, which anyone can read, and so detects damage in the same way. */
  constructor(
    { store, master }: { readonly store: string; readonly master?: string | undefined },
    private readonly random: Random,
  ) {
    this.store = store;
    this.#keys = new PoolKeys(master === undefined ? Buffer.from(store) : Buffer.from(master, 'hex'));
  }

  /**
   * Returns a keyed check value that covers the key slots. A daemon has no secret that opens them, and could not notice
   * otherwise that they no longer open.
   */
  keyCheck(slots: readonly KeySlot[]): string {
    return this.keyOf(Buffer.from(['check', ...slots.map(slotText)].join('\n'))).toString('hex');
  }

  newSalt(): Buffer {
    return Buffer.from(this.random.bytes(SALT_BYTES));
  }

  keyOf(salt: Buffer): Buffer {
    return this.#keys.derive('backup', salt);
  }

  /** The key depends on the size and the object's name, so a block can be neither cut nor moved. */
  #blockKey(head: Buffer, name: string): Buffer {
    return this.keyOf(Buffer.concat([head.subarray(0, SALT_BYTES + 4), Buffer.from(name)]));
  }

  async sealBlock(name: string, content: Buffer): Promise<Buffer> {
    const block = new ByteWriter().bytes(this.newSalt()).u32(content.length);
    const { table, stored } = await encodeFrames(this.#blockKey(block.view(), name), BLOCK_FRAME_BYTES, 0, content);
    return block
      .u32(BLOCK_HEAD_BYTES + table.length + stored.length)
      .bytes(table)
      .bytes(stored)
      .view();
  }

  /** Returns undefined unless the block is complete and authentic. */
  async openBlock(name: string, block: Buffer): Promise<Buffer | undefined> {
    if (blockBytes(block) !== block.length) return undefined;
    const contentBytes = block.readUInt32LE(SALT_BYTES);
    if (contentBytes > BLOCK_BYTES_MAX) return undefined;
    const tableEnd = BLOCK_HEAD_BYTES + tableBytes(contentBytes, BLOCK_FRAME_BYTES);
    const key = this.#blockKey(block, name);
    const table = block.subarray(BLOCK_HEAD_BYTES, tableEnd);
    return decodeFrames(
      { key, frameBytes: BLOCK_FRAME_BYTES, first: 0, contentBytes, table },
      block.subarray(tableEnd),
    );
  }
}
