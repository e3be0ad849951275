/** Checks the S3 stores that are to become disks, and their zones. `init`, `cluster init` and `disk add` use it. */
import { systemRandom } from '../../base/async/clock.js';
import { allSettled, OperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { isStoreAddress } from '../../data/disk/identity/disk-opener.js';
import { tryStore } from '../../data/disk/object/store-trial.js';
import { resolvePlace } from '../../data/disk/places.js';
import { isSameStore, storesOverlap } from '../../data/disk/s3/address.js';
import { connectS3 } from '../../data/disk/s3/connect.js';

const ZONE_LABEL = /^[\w.:-]{1,64}$/;

/** @throws OperatingError EINVAL unless `label` can name a zone. */
export function checkZone(label: string): void {
  if (ZONE_LABEL.test(label)) return;
  throw new OperatingError('EINVAL', `"${label}" is not a valid zone name`, {
    hint: 'Use letters, digits, dots, dashes, colons and underscores.',
  });
}

/** Whether two resolved places are the same. The options of a store, other than its endpoint, do not matter. */
export function isSameDiskPlace(a: string, b: string): boolean {
  return a === b || (a.startsWith('s3://') && b.startsWith('s3://') && isSameStore(a, b));
}

/**
 * Refuses a store that is one of `others`, lies inside one or contains one. Each would take the other's objects for its
 * own.
 */
export function refuseOverlap(address: string, others: readonly string[]): void {
  const other = others.find((each) => each.startsWith('s3://') && storesOverlap(address, each));
  if (other === undefined) return;
  const message = isSameStore(address, other)
    ? 'the same store would be two disks'
    : `this store overlaps the disk ${other}`;
  throw new OperatingError('EINVAL', message, {
    disk: address,
    hint: 'Give each disk a prefix of its own, outside those of the others.',
  });
}

/**
 * Splits the values of `--zone`. Each is DISK=LABEL. Addresses are long, so with stores there may instead be one bare
 * LABEL for each disk, in their order.
 * @param disks the resolved values of `--disk`
 * @throws OperatingError EINVAL
 */
export function splitZones(given: readonly string[], disks: readonly string[]): { place: string; label: string }[] {
  if (given.length > 0 && disks.some(isStoreAddress) && given.every((text) => !text.includes('='))) {
    for (const label of given) checkZone(label);
    if (given.length === disks.length) return disks.map((place, index) => ({ place, label: given[index] ?? '' }));
    throw new OperatingError(
      'EINVAL',
      `${plural(given.length, 'zone is', 'zones are')} given for ${plural(disks.length, 'disk')}`,
      {
        hint: 'Give one --zone LABEL for each --disk, in the same order, or write --zone DISK=LABEL.',
      },
    );
  }
  return given.map((text) => {
    const at = text.lastIndexOf('=');
    if (at < 0) {
      throw new OperatingError('EINVAL', `"${text}" is not a valid zone assignment`, { hint: 'Give DIR=LABEL.' });
    }
    const place = resolvePlace(text.slice(0, at));
    const label = text.slice(at + 1);
    checkZone(label);
    return { place, label };
  });
}

/** A store that is to become a disk, with its zone. */
export interface StoreDisk {
  /** In normal form. */
  readonly address: string;
  readonly zone: string | undefined;
}

/**
 * Parses the values of `--disk` and `--zone` where every disk must be a store. It contacts none of them.
 * @throws OperatingError EINVAL
 */
export function parseStoreDisks(disks: readonly string[], zones: readonly string[]): StoreDisk[] {
  const addresses: string[] = [];
  for (const text of disks) {
    if (!isStoreAddress(text)) throw notAStore(text);
    const address = resolvePlace(text);
    refuseOverlap(address, addresses);
    addresses.push(address);
  }
  const assigned = splitZones(zones, addresses);
  for (const { place, label } of assigned) {
    if (!addresses.some((address) => isSameDiskPlace(address, place))) {
      throw new OperatingError('EINVAL', `zone "${label}" is given for a store that is not a disk`, {
        disk: place,
        hint: 'Give zones for stores that are given with --disk.',
      });
    }
  }
  return addresses.map((address) => ({
    address,
    zone: assigned.findLast(({ place }) => isSameDiskPlace(address, place))?.label,
  }));
}

/**
 * Tries what a pool needs of each store among `places`, and resolves with warnings.
 * @throws OperatingError of the first store that is unsuitable
 */
export async function tryStores(places: readonly string[]): Promise<string[]> {
  const trials = places.filter(isStoreAddress).map(async (address) => {
    const client = await connectS3(address);
    return tryStore(client, systemRandom).finally(() => client.close());
  });
  return (await allSettled(trials)).flatMap((result) => {
    if (result.status === 'rejected') throw result.reason;
    return result.value;
  });
}

/** Returns the error for a directory that is given as a disk of a cluster. */
export function notAStore(path: string): OperatingError {
  return new OperatingError('EINVAL', 'the disks of a cluster must be S3 stores, which every node can reach', {
    path,
    hint: "Give 's3://BUCKET/PREFIX?endpoint=URL'.",
  });
}
