/**
 * A digest of the keys and sizes of the packs up to a run. If a listing still has the digest that it had when those
 * packs were examined, none of them has gone, and no tree has to be read to know that.
 */
import { Buffer } from 'node:buffer';
import { checksum } from '../../../base/native/checksums.js';
import type { RepositoryObject } from './packs/objects.js';
import { packRunPrefix } from './packs/pack-format.js';

const MODULUS = 2 ** 48;

export class Inventory {
  constructor(
    readonly run: number,
    public digest = 0,
  ) {}

  /** @param sign 1 for an object that exists or is new, and -1 for one that was deleted */
  readonly count = ({ key, bytes, isArchived = false }: RepositoryObject, sign: 1 | -1): void => {
    if (!key.startsWith('packs/') || key >= packRunPrefix(this.run + 1)) return;
    const hash = checksum(Buffer.from(`${key} ${bytes} ${isArchived}`)).readUIntLE(0, 6);
    this.digest = (this.digest + MODULUS + sign * hash) % MODULUS;
  };
}
