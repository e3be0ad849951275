/** Carries a page of a listing to a worker in columns. V8 takes several times as long to copy a thousand objects. */
import type { ObjectListing, ObjectSummary } from '../../../engine/namespace/api/object-store.js';

/** A page of a listing, with the fields of its objects in columns. */
export interface PackedListing extends Omit<ObjectListing, 'objects'> {
  readonly keys: readonly string[];
  readonly etags: readonly string[];
  /** The result of `numbersOf` for each object. */
  readonly numbers: Float64Array;
}

const NUMBERS = 10;

function numbersOf({ size, modified, version, age, storageClass = 0 }: ObjectSummary): number[] {
  const { isCurrent, sinceMs, lockedUntilMs, changed } = age;
  return [
    size,
    modified.seconds,
    modified.nanoseconds,
    version,
    Number(isCurrent),
    sinceMs,
    lockedUntilMs,
    changed.seconds,
    changed.nanoseconds,
    storageClass,
  ];
}

export function packListing({ objects, ...rest }: ObjectListing): PackedListing {
  const numbers = new Float64Array(NUMBERS * objects.length);
  objects.forEach((object, row) => numbers.set(numbersOf(object), NUMBERS * row));
  return { ...rest, keys: objects.map(({ key }) => key), etags: objects.map(({ etag }) => etag), numbers };
}

export function unpackListing({ keys, etags, numbers, ...rest }: PackedListing): ObjectListing {
  const objects = keys.map((key, row): ObjectSummary => {
    const at = (column: number): number => numbers[NUMBERS * row + column] ?? 0;
    const modified = { seconds: at(1), nanoseconds: at(2) };
    const changed = { seconds: at(7), nanoseconds: at(8) };
    const age = { isCurrent: at(4) === 1, sinceMs: at(5), lockedUntilMs: at(6), changed };
    const summary = { key, size: at(0), etag: etags[row] ?? '', modified, version: at(3), age };
    return at(9) === 0 ? summary : { ...summary, storageClass: at(9) };
  });
  return { ...rest, objects };
}
