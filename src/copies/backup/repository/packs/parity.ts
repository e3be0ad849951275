/**
 * The parity that follows the frames of a pack. It covers the stored bytes, index included, and so needs no key. Its
 * checksums only locate damage: a reader still authenticates what was repaired. README.md lays out the bytes.
 */
import { Buffer } from 'node:buffer';
import { ByteWriter, totalLength } from '../../../../base/data/bytes.js';
import { nativeIo } from '../../../../base/native/native-io.js';

const DATA_SHARDS = 20;
const PARITY_SHARDS_MAX = 10;
/** Each cell of a shard has a checksum. The cells at one offset of all shards are repaired together. */
const CELL_BYTES = 4096;
const MAGIC = Buffer.from('OSPARITY');
const LABEL_BYTES = MAGIC.length + 9;

/** Returns the number of parity shards for a percentage of parity. Each parity shard adds 5 %. */
export const parityShards = (percent: number): number =>
  percent === 0 ? 0 : Math.max(1, Math.min(PARITY_SHARDS_MAX, Math.round((percent * DATA_SHARDS) / 100)));

class Layout {
  readonly shardBytes: number;
  readonly columns: number;
  readonly tableBytes: number;
  readonly totalBytes: number;

  constructor(
    readonly bodyBytes: number,
    readonly m: number,
  ) {
    this.shardBytes = Math.ceil(bodyBytes / DATA_SHARDS);
    this.columns = Math.ceil(this.shardBytes / CELL_BYTES);
    this.tableBytes = 4 * this.columns * (DATA_SHARDS + m);
    this.totalBytes = bodyBytes + (m === 0 ? 0 : 2 * LABEL_BYTES + this.tableBytes + m * this.shardBytes);
  }

  get label(): Buffer {
    const label = new ByteWriter().bytes(MAGIC).u32(this.bodyBytes).u8(this.m);
    return label.u32(nativeIo().crc32c(label.view(), 1)).view();
  }

  /** Cuts pieces into shards, and pads them with zeros. It copies only the shards that span two pieces. */
  shards(pieces: readonly Buffer[], count: number): Buffer[] {
    const { shardBytes } = this;
    return Array.from({ length: count }, (_, shard) => {
      let start = shard * shardBytes;
      const parts = pieces.map((piece) => {
        const part = piece.subarray(Math.max(0, start), Math.max(0, start + shardBytes));
        start -= piece.length;
        return part;
      });
      return parts.find(({ length }) => length === shardBytes) ?? Buffer.concat(parts, shardBytes);
    });
  }
}

const cellsAt = (shards: readonly Buffer[], column: number): Buffer[] =>
  shards.map((shard) => shard.subarray(column * CELL_BYTES, (column + 1) * CELL_BYTES));

/** The seed keeps a cell of zeros from matching a table of zeros. */
const checksumOf = (cell: Buffer): number => nativeIo().crc32c(cell, 1);

/** Computes the shards that are not good from the others. */
function rebuild(shards: readonly Buffer[], isGood: (shard: number) => boolean): void {
  const only = (wanted: boolean): (Buffer | undefined)[] =>
    shards.map((shard, at) => (isGood(at) === wanted ? shard : undefined));
  nativeIo().rebuild(DATA_SHARDS, shards.length - DATA_SHARDS, only(true), only(false));
}

/** Returns the bytes that follow a body. */
export function computePackParity(body: readonly Buffer[], m: number): Buffer[] {
  if (m === 0) return [];
  const layout = new Layout(totalLength(body), m);
  const parity = Buffer.allocUnsafeSlow(m * layout.shardBytes);
  const table = new ByteWriter(layout.tableBytes);
  const shards = [...layout.shards(body, DATA_SHARDS), ...layout.shards([parity], m)];
  rebuild(shards, (shard) => shard < DATA_SHARDS);
  for (let column = 0; column < layout.columns; column++) {
    for (const cell of cellsAt(shards, column)) table.u32(checksumOf(cell));
  }
  return [layout.label, table.view(), parity, layout.label];
}

/** Whether an object has the size of this body with some number of parity shards. */
export function isWholeSize(bodyBytes: number, objectBytes: number): boolean {
  for (let m = 0; m <= PARITY_SHARDS_MAX; m++) {
    if (new Layout(bodyBytes, m).totalBytes === objectBytes) return true;
  }
  return false;
}

function layoutOfLabel(object: Buffer, at: number): Layout | undefined {
  if (at < 0 || at + LABEL_BYTES > object.length) return undefined;
  const layout = new Layout(object.readUInt32LE(at + MAGIC.length), object.readUInt8(at + MAGIC.length + 4));
  const isPossible = layout.bodyBytes > 0 && layout.bodyBytes <= at && layout.m > 0 && layout.m <= PARITY_SHARDS_MAX;
  return isPossible && layout.label.equals(object.subarray(at, at + LABEL_BYTES)) ? layout : undefined;
}

/** Either label is enough. Finding the first one means searching the whole body, so the last is tried before it. */
function findLayout(object: Buffer): Layout | undefined {
  return layoutOfLabel(object, object.length - LABEL_BYTES) ?? layoutOfLabel(object, object.indexOf(MAGIC));
}

/**
 * Returns the body of an object, repaired as far as its parity allows, or undefined if it has no parity. It may change
 * `object`.
 */
export function repaired(object: Buffer): { readonly body: Buffer; readonly wasIntact: boolean } | undefined {
  const layout = findLayout(object);
  if (layout === undefined) return undefined;
  const { bodyBytes, tableBytes, m, label } = layout;
  const body = object.subarray(0, bodyBytes);
  const rest = object.subarray(bodyBytes);
  const table = Buffer.concat([rest.subarray(LABEL_BYTES)], tableBytes);
  const shards = [
    ...layout.shards([body], DATA_SHARDS),
    ...layout.shards([rest.subarray(LABEL_BYTES + tableBytes)], m),
  ];
  let wasIntact =
    label.equals(rest.subarray(0, LABEL_BYTES)) && label.equals(object.subarray(layout.totalBytes - LABEL_BYTES));
  for (let column = 0; column < layout.columns; column++) {
    const cells = cellsAt(shards, column);
    const good = cells.map((cell, at) => checksumOf(cell) === table.readUInt32LE(4 * (column * cells.length + at)));
    if (!good.includes(false)) continue;
    wasIntact = false;
    if (good.filter(Boolean).length >= DATA_SHARDS) rebuild(cells, (shard) => good[shard] === true);
  }
  return { body: wasIntact ? body : Buffer.concat(shards, bodyBytes), wasIntact };
}
