/**
 * Decodes the golden blobs with the product, and with a second decoder that follows src/data/storage/codec/README.md.
 */
import { createDecipheriv, hkdfSync } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { seededRandom } from '../../../../src/base/async/clock.js';
import type { Location } from '../../../../src/base/data/location.js';
import { packageRoot } from '../../../../src/base/package-root.js';
import { synchronousCodec } from '../../../../src/data/storage/codec/chunk-codec.js';
import { EncodedBlobLayout, NO_BYTES } from '../../../../src/data/storage/codec/layout.js';
import { decodeTrailer, encodeBlobTrailer } from '../../../../src/data/storage/codec/trailer.js';
import { decodeLocation, encodeLocation } from '../../../../src/data/storage/format/location-codec.js';
import { keys, MASTER_KEY } from './contents.js';

interface Golden {
  /** The content is this text, repeated. */
  readonly text: string;
  readonly location: string;
  readonly stored: string;
}

const golden = JSON.parse(
  await readFile(join(packageRoot, 'test', 'golden', 'storage-encoded.json'), 'utf8'),
) as Record<string, Golden>;

function decrypt(key: Buffer, nonce: Buffer, sealed: Buffer, context = Buffer.alloc(0)): Buffer {
  const decipher = createDecipheriv('aes-256-gcm', key, nonce).setAAD(context).setAuthTag(sealed.subarray(-16));
  return Buffer.concat([decipher.update(sealed.subarray(0, -16)), decipher.final()]);
}

/** Returns the decrypted chunks of a blob, from its stored bytes alone. */
function chunksByTheBook({ blob, codec }: Location, stored: Buffer): Buffer[] {
  const encrypted = (codec & 2) !== 0;
  const trailer = stored.subarray(-stored.readUInt16LE(stored.length - 2), -2);
  const key = Buffer.from(hkdfSync('sha256', MASTER_KEY, trailer.subarray(0, 16), 'ostraka blob', 32));
  const id = Buffer.alloc(8);
  id.writeBigUInt64LE(BigInt(blob));
  const description = encrypted
    ? decrypt(key, trailer.subarray(16, 28), trailer.subarray(28), Buffer.concat([id, Buffer.of(codec)]))
    : trailer;
  const contentBytes = description.readUInt32LE(0);
  const chunkBytes = 2 ** description.readUInt8(4);
  const chunks: Buffer[] = [];
  for (let index = 0, at = 0; index * chunkBytes < contentBytes; index++) {
    const compressed = (codec & 1) === 0 ? 0 : description.readUInt16LE(5 + 2 * index);
    const storedBytes = (compressed || Math.min(chunkBytes, contentBytes - index * chunkBytes)) + (encrypted ? 16 : 0);
    const chunk = stored.subarray(at, at + storedBytes);
    at += storedBytes;
    chunks.push(encrypted ? decrypt(key, Buffer.concat([id, Buffer.of(index, 0, 0, 0)]), chunk) : chunk);
  }
  return chunks;
}

t.same(Object.keys(golden), ['compressed', 'encrypted', 'compressed and encrypted']);

for (const [name, example] of Object.entries(golden)) {
  void t.test(`the golden ${name} blob`, async (t) => {
    const location = decodeLocation(Buffer.from(example.location, 'hex'));
    const stored = Buffer.from(example.stored, 'base64');
    const encoding = must(location.encoding, 'encoding');
    const content = Buffer.alloc(encoding.contentBytes, example.text);
    t.equal(encodeLocation(location).toString('hex'), example.location);
    t.match(location, { bytes: stored.length, storageClass: 5 });
    const layout = new EncodedBlobLayout(location);
    const key = layout.salt.length > 0 ? keys.derive('blob', layout.salt) : NO_BYTES;
    const out = Buffer.alloc(content.length);
    t.equal(await synchronousCodec.decode(layout.chunks(0, layout.count), key, stored, 0, out), layout.count);
    t.ok(out.equals(content));
    t.same(decodeTrailer(location, stored, keys), encoding);
    t.same(encodeBlobTrailer(layout, key, seededRandom(1)), stored.subarray(layout.trailerAt));

    const chunks = chunksByTheBook(location, stored);
    if (name === 'encrypted') {
      t.ok(Buffer.concat(chunks).equals(content));
    } else {
      t.same(
        chunks.map((chunk) => chunk.toString('hex', 0, 4)),
        ['28b52ffd', '28b52ffd', content.toString('hex', 65_536)],
        'two zstd frames, and a chunk that is too short to shrink',
      );
    }
  });
}
