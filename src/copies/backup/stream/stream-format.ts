/**
 * Writes and reads streams, whose bytes README.md lays out. Each frame's checksum covers the one before it, so the last
 * is a digest of the whole stream. The reader yields nothing of a frame before its checksum has matched.
 */
import { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { ByteReader, ByteWriter, DecodeError } from '../../../base/data/bytes.js';
import { type Infer, text } from '../../../base/data/schemas.js';
import { OperatingError } from '../../../base/errors.js';
import { KiB, MiB } from '../../../base/limits.js';
import { checksum, CHECKSUM_BYTES } from '../../../base/native/checksums.js';
import { positionSchema, transferSchema } from '../../../metadata/index/schema/mirror-rows.js';
import { getChange, putChange } from '../../../engine/namespace/api/change-codec.js';
import type { Change } from '../../../engine/namespace/api/tree-changes.js';

const MAGIC = Buffer.from('OSTRAKA STREAM\n');
/**
 * A stream has the second version only if it may hold `share` records, so that a reader of the first refuses no other.
 */
const PLAIN_VERSION = 1;
const SHARING_VERSION = 2;
/** The number of a kind is its place in this list. */
const FRAME_KINDS = ['header', 'changes', 'accounts', 'end'] as const;
type FrameKind = (typeof FRAME_KINDS)[number];
/** The kind, the number, and the lengths of the records and of the data. */
const PREFIX_BYTES = 1 + 8 + 4 + 4;
/** The writer ends a frame at these sizes. One more change leaves each section within the reader's limit. */
const RECORDS_BYTES = 64 * KiB;
const DATA_BYTES = 1 * MiB;
const SECTION_BYTES_MAX = 2 * MiB;
/** The largest size of the accounts in a stream. It has room for the most accounts that a pool can have. */
const ACCOUNTS_BYTES_MAX = 32 * MiB;

const headerSchema = v.object({ transfer: transferSchema, from: positionSchema });
export type StreamHeader = Infer<typeof headerSchema>;

/** Encodes one stream. Each method returns the next bytes of the stream. */
export class StreamWriter {
  #number = 0;
  #digest: Buffer = Buffer.alloc(CHECKSUM_BYTES);

  header(header: StreamHeader, mayShare = false): Buffer[] {
    return [
      MAGIC,
      Buffer.of(mayShare ? SHARING_VERSION : PLAIN_VERSION),
      ...this.#frame('header', Buffer.from(JSON.stringify(header))),
    ];
  }

  changes(changes: readonly Change[]): Buffer[] {
    const pieces: Buffer[] = [];
    let records = new ByteWriter(4 * KiB);
    let data: Buffer[] = [];
    let dataBytes = 0;
    for (const [at, change] of changes.entries()) {
      putChange(records, change);
      if (change.kind === 'data') {
        data.push(change.data);
        dataBytes += change.bytes;
      }
      if (records.length < RECORDS_BYTES && dataBytes < DATA_BYTES && at < changes.length - 1) continue;
      pieces.push(...this.#frame('changes', records.view(), data.length === 1 ? data[0] : Buffer.concat(data)));
      records = new ByteWriter(4 * KiB);
      data = [];
      dataBytes = 0;
    }
    return pieces;
  }

  /** @param accounts the users, keys and policies, if they travel */
  end(accounts?: Buffer): Buffer[] {
    const pieces: Buffer[] = [];
    for (let at = 0; accounts !== undefined && at < accounts.length; at += DATA_BYTES) {
      pieces.push(...this.#frame('accounts', accounts.subarray(at, at + DATA_BYTES)));
    }
    return [...pieces, ...this.#frame('end', Buffer.alloc(0))];
  }

  #frame(kind: FrameKind, records: Buffer, data: Buffer = Buffer.alloc(0)): Buffer[] {
    const prefix = new ByteWriter(PREFIX_BYTES)
      .u8(FRAME_KINDS.indexOf(kind))
      .u64(this.#number)
      .u32(records.length)
      .u32(data.length)
      .view();
    this.#number++;
    this.#digest = checksum(this.#digest, prefix, records, data);
    return [prefix, records, data, this.#digest].filter(({ length }) => length > 0);
  }
}

interface Frame {
  readonly kind: FrameKind;
  readonly records: Buffer;
  readonly data: Buffer;
}

/**
 * Decodes and verifies one stream. The methods throw an OperatingError: ENODATA if the stream ends early, EBADMSG if it
 * is altered, and ENOTSUP for a later format.
 */
export class StreamReader {
  /** The users, keys and policies, once `changes` has ended. It is undefined if the stream has none. */
  accounts: Buffer | undefined;
  #unread: Buffer = Buffer.alloc(0);
  #offset = 0;
  #number = 0;
  #digest: Buffer = Buffer.alloc(CHECKSUM_BYTES);

  /** @param source it is read only as far as needed, and is not closed */
  constructor(private readonly source: Pick<AsyncIterator<Buffer>, 'next'>) {}

  async header(): Promise<StreamHeader> {
    for (const byte of MAGIC) {
      if ((await this.#take(1))[0] !== byte) {
        throw new OperatingError('EBADMSG', 'the input is not a stream from "ostraka send"');
      }
    }

    const [version] = await this.#take(1);
    if (version !== PLAIN_VERSION && version !== SHARING_VERSION) {
      throw new OperatingError('ENOTSUP', `the stream has format version ${version ?? 0}`, {
        hint: 'Receive it with a newer release of Ostraka.',
      });
    }

    const { kind, records } = await this.#frame();
    const header = v.safeParse(v.pipe(text, v.parseJson(), headerSchema), records.toString());
    if (kind !== 'header' || !header.success) throw this.#damageError('its header is invalid');
    return header.output;
  }

  /** Follows `header`. It returns only after the end of a complete stream. */
  async *changes(): AsyncGenerator<Change[], void, undefined> {
    const accounts: Buffer[] = [];
    let accountsBytes = 0;
    for (let frame = await this.#frame(); frame.kind !== 'end'; frame = await this.#frame()) {
      if (frame.kind === 'changes') {
        yield this.#decode(frame);
        continue;
      }
      accountsBytes += frame.records.length + KiB;
      if (frame.kind !== 'accounts' || accountsBytes > ACCOUNTS_BYTES_MAX) {
        throw this.#damageError(`frame ${this.#number - 1} is out of place`);
      }
      accounts.push(Buffer.from(frame.records));
    }
    if (accounts.length > 0) this.accounts = Buffer.concat(accounts);
  }

  /** Follows `changes`, and waits for the end of the source. */
  async checkEnd(): Promise<void> {
    if (await this.#fill()) {
      throw new OperatingError('EBADMSG', 'the input continues after the end of the stream', {
        hint: 'Receive one stream at a time.',
      });
    }
  }

  #decode({ records, data }: Frame): Change[] {
    const reader = new ByteReader(records);
    const content = new ByteReader(data);
    const changes: Change[] = [];
    try {
      while (reader.remaining > 0) {
        const record = getChange(reader);
        if (!('offset' in record) || record.kind === 'share') changes.push(record);
        else if (record.kind === 'data') changes.push({ ...record, kind: 'data', data: content.bytes(record.bytes) });
        else changes.push({ ...record, kind: record.kind });
      }
      content.end();
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      throw this.#damageError(`frame ${this.#number - 1} cannot be read: ${error.message}`);
    }
    return changes;
  }

  async #frame(): Promise<Frame> {
    const start = this.#offset;
    const prefix = await this.#take(PREFIX_BYTES);
    const kind = FRAME_KINDS[prefix.readUInt8(0)];
    const number = prefix.readBigUInt64LE(1);
    const recordsBytes = prefix.readUInt32LE(9);
    const dataBytes = prefix.readUInt32LE(13);
    if (kind === undefined || Math.max(recordsBytes, dataBytes) > SECTION_BYTES_MAX) {
      throw this.#damageError(`no frame begins at byte ${start}`);
    }
    if (number !== BigInt(this.#number)) {
      throw this.#damageError(`frame ${number} stands in the place of frame ${this.#number}, at byte ${start}`);
    }

    const records = await this.#take(recordsBytes);
    const data = await this.#take(dataBytes);
    this.#digest = checksum(this.#digest, prefix, records, data);
    if (!this.#digest.equals(await this.#take(CHECKSUM_BYTES))) {
      throw this.#damageError(`the checksum of frame ${number}, at byte ${start}, does not match`);
    }
    this.#number++;
    return { kind, records, data };
  }

  #damageError(why: string): OperatingError {
    return new OperatingError('EBADMSG', `the stream is damaged or was altered: ${why}`);
  }

  /** Returns false at the end of the source. */
  async #fill(): Promise<boolean> {
    while (this.#unread.length === 0) {
      const next = await this.source.next();
      if (next.done === true) return false;
      this.#unread = next.value;
    }
    return true;
  }

  async #take(bytes: number): Promise<Buffer> {
    let whole: Buffer | undefined;
    for (let at = 0; at < bytes;) {
      if (!(await this.#fill())) {
        throw new OperatingError(
          'ENODATA',
          this.#offset === 0 ? 'the input is empty' : `the stream is truncated: it ends after ${this.#offset} bytes`,
        );
      }

      const piece = this.#unread.subarray(0, bytes - at);
      this.#unread = this.#unread.subarray(piece.length);
      this.#offset += piece.length;
      if (piece.length === bytes) return piece;
      whole ??= Buffer.allocUnsafe(bytes);
      at += piece.copy(whole, at);
    }
    return whole ?? Buffer.alloc(0);
  }
}
