/** Checks and repairs the rows of compressed and encrypted blobs, with real blob storage. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { systemClock } from '../../../../src/base/async/clock.js';
import type { Location } from '../../../../src/base/data/location.js';
import { KiB } from '../../../../src/base/limits.js';
import { FindingCollector } from '../../../../src/engine/durability/check/finding.js';
import { checkRecords } from '../../../../src/engine/durability/check/records.js';
import { tryDecodeLocation } from '../../../../src/engine/durability/survey/rows.js';
import { decodeEndangered, encodeLocationRow } from '../../../../src/metadata/index/schema/blob-rows.js';
import { decodeClassWalk } from '../../../../src/metadata/index/schema/class-rows.js';
import { blobKey, endangeredKey, tableRange, TABLES } from '../../../../src/metadata/index/schema/tables.js';
import { MetadataStore } from '../../../../src/engine/namespace/transactions/metadata-store.js';
import { encodeLocation } from '../../../../src/data/storage/format/location-codec.js';
import { stripeGeometry } from '../../../../src/data/storage/format/record.js';
import { indexAfter } from '../../namespace/fixture.js';
import { keys, text } from '../../../data/storage/codec/contents.js';
import { forge } from '../../../data/storage/codec/forgery.js';
import { simulatedRig, type PoolShape } from '../../../data/storage/rig.js';

const content = text(200 * KiB);
const level = { compressionLevel: () => 3 };

/** Stores one blob, and returns a function that checks it with the given row and applies the repairs. */
async function poolWith(options: PoolShape['options']) {
  const rig = await simulatedRig({ disks: 6, k: 4, m: 2, options });
  const location = await rig.put(content);
  const { index } = indexAfter([]);
  const metadataStore = new MetadataStore(index, rig.storage, () => undefined, systemClock);
  await metadataStore.load();
  const repair = async (row: Uint8Array): Promise<FindingCollector['all']> => {
    await index.transact((tx) => {
      tx.put(blobKey(location.blob), row);
    });
    const findings = new FindingCollector(10);
    const disks = new Set([1, 2, 3, 4, 5, 6]);
    const reading = { index, view: index, pause: async () => undefined };
    await checkRecords({ ...reading, storage: rig.storage, disks, depth: 'frames', findings, failedDisks: new Set() });
    for (const { apply } of findings.all) {
      if (apply) await metadataStore.change(apply);
    }
    return findings.all;
  };
  return { rig, location, index, metadataStore, repair };
}

const rowOf = (location: Location): Uint8Array => encodeLocationRow(encodeLocation(location));

void t.test('a lost location is rebuilt with its encoding', async (t) => {
  for (const options of [level, { keys }, { keys, ...level }]) {
    const { rig, location, index, repair } = await poolWith(options);
    t.same(await repair(rowOf(location)), []);
    t.match(await repair(Buffer.of(99)), [{ code: 'location', repair: /rebuilt/ }]);
    const rebuilt = must(tryDecodeLocation(must(await index.get(blobKey(location.blob)), 'row')), 'location');
    t.ok((await rig.get(rebuilt)).equals(content));
  }
});

void t.test('a rebuilt location has lost its class, so the data is searched for conversion', async (t) => {
  const { index, metadataStore, repair } = await poolWith(level);
  const walks = async (): Promise<unknown> =>
    (await index.scan(tableRange(TABLES.classWalk, 9))).map((row) => decodeClassWalk(row).kind);
  await repair(Buffer.of(99));
  t.same(await walks(), [], 'a pool without classes gains no such row');
  metadataStore.classes.set(1, { number: 1, name: 'COLD', k: 4, m: 2, compressionLevel: 3, group: '', firstBlob: 0 });
  await repair(Buffer.of(99));
  await repair(Buffer.of(99));
  t.same(await walks(), ['extents']);
});

void t.test('a location is not rebuilt from a trailer that is not authentic', async (t) => {
  const { rig, location, repair } = await poolWith({ keys });
  const at = (location.bytes - 20) % stripeGeometry(location).shardBytes;
  for (const shard of [3, 4, 5]) forge(rig.backend, location, shard, at);
  const [finding] = await repair(Buffer.of(99));
  t.match(finding, { code: 'location', message: /fail authentication/ });
  t.equal(finding?.apply, undefined);
});

void t.test('altered shards are recorded for heal, and too many make the blob lost', async (t) => {
  const { rig, location, index, repair } = await poolWith({ keys });
  for (const shard of [2, 5]) forge(rig.backend, location, shard, 100);
  t.match(await repair(rowOf(location)), [{ code: 'record', message: /altered/ }]);
  t.same(decodeEndangered(must(await index.get(endangeredKey(location.blob)), 'row')), [2, 5]);
  forge(rig.backend, location, 4, 100);
  t.match(await repair(rowOf(location)), [{ code: 'blob-lost' }]);
});
