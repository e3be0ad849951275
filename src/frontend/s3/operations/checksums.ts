/**
 * Shows checksums in responses, and derives the checksum of a multipart object from those of its parts without reading
 * any data.
 */
import { Buffer } from 'node:buffer';
import { createHash } from 'node:crypto';
import type { Clock } from '../../../base/async/clock.js';
import type { Checksum, ObjectPart } from '../../../engine/namespace/api/object-store.js';
import { CHECKSUM_ALGORITHMS, type ChecksumAlgorithm, type Digests, type Hashing } from '../api/exchange.js';
import { readChoiceParameter, notImplemented } from '../calls/call.js';
import { PARTS_AT_A_TIME } from '../calls/limits.js';
import { S3Error } from '../protocol/errors.js';
import { element } from '../protocol/xml.js';

export const CHECKSUM_TYPES = ['COMPOSITE', 'FULL_OBJECT'] as const;

/** The polynomials are bit-reversed, so the highest bit stands for x^0. */
const CRCS: Readonly<Partial<Record<ChecksumAlgorithm, Crc>>> = {
  CRC32: { bytes: 4, polynomial: 0xedb88320n },
  CRC32C: { bytes: 4, polynomial: 0x82f63b78n },
  CRC64NVME: { bytes: 8, polynomial: 0x9a6c9329ac4bc9b5n },
};

interface Crc {
  readonly bytes: number;
  readonly polynomial: bigint;
}

export function algorithmNamed(name: string | undefined): ChecksumAlgorithm | undefined {
  return CHECKSUM_ALGORITHMS.find((algorithm) => algorithm === name);
}

/** Reads the algorithm that a request asks the server to use. */
export function wantedAlgorithm(headers: ReadonlyMap<string, string>): ChecksumAlgorithm | undefined {
  const name = headers.get('x-amz-checksum-algorithm')?.toUpperCase();
  if (name !== undefined && /^(MD5|SHA512|XXHASH\d+)$/.test(name)) {
    throw notImplemented(`The checksum algorithm ${name}`);
  }
  return readChoiceParameter(headers, 'x-amz-checksum-algorithm', CHECKSUM_ALGORITHMS);
}

function typesOfAlgorithm(algorithm: ChecksumAlgorithm): readonly string[] {
  if (algorithm === 'CRC64NVME') return ['FULL_OBJECT'];
  return algorithm in CRCS ? CHECKSUM_TYPES : ['COMPOSITE'];
}

/**
 * Returns the checksum type of a multipart upload.
 * @throws S3Error InvalidRequest if the algorithm does not have the wanted type
 */
export function checksumType(algorithm: ChecksumAlgorithm, wanted: string | undefined): string {
  const types = typesOfAlgorithm(algorithm);
  const type = types.find((each) => wanted === undefined || each === wanted);
  if (type === undefined) {
    throw new S3Error('InvalidRequest', `The checksum type ${wanted} cannot be used with ${algorithm}.`);
  }
  return type;
}

/** Returns the checksum of a body, if it has one, as a checksum of the type FULL_OBJECT. */
export function fullChecksum({ checksum }: Pick<Digests, 'checksum'>): Checksum | undefined {
  return checksum && { ...checksum, type: 'FULL_OBJECT' };
}

export const checksumHeader = (algorithm: string): string => `x-amz-checksum-${algorithm.toLowerCase()}`;

export function checksumHeaders(checksum: Checksum | undefined): Record<string, string> {
  return checksum === undefined
    ? {}
    : { [checksumHeader(checksum.algorithm)]: checksum.value, 'x-amz-checksum-type': checksum.type };
}

/** Returns nothing if the algorithm or the value is missing or empty. */
export function checksumValueXml(algorithm: string | undefined, value: string | undefined): string {
  return algorithm && value ? element(`Checksum${algorithm}`, value) : '';
}

export function checksumXml(checksum: Checksum | undefined): string {
  return checksumValueXml(checksum?.algorithm, checksum?.value) + element('ChecksumType', checksum?.type);
}

/** Multiplies two polynomials modulo that of the CRC. */
function multiply({ bytes, polynomial }: Crc, a: bigint, b: bigint): bigint {
  let product = 0n;
  for (let bit = 1n << BigInt(8 * bytes - 1); bit > 0n; bit >>= 1n) {
    if ((a & bit) !== 0n) product ^= b;
    b = (b & 1n) === 0n ? b >> 1n : (b >> 1n) ^ polynomial;
  }
  return product;
}

/** Returns x^(8 * bytes). Appending that many bytes multiplies the CRC of what precedes them by it. */
function shiftBy(crc: Crc, bytes: number): bigint {
  let power = 1n << BigInt(8 * crc.bytes - 1);
  for (
    let left = bytes, square = power >> 8n;
    left > 0;
    left = Math.floor(left / 2), square = multiply(crc, square, square)
  ) {
    if (left % 2 === 1) power = multiply(crc, power, square);
  }
  return power;
}

async function combineCrcs(crc: Crc, parts: readonly ObjectPart[], clock: Pick<Clock, 'yield'>): Promise<string> {
  let total = 0n;
  let shift = { bytes: NaN, factor: 0n };
  for (const [index, { size, checksum }] of parts.entries()) {
    if (index % PARTS_AT_A_TIME === PARTS_AT_A_TIME - 1) await clock.yield();
    if (size !== shift.bytes) shift = { bytes: size, factor: shiftBy(crc, size) };
    total = multiply(crc, total, shift.factor) ^ BigInt(`0x0${Buffer.from(checksum, 'base64').toString('hex')}`);
  }
  return Buffer.from(total.toString(16).padStart(2 * crc.bytes, '0'), 'hex').toString('base64');
}

/** Returns the checksum of the object that consists of these parts. Each part has a checksum. */
export async function joinChecksums(
  { hashing, clock }: { readonly hashing: Hashing; readonly clock: Pick<Clock, 'yield'> },
  algorithm: ChecksumAlgorithm,
  type: string,
  parts: readonly ObjectPart[],
): Promise<Checksum> {
  const crc = CRCS[algorithm];
  if (type === 'FULL_OBJECT' && crc !== undefined) {
    return { algorithm, type, value: await combineCrcs(crc, parts, clock) };
  }
  async function* values(): AsyncGenerator<Uint8Array> {
    yield Buffer.concat(parts.map(({ checksum }) => Buffer.from(checksum, 'base64')));
  }
  const { checksum } = await hashing.digest(values(), algorithm);
  return { algorithm, type, value: `${checksum?.value}-${parts.length}` };
}

/** Returns the ETag of the object that consists of parts with these ETags. */
export function joinEtags(parts: readonly { readonly etag: string }[]): string {
  const hash = createHash('md5');
  for (const { etag } of parts) hash.update(Buffer.from(etag, 'hex'));
  return `${hash.digest('hex')}-${parts.length}`;
}
