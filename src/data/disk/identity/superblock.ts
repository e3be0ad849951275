/**
 * The encoding of a disk's superblock, which holds the disk's identity and a copy of the pool's membership. It does no
 * I/O, which is the job of superblock-file.ts. ../README.md gives the byte layout. A slot is accepted only if its
 * checksum and every field are valid.
 */
import { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { assert } from '../../../base/assert.js';
import { keySlotListSchema, type KeySlotList } from '../../../base/crypto/key-slot-format.js';
import { ByteReader, ByteWriter } from '../../../base/data/bytes.js';
import { CHECKSUM_BYTES, checksum, sameBytes } from '../../../base/native/checksums.js';
import { crashOnBug, OperatingError } from '../../../base/errors.js';
import { EPOCH_MAX, type DiskNumber, type Uuid } from '../../../base/data/ids.js';
import { BLOB_SHARDS_MAX, KiB, POOL_DISKS_MAX } from '../../../base/limits.js';
import { integer, uuid } from '../../../base/data/schemas.js';
import { ENCRYPTION_FEATURE } from './features.js';
import type { Membership } from './membership.js';

/** The file's name in a disk's directory. */
export const SUPERBLOCK_FILE = 'ostraka.superblock';
/** The size of each of the file's two slots. It has room for POOL_DISKS_MAX members with names of about 900 bytes. */
export const SLOT_BYTES = 256 * KiB;
/**
 * The size of the header, which is the same in every version: magic, version, body length, sequence, checksum and
 * zeros.
 */
export const SLOT_HEADER_BYTES = 64;
/**
 * The newest version that this program reads. Version 3 adds required features; a superblock without any is written as
 * version 2.
 */
export const SUPERBLOCK_VERSION = 3;
const VERSION_WITHOUT_FEATURES = 2;
const SUPERBLOCK_MAGIC = Buffer.from('OSTRAKSB', 'latin1');
const BODY_BYTES_MAX = SLOT_BYTES - SLOT_HEADER_BYTES;
/** Bytes of the header that the checksum covers, before the body: magic, version, length, sequence. */
const CHECKED_HEADER_BYTES = 24;

/** The settings, other than the erasure code, that `init` fixes permanently. */
export type PermanentSettings = Readonly<Record<string, string | number | boolean>>;

export interface Superblock {
  readonly diskId: Uuid;
  readonly diskNumber: DiskNumber;
  /** When the disk joined the pool, ISO 8601, UTC. */
  readonly created: string;
  readonly settings: PermanentSettings;
  readonly membership: Membership;
  /** The features that a program must understand to open the pool (features.ts). Omitted if there are none. */
  readonly features?: readonly string[] | undefined;
  /** The wrapped master key of an encrypted pool. */
  readonly keySlots?: KeySlotList | undefined;
}

export function isEncryptedPool({ features, keySlots }: Superblock): boolean {
  return keySlots !== undefined || features?.includes(ENCRYPTION_FEATURE) === true;
}

/** A decoded slot. An `empty` slot was never written. A `newer` slot is intact, but has a later format version. */
export type Slot =
  | { readonly state: 'good'; readonly sequence: number; readonly superblock: Superblock }
  | { readonly state: 'empty' }
  | { readonly state: 'newer'; readonly version: number }
  | { readonly state: 'damaged'; readonly why: string };

const text = (max: number): v.GenericSchema<unknown, string> => v.pipe(v.string(), v.minLength(1), v.maxLength(max));
const diskNumber = integer(1, 65_535);
const member = v.object({
  number: diskNumber,
  id: uuid,
  role: v.picklist(['data', 'witness']),
  state: v.optional(v.picklist(['active', 'draining', 'failed']), 'active'),
  voter: v.boolean(),
  zone: v.optional(text(255)),
  directory: text(4096),
});
const membership = v.pipe(
  v.object({
    epoch: v.optional(integer(0, EPOCH_MAX), 0),
    version: integer(1),
    poolId: uuid,
    poolName: text(255),
    k: integer(1, BLOB_SHARDS_MAX),
    m: integer(0, BLOB_SHARDS_MAX - 1),
    lastNumber: v.optional(diskNumber),
    recovering: v.optional(v.literal(true)),
    members: v.pipe(v.array(member), v.minLength(1), v.maxLength(POOL_DISKS_MAX)),
  }),
  v.check(({ k, m }) => k + m <= BLOB_SHARDS_MAX, 'k + m is too large'),
  v.check(
    ({ members }) => new Set(members.map((each) => each.number)).size === members.length,
    'a number is given twice',
  ),
  v.check(({ members }) => new Set(members.map((each) => each.id)).size === members.length, 'an id is given twice'),
);
const body = v.object({
  diskId: uuid,
  diskNumber,
  created: v.pipe(v.string(), v.isoTimestamp()),
  settings: v.record(v.pipe(v.string(), v.maxLength(255)), v.union([v.string(), v.number(), v.boolean()])),
  membership,
  features: v.optional(v.pipe(v.array(text(255)), v.minLength(1))),
  keySlots: v.optional(keySlotListSchema),
});

/** Encodes a slot's header and body, without padding. @throws OperatingError E2BIG if paths and zones are too long. */
export function encodeSlot(superblock: Superblock, sequence: number): Buffer {
  assert(Number.isSafeInteger(sequence) && sequence > 0, 'sequence is positive');
  const checked = v.safeParse(body, superblock);
  assert(checked.success, `superblock is well formed: ${checked.issues?.[0].message ?? ''}`);
  const text = Buffer.from(JSON.stringify(checked.output), 'utf8');
  if (text.length > BODY_BYTES_MAX) {
    throw new OperatingError(
      'E2BIG',
      `the pool's description takes ${text.length} bytes, but a superblock holds only ${BODY_BYTES_MAX}`,
      {
        hint: 'Use shorter paths for the disks.',
      },
    );
  }
  const version = superblock.features === undefined ? VERSION_WITHOUT_FEATURES : SUPERBLOCK_VERSION;
  const head = new ByteWriter(SLOT_HEADER_BYTES)
    .bytes(SUPERBLOCK_MAGIC)
    .u32(version)
    .u32(text.length)
    .u64(sequence)
    .copy();
  return new ByteWriter(SLOT_HEADER_BYTES + text.length)
    .bytes(head)
    .bytes(checksum(head, text))
    .align(SLOT_HEADER_BYTES)
    .bytes(text)
    .copy();
}

/** The number of bytes that `decodeSlot` needs, according to the slot's header. It is 0 if the header is invalid. */
export function slotLength(header: Uint8Array): number {
  if (header.length < SLOT_HEADER_BYTES || !sameBytes(header.subarray(0, 8), SUPERBLOCK_MAGIC)) return 0;
  const bodyBytes = new ByteReader(header.subarray(12, 16)).u32();
  return bodyBytes > BODY_BYTES_MAX ? 0 : SLOT_HEADER_BYTES + bodyBytes;
}

/**
 * Decodes one slot, and reports damage in the result instead of throwing. `bytes` must include the first `slotLength`
 * bytes.
 */
export function decodeSlot(bytes: Uint8Array): Slot {
  if (bytes.every((byte) => byte === 0)) return { state: 'empty' };
  const length = slotLength(bytes);
  if (length === 0) return { state: 'damaged', why: 'no superblock header' };
  if (bytes.length < length) return { state: 'damaged', why: 'it is truncated' };
  const reader = new ByteReader(bytes.subarray(8));
  const version = reader.u32();
  reader.u32();
  const sequenceBytes = reader.bytes(8);
  const expected = reader.bytes(CHECKSUM_BYTES);
  const text = Buffer.from(bytes.subarray(SLOT_HEADER_BYTES, length));
  if (!sameBytes(expected, checksum(bytes.subarray(0, CHECKED_HEADER_BYTES), text))) {
    return { state: 'damaged', why: 'its checksum does not match' };
  }
  if (version > SUPERBLOCK_VERSION) return { state: 'newer', version };
  try {
    const sequence = new ByteReader(sequenceBytes).u64();
    const parsed = v.safeParse(body, JSON.parse(text.toString('utf8')));
    if (!parsed.success) return { state: 'damaged', why: `its content is not valid: ${parsed.issues[0].message}` };
    const { membership: found, ...rest } = parsed.output;
    const members = found.members.map((each) => ({ ...each, zone: each.zone }));
    const lastNumber = Math.max(found.lastNumber ?? 0, ...members.map(({ number }) => number));
    return { state: 'good', sequence, superblock: { ...rest, membership: { ...found, lastNumber, members } } };
  } catch (error) {
    crashOnBug(error);
    return { state: 'damaged', why: `its content is not valid: ${String(error)}` };
  }
}
