/**
 * Takes files out of a zip archive in memory. Each file's CRC is verified, because a changed bit could turn a Deny into
 * something else.
 */
import type { Buffer } from 'node:buffer';
import { buffer } from 'node:stream/consumers';
import { crc32 } from 'node:zlib';
import yauzl from 'yauzl';
import { crashOnBug, OperatingError, refuse } from '../../base/errors.js';

/**
 * Returns those of the named files that the archive has. The library stops at a file that is longer than its stated
 * size.
 * @throws OperatingError EFBIG; EINVAL, with the hint
 */
export async function unzip(
  bytes: Buffer,
  names: readonly string[],
  bytesMax: number,
  hint: string,
): Promise<Map<string, Buffer>> {
  const damaged = (): never => refuse('EINVAL', 'the file is not a zip archive, or it is damaged', hint);
  const files = new Map<string, Buffer>();
  let totalBytes = 0;
  try {
    const zip = await yauzl.fromBufferPromise(bytes);
    for await (const entry of zip.eachEntry()) {
      if (!names.includes(entry.fileName)) continue;
      totalBytes += entry.uncompressedSize;
      if (totalBytes > bytesMax) refuse('EFBIG', `the files in the archive have more than ${bytesMax} bytes`);
      const content = await buffer(await zip.openReadStreamPromise(entry));
      if (crc32(content) !== entry.crc32) damaged();
      files.set(entry.fileName, content);
    }
  } catch (error) {
    if (error instanceof OperatingError) throw error;
    // The library reports some wrong offsets with a RangeError.
    if (!(error instanceof RangeError)) crashOnBug(error);
    damaged();
  }
  return files;
}
