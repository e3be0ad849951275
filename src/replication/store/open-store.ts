/** Creates and opens backup stores. This is the daemon's half of the work; keys.ts is the command's. */
import { ignoreFailure } from '../../base/errors.js';
import { connectS3 } from '../../disk/s3/connect.js';
import type { VersionedClient } from '../../disk/s3/versioned-client.js';
import type { BackupStore, Point, StoreHeader, StoreKey, StoreOptions } from './api.js';
import { Check } from './check.js';
import { Expiry } from './expiry.js';
import { readHeader, repairHeader, writeHeader } from './header.js';
import { beginIncoming } from './incoming.js';
import type { Manifest } from './log.js';
import { Objects } from './packs/objects.js';
import { openOutgoing, readAccounts, readDefinitions } from './outgoing.js';
import { headerFor } from './own-header.js';
import { pointOf, StoreParts } from './parts.js';
import { Sealer } from './packs/sealer.js';

type Connect = (options: StoreOptions) => Promise<VersionedClient>;

const connectStore: Connect = ({ address, credentials }) => connectS3(address, undefined, credentials);

async function withObjects<T>(options: StoreOptions, connect: Connect, use: (objects: Objects) => Promise<T>): Promise<T> {
  const objects = await Objects.open(await connect(options), options);
  return use(objects).finally(() => objects.close());
}

/** Returns undefined if the prefix is empty. @throws OperatingError ENOTEMPTY if it holds something else; ENOTSUP for a later format */
export function readStoreHeader(options: StoreOptions, connect: Connect = connectStore): Promise<StoreHeader | undefined> {
  return withObjects(options, connect, readHeader);
}

/** @throws OperatingError EEXIST if the prefix holds another store; ENOTEMPTY if it holds something else */
export function createStore(options: StoreOptions, header: StoreHeader, connect: Connect = connectStore): Promise<void> {
  return withObjects(options, connect, (objects) => writeHeader(objects, header));
}

/** @throws OperatingError ENOENT if the prefix is empty; EXDEV if it holds another store than the key's; EACCES for a wrong master key */
export async function openStore(options: StoreOptions, key: StoreKey, connect: Connect = connectStore): Promise<BackupStore> {
  const objects = await Objects.open(await connect(options), options);
  try {
    const sealer = new Sealer(key, options.random);
    const newParts = (): StoreParts => new StoreParts(objects, sealer, options.clock, options.random);
    return storeOf(newParts, await headerFor(newParts(), key));
  } catch (thrown) {
    objects.close();
    throw thrown;
  }
}

function storeOf(newParts: () => StoreParts, header: StoreHeader): BackupStore {
  const store = newParts();
  const { objects, log, rethrow } = store;
  const manifestOf = async ({ number, state }: Point): Promise<Manifest> => {
    const manifest = (await log.load()).points.get(number);
    if (manifest?.transfer.target.id !== state.id)
      throw objects.failure('ENOENT', `the backup no longer has the point in time "${state.name}"`);
    return manifest;
  };
  return {
    traffic: objects.traffic,
    points: async () => [...(await log.load()).points].map(([number, manifest]) => pointOf(number, manifest)),
    interrupted: async () => (await log.load()).head?.checkpoint?.transfer,
    async incoming(transfer, options = {}) {
      await repairHeader(objects, header).catch(ignoreFailure);
      return beginIncoming(store, transfer, options);
    },
    outgoing: async (point, path = []) => openOutgoing(store, await manifestOf(point), path).catch(rethrow),
    accounts: async (point) => readAccounts(store, await manifestOf(point)).catch(rethrow),
    definitions: async (point) => readDefinitions(store, await manifestOf(point)).catch(rethrow),
    expire: (points, { isThorough = false } = {}) => new Expiry(store, isThorough).run(points).catch(rethrow),
    check: (options = {}) => new Check(newParts(), header, options).run().catch(rethrow),
    risks: () => objects.risks(),
    close: () => objects.close(),
  };
}
