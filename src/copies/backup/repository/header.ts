/**
 * Reads, writes and repairs the header of a repository. Nothing can be restored without its key slot, so it has two
 * copies. A change of the key writes the next revision under new names. Anyone who can write to the bucket can add such
 * an object, so none may hide an older one.
 */
import { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { KEY_SLOTS_MAX, slotText } from '../../../base/crypto/key-slot-format.js';
import { integer, text } from '../../../base/data/schemas.js';
import { isErrno } from '../../../base/errors.js';
import { KiB } from '../../../base/limits.js';
import { checksum } from '../../../base/native/checksums.js';
import { type RepositoryHeader, repositoryHeaderSchema } from './api.js';
import type { Objects, RepositoryObject } from './packs/objects.js';
import type { PackSealer } from './packs/sealer.js';

export const FORMAT_VERSION = 1;
const PREFIX = 'ostraka-backup.';
const BOTH = `${PREFIX}1 and its copy ${PREFIX}2`;
const HEADER_BYTES_MAX = 64 * KiB;
/** Only this many of the oldest copies are read. It leaves room for a replacement of each copy of each key. */
const COPIES_MAX = 4 * KEY_SLOTS_MAX;
/** Two damaged copies are joined if they differ in at most this many places. Each doubles the work. */
const DIFFERENCES_MAX = 8;

interface Copy {
  readonly object: RepositoryObject;
  /** Undefined if the copy is damaged, or has a later format. */
  readonly header?: RepositoryHeader | undefined;
  readonly version?: number;
  /** The bytes of a damaged copy. */
  readonly damaged?: Buffer | undefined;
}

const digestOf = (line: string): string => checksum(Buffer.from(line)).toString('hex');
const lineOf = (header: RepositoryHeader): string => JSON.stringify(v.parse(repositoryHeaderSchema, header));
const holds = (copy: Copy, header: RepositoryHeader): boolean =>
  copy.damaged === undefined && copy.header !== undefined && lineOf(copy.header) === lineOf(header);

/**
 * The number in the name of a copy, or NaN for another object. A suffix marks the replacement of a copy that could not
 * be deleted.
 */
const placeOf = ({ key }: RepositoryObject): number =>
  Number(/^([1-9]\d{0,8})(-\d+)?$/.exec(key.slice(PREFIX.length))?.[1]);

/** Returns the number of a header's revision, which is that of its newest key slot, or 1. */
export const headerRevision = ({ slots }: RepositoryHeader): number =>
  Math.max(1, ...slots.map(({ number }) => number));
const placesOf = (header: RepositoryHeader): [number, number] => [
  2 * headerRevision(header) - 1,
  2 * headerRevision(header),
];

function copyOf(object: RepositoryObject, content: Buffer | undefined): Copy {
  const [line = '', digest] = content?.toString().split('\n') ?? [];
  const parsed = v.safeParse(v.pipe(text, v.parseJson(), v.looseObject({ version: integer(1) })), line);
  if (digest !== digestOf(line) || !parsed.success) return { object, damaged: content };
  const header = v.safeParse(repositoryHeaderSchema, parsed.output);
  const { version } = parsed.output;
  return { object, version, header: header.success && version <= FORMAT_VERSION ? header.output : undefined };
}

/**
 * Pieces a header together from two copies that are damaged in different places. The checksum tells which choice is
 * right.
 */
function joined({ object, damaged: a }: Copy, b: Buffer | undefined): RepositoryHeader | undefined {
  if (a === undefined || a.length !== b?.length) return undefined;
  const starts = [...a.keys()].filter((at) => a[at] !== b[at] && a[at - 1] === b[at - 1]);
  if (starts.length > DIFFERENCES_MAX) return undefined;

  // Each bit of `choice` says which copy supplies one of the differences.
  for (let choice = 0; choice < 2 ** starts.length; choice++) {
    const pieces = starts.map((start, at) => {
      const source = (choice >> at) % 2 === 0 ? a : b;
      return source.subarray(at === 0 ? 0 : start, starts[at + 1]);
    });
    const { header } = copyOf(object, Buffer.concat(pieces));
    if (header !== undefined) return header;
  }
  return undefined;
}

/**
 * Returns the copies, oldest first. One that the store fails to read counts as damaged if another is intact.
 * @throws OperatingError ENOTSUP
 */
async function readCopies(objects: Objects): Promise<Copy[]> {
  const all = await objects.list(PREFIX);
  const listed = all.filter((object) => placeOf(object) > 0);
  listed.sort((a, b) => (a.modifiedMs ?? 0) - (b.modifiedMs ?? 0) || placeOf(a) - placeOf(b));
  const copies: Copy[] = [];
  const failures: unknown[] = [];
  for (const object of listed.slice(0, COPIES_MAX)) {
    try {
      const content = await objects.read(object, 0, Math.min(object.bytes, HEADER_BYTES_MAX));
      copies.push(copyOf(object, content));
    } catch (thrown) {
      if (!isErrno(thrown, 'EIO')) throw thrown;
      failures.push(thrown);
      copies.push({ object });
    }
  }

  const version = copies.find((copy) => copy.version !== undefined)?.version;
  if (version === undefined && failures.length > 0) throw failures[0];
  if (version !== undefined && version > FORMAT_VERSION) {
    throw objects.failure(
      'ENOTSUP',
      `the backup has format ${version}, which this release does not know`,
      'Upgrade Ostraka.',
    );
  }

  const [first, second] = copies;
  if (version !== undefined || first === undefined) return copies;
  // No copy is intact.
  return copies.with(0, { ...first, header: joined(first, second?.damaged) });
}

/**
 * Returns what a reader without the master key can know: the oldest header, with the slots of all revisions that are
 * still there. Returns undefined if the prefix is empty.
 * @throws OperatingError ENOTEMPTY if it holds something else; EBADMSG; ENOTSUP
 */
export async function readHeader(objects: Objects): Promise<RepositoryHeader | undefined> {
  const copies = await readCopies(objects);
  const first = copies.find(({ header }) => header !== undefined)?.header;
  if (first?.slots.length === 0) return first;
  if (first !== undefined) {
    const slots = copies.flatMap(({ header }) => (header?.id === first.id ? header.slots : []));
    const distinct = new Map(slots.map((slot) => [slotText(slot), slot]));
    return { ...first, slots: [...distinct.values()].slice(0, KEY_SLOTS_MAX) };
  }

  const hint =
    'The pool that makes the backup writes them again in "ostraka backup run", or else in "ostraka backup change-key".';
  if (copies.length > 0) throw objects.failure('EBADMSG', `the backup's object ${BOTH} are damaged`, hint);
  for await (const page of objects.pages('')) {
    // Consoles show a folder by means of an empty object.
    if (page.every(({ key }) => key === '')) continue;
    if (page.some(({ key }) => /^log\/\d{10}/.test(key))) {
      throw objects.failure('EBADMSG', `the backup's object ${BOTH} are missing`, hint);
    }
    throw objects.failure(
      'ENOTEMPTY',
      'the address holds other objects, and no backup',
      'Check the address, as the backup may be in a directory below it. A new backup needs an empty prefix or directory.',
    );
  }
  return undefined;
}

/** Returns the copies of the latest revision that was written with this master key. */
async function currentCopies(
  objects: Objects,
  sealer: PackSealer,
): Promise<{ object: RepositoryObject; header: RepositoryHeader }[]> {
  const copies = await readCopies(objects);
  const authentic = copies.flatMap(({ object, header }) =>
    header?.id === sealer.store && header.keyCheck === sealer.keyCheck(header.slots) ? { object, header } : [],
  );
  const latest = Math.max(...authentic.map(({ header }) => headerRevision(header)));
  return authentic.filter(({ header }) => headerRevision(header) === latest);
}

/** Returns the latest header that was written with this master key, if any. */
export async function currentHeader(objects: Objects, sealer: PackSealer): Promise<RepositoryHeader | undefined> {
  const [copy] = await currentCopies(objects, sealer);
  return copy?.header;
}

/** Returns the objects that hold the copies of `currentHeader`. */
export async function headerObjects(objects: Objects, sealer: PackSealer): Promise<RepositoryObject[]> {
  const copies = await currentCopies(objects, sealer);
  return copies.map(({ object }) => object);
}

/**
 * Writes both copies of a new repository's header. Writing the same header again completes an interrupted creation.
 * @throws OperatingError EEXIST, or as `readHeader` does
 */
export async function writeHeader(objects: Objects, header: RepositoryHeader): Promise<void> {
  const taken = objects.failure(
    'EEXIST',
    'the address already holds another backup',
    'Give its key, or choose another prefix.',
  );
  const existing = await readHeader(objects);
  if (lineOf(existing ?? header) !== lineOf(header)) throw taken;

  const copies = await readCopies(objects);
  const present = copies.filter((copy) => holds(copy, header)).map(({ object }) => placeOf(object));
  for (const place of placesOf(header).filter((each) => !present.includes(each))) {
    await writeCopy(objects, `${PREFIX}${place}`, header).catch((thrown: unknown) => {
      if (isErrno(thrown, 'EEXIST')) throw taken;
      throw thrown;
    });
  }
}

function writeCopy(objects: Objects, key: string, header: RepositoryHeader): Promise<void> {
  const line = lineOf(header);
  return objects.create(key, [Buffer.from(`${line}\n${digestOf(line)}\n`)]);
}

/** Returns false if Object Lock or the credentials forbid it. */
function remove(objects: Objects, object: RepositoryObject): Promise<boolean> {
  return objects.delete(object).catch((thrown: unknown) => {
    if (!isErrno(thrown, 'EACCES')) throw thrown;
    return false;
  });
}

/** Returns the places that lack an intact copy, each with the objects that it has instead. */
async function gapsOf(
  objects: Objects,
  header: RepositoryHeader,
): Promise<{ key: string; state: string; found: Copy[] }[]> {
  const copies = await readCopies(objects);
  return placesOf(header).flatMap((place) => {
    const found = copies.filter(({ object }) => placeOf(object) === place);
    if (found.some((copy) => holds(copy, header))) return [];
    return { key: `${PREFIX}${place}`, state: found.length === 0 ? 'missing' : 'damaged', found };
  });
}

/** Replaces the copies that are missing or damaged, and returns their number. */
export async function repairHeader(objects: Objects, header: RepositoryHeader): Promise<number> {
  const gaps = await gapsOf(objects, header);
  for (const { key, found } of gaps) {
    const taken = new Set<string>();
    // An intact header with other content may be the only slot of some key, so it stays.
    for (const copy of found) {
      const isRemoved = copy.version === undefined && (await remove(objects, copy.object));
      if (!isRemoved) taken.add(copy.object.key);
    }
    let free = key;
    for (let spare = 1; taken.has(free); spare++) free = `${key}-${spare}`;
    await writeCopy(objects, free, header);
  }
  return gaps.length;
}

/** Returns a sentence for each copy that is missing, or is not this header. */
export async function headerProblems(objects: Objects, header: RepositoryHeader): Promise<string[]> {
  const gaps = await gapsOf(objects, header);
  return gaps.map(({ key, state }) => `${key}, one of the two copies of the header, is ${state}`);
}

/**
 * Deletes the earlier revisions, provided that both copies of this one read back. Returns false if one of them stays.
 */
export async function removeEarlierHeaders(objects: Objects, header: RepositoryHeader): Promise<boolean> {
  if (headerRevision(header) === 1) return true;
  const listed = await objects.list(PREFIX);
  const earlier = listed.filter((object) => placeOf(object) < placesOf(header)[0]);
  if (earlier.length > 0 && (await gapsOf(objects, header)).length > 0) return false;
  let areGone = true;
  for (const object of earlier) {
    const isRemoved = await remove(objects, object);
    if (!isRemoved) areGone = false;
  }
  return areGone;
}
