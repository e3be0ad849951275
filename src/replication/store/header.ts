/** Reads and writes the header of a store. Nothing can be restored without its key slot, so the store has two copies. */
import { Buffer } from 'node:buffer';
import { isDeepStrictEqual } from 'node:util';
import * as v from 'valibot';
import { integer, text } from '../../base/data/schemas.js';
import { isErrno } from '../../base/errors.js';
import { KiB } from '../../base/limits.js';
import { checksum } from '../../base/native/checksums.js';
import { type StoreHeader, storeHeaderSchema } from './api.js';
import type { Objects, StoredObject } from './packs/objects.js';

export const FORMAT_VERSION = 1;
const PREFIX = 'ostraka-backup.';
const KEYS = [`${PREFIX}1`, `${PREFIX}2`];
const HEADER_BYTES_MAX = 64 * KiB;

const digestOf = (line: string): string => checksum(Buffer.from(line)).toString('hex');

export async function headerObjects(objects: Objects): Promise<StoredObject[]> {
  return (await objects.list(PREFIX)).filter(({ key }) => KEYS.includes(key));
}

/** Returns undefined if the copy is damaged. */
async function readCopy(objects: Objects, object: StoredObject): Promise<StoreHeader | undefined> {
  const content = await objects.read(object, 0, Math.min(object.bytes, HEADER_BYTES_MAX));
  const [line = '', digest] = content?.toString().split('\n') ?? [];
  const parsed = v.safeParse(v.pipe(text, v.parseJson(), v.looseObject({ version: integer(1) })), line);
  if (digest !== digestOf(line) || !parsed.success) return undefined;
  if (parsed.output.version > FORMAT_VERSION)
    throw objects.failure(
      'ENOTSUP',
      `the backup has format ${parsed.output.version}, which this release does not know`,
      'Upgrade Ostraka.',
    );
  const header = v.safeParse(storeHeaderSchema, parsed.output);
  return header.success ? header.output : undefined;
}

/** Returns undefined if the prefix is empty. @throws OperatingError ENOTEMPTY if it holds something else; EBADMSG; ENOTSUP */
export async function readHeader(objects: Objects): Promise<StoreHeader | undefined> {
  const copies = await headerObjects(objects);
  for (const copy of copies) {
    const header = await readCopy(objects, copy);
    if (header !== undefined) return header;
  }
  if (copies.length > 0) throw objects.damage(KEYS.join(' and its copy '), 'are damaged');
  for await (const page of objects.pages('')) {
    // Consoles show a folder by means of an empty object.
    const key = page.find((object) => object.key !== '')?.key;
    if (key === undefined) continue;
    if (/^log\/\d{10}$/.test(key)) throw objects.damage(KEYS.join(' and its copy '), 'are missing');
    throw objects.failure(
      'ENOTEMPTY',
      'the address holds other objects, and no backup',
      'Check the prefix. A new backup needs an empty one.',
    );
  }
  return undefined;
}

/** Writing the same header again completes an interrupted creation. @throws OperatingError EEXIST, or as `readHeader` does */
export async function writeHeader(objects: Objects, header: StoreHeader): Promise<void> {
  const taken = objects.failure('EEXIST', 'the address already holds another backup', 'Give its key, or choose another prefix.');
  if (((await readHeader(objects)) ?? header).id !== header.id) throw taken;
  await completeHeader(objects, header).catch((thrown: unknown) => {
    if (isErrno(thrown, 'EEXIST')) throw taken;
    throw thrown;
  });
}

/** Writes the copies that are missing. */
export async function completeHeader(objects: Objects, header: StoreHeader): Promise<void> {
  const line = JSON.stringify(v.parse(storeHeaderSchema, header));
  const present = (await headerObjects(objects)).map(({ key }) => key);
  for (const key of KEYS) if (!present.includes(key)) await objects.create(key, [Buffer.from(`${line}\n${digestOf(line)}\n`)]);
}

/** Returns a sentence for each copy that is missing, or is not this header. */
export async function headerProblems(objects: Objects, header: StoreHeader): Promise<string[]> {
  const [copies, problems] = [await headerObjects(objects), [] as string[]];
  for (const key of KEYS) {
    const copy = copies.find((each) => each.key === key);
    const what = `${key}, one of the two copies of the header, is`;
    if (copy === undefined) problems.push(`${what} missing; the next run writes it again`);
    else if (!isDeepStrictEqual(await readCopy(objects, copy), header))
      problems.push(`${what} damaged; delete it, and the next run writes it again`);
  }
  return problems;
}
