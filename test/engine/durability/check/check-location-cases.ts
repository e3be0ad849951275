/** Defines the cases of check.test.ts in which rows no longer give a blob's location. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import type { IndexStore } from '../../../../src/metadata/index/api/index-store.js';
import {
  decodeEndangered,
  encodeEndangered,
  encodeLocationRow,
} from '../../../../src/metadata/index/schema/blob-rows.js';
import * as tables from '../../../../src/metadata/index/schema/tables.js';
import { encodeLocation, MISSING } from '../../../../src/data/storage/format/location-codec.js';
import { blob, locationOf, sound, type Case } from './check-pool.js';
import { indexAfter } from '../../namespace/fixture.js';

async function isWhereItWas(index: IndexStore): Promise<void> {
  const before = await locationOf(indexAfter(sound.entries).index);
  t.same(await locationOf(index), before);
}

export const locationCases: readonly Case[] = [
  {
    code: 'location',
    name: 'the location of another blob',
    break: async (tx) => {
      tx.put(tables.blobKey(blob), encodeLocationRow(encodeLocation({ ...(await locationOf(tx)), blob: blob + 7 })));
    },
    then: isWhereItWas,
  },
  {
    code: 'location',
    name: 'a location that cannot be decoded is found on the disks, also where something else comes first',
    break: async (tx) => {
      tx.put(tables.blobKey(blob), Buffer.from([99]));
      tx.put(tables.countersKey(), Buffer.from([200, 1]));
    },
    also: ['row-damaged', 'next-inode'],
    then: isWhereItWas,
  },
  {
    code: 'location',
    name: 'a location that cannot be decoded, of a blob of which one shard is bad and another one is being freed',
    break: async (tx) => {
      const location = await locationOf(tx);
      const shards = location.shards.map((place, shard) => (shard === 0 ? place : MISSING));
      tx.put(tables.freeKey(blob, 5), encodeLocationRow(encodeLocation({ ...location, shards })));
      tx.put(tables.endangeredKey(blob), encodeEndangered([1]));
      tx.put(tables.blobKey(blob), Buffer.from([99]));
    },
    also: ['row-damaged'],
    then: async (index) => {
      t.same(decodeEndangered(must(await index.get(tables.endangeredKey(blob)), 'recorded')), [0, 1]);
    },
  },
];
