/** Creates and opens repositories. This is the daemon's half of the work; keys.ts is the command's. */
import { Buffer } from 'node:buffer';
import { isErrno } from '../../../base/errors.js';
import { ignoreCodes, ignoreAsUnknown, ignoreUntilRetry } from '../../../base/expected-errors.js';
import type { KeySlot, SlotKey } from '../../../base/crypto/key-slot-format.js';
import { isDirectoryAddress } from '../../../data/disk/object/directory-address.js';
import { DirectoryClient } from '../../../data/disk/directory-client.js';
import { connectS3 } from '../../../data/disk/s3/connect.js';
import type { Risk, VersionedClient } from '../../../data/disk/s3/versioned-client.js';
import { ACCESS_ACL } from '../../../engine/namespace/api/acl.js';
import type { FileRange, MissingFile } from '../../../engine/namespace/api/missing-files.js';
import { type PrivateAncestors, ancestorIdentity } from '../../../engine/namespace/api/restore-plan.js';
import { isOpenMode } from '../../../engine/namespace/tree/private-paths.js';
import { partAddress } from '../transfer/part-address.js';
import type { Repository, RestorePoint, RepositoryHeader, RepositoryKey, RepositoryOptions } from './api.js';
import type { PackExtent } from './packs/pack-format.js';
import { Check } from './check.js';
import { Expiry } from './expiry.js';
import { readHeader, repairHeader, writeHeader } from './header.js';
import { beginIncoming } from './begin-incoming.js';
import { expectedPoints, type PointManifest, type TreeReference } from './log.js';
import { Objects } from './packs/objects.js';
import { ignoreDamage } from './packs/pack-reader.js';
import { openOutgoing, readAccounts, readDefinitions } from './outgoing.js';
import { rewriteHeaderKey, finishKeyChange, loadRepositoryHeader } from './own-header.js';
import { manifestToPoint, RepositoryDependencies } from './dependencies.js';
import { PackSealer } from './packs/sealer.js';
import * as rows from './rows.js';
import { ROW, rowKey, decodeAttributes, decodeLinkRow, nameKey } from './rows.js';

type Connect = (options: RepositoryOptions) => Promise<VersionedClient>;

const connectStore: Connect = (options) =>
  isDirectoryAddress(options.address)
    ? DirectoryClient.open(options)
    : connectS3(options.address, undefined, options.credentials);
const connectNew: Connect = (options) =>
  isDirectoryAddress(options.address) ? DirectoryClient.make(options) : connectStore(options);

async function withObjects<T>(
  options: RepositoryOptions,
  connect: Connect,
  use: (objects: Objects) => Promise<T>,
): Promise<T> {
  const objects = await Objects.open(await connect(options), options);
  return use(objects).finally(() => objects.close());
}

/**
 * Reads the header at an address, without a key. Returns undefined if the prefix is empty.
 * @throws OperatingError ENOTEMPTY if it holds something else; ENOTSUP for a later format
 */
export function readRepositoryHeader(
  options: RepositoryOptions,
  connect: Connect = connectStore,
): Promise<RepositoryHeader | undefined> {
  return withObjects(options, connect, readHeader);
}

/**
 * Creates a repository by writing its header.
 * @throws OperatingError EEXIST if the prefix holds another repository; ENOTEMPTY if it holds something else
 */
export async function createRepository(
  options: RepositoryOptions,
  header: RepositoryHeader,
  connect: Connect = connectNew,
  above?: string,
): Promise<void> {
  if (above !== undefined && isDirectoryAddress(above)) {
    // Connecting makes the directory.
    const parent = await connect({ ...options, address: above });
    parent.close();
  }
  await withObjects(options, connect, (objects) => writeHeader(objects, header));
}

/** Gives an empty address the header of the repository at `first`, which the key must open. One key then opens both. */
export async function createSibling(options: RepositoryOptions, key: RepositoryKey, first: string): Promise<void> {
  const firstOptions = { ...options, address: first };
  const header = await withObjects(firstOptions, connectStore, (objects) =>
    loadRepositoryHeader(dependenciesOf(objects, options, key), key),
  );
  await withObjects(options, connectNew, async (objects) => {
    const present = await readHeader(objects);
    const isForeign = present !== undefined && present.id !== header.id;
    if (!isForeign) {
      const records = await objects.list('log/');
      if (records.length > 0) return;
    }
    // Writing the header refuses a foreign repository.
    await writeHeader(objects, header);
  });
}

/**
 * Works like `readRepositoryHeader`, and also finds the repository of partition 0 below the address of a cluster's
 * backup.
 */
export async function findRepository(
  options: RepositoryOptions,
): Promise<{ header: RepositoryHeader | undefined; address: string }> {
  try {
    return { header: await readRepositoryHeader(options), address: options.address };
  } catch (thrown) {
    if (!isErrno(thrown, 'ENOTEMPTY')) throw thrown;
    const address = partAddress(options.address, 0);
    const ignoreNoRepository = ignoreCodes('ENOENT', 'ENOTDIR', 'ENXIO', 'ENOTEMPTY');
    const header = await readRepositoryHeader({ ...options, address }).catch(ignoreNoRepository);
    if (header === undefined) throw thrown;
    return { header, address };
  }
}

/** Works like `Repository.risks`, also before the repository exists. */
export function storeRisks(options: RepositoryOptions): Promise<readonly Risk[]> {
  return withObjects(options, connectStore, (objects) => objects.risks());
}

const dependenciesOf = (
  objects: Objects,
  { clock, random, parityPercent }: RepositoryOptions,
  key: RepositoryKey,
): RepositoryDependencies =>
  new RepositoryDependencies(objects, new PackSealer(key, random), clock, random, parityPercent);

/** Returns the slot of the key in force, or undefined if the repository is not encrypted. */
export function readCurrentSlot(options: RepositoryOptions, key: RepositoryKey): Promise<KeySlot | undefined> {
  return withObjects(options, connectStore, async (objects) => {
    const header = await loadRepositoryHeader(dependenciesOf(objects, options, key), key);
    return header.slots.at(-1);
  });
}

/**
 * Replaces the key slot of a repository. The master key stays the same.
 * @param record stores the key with its new slot durably
 */
export function changeRepositoryKey(
  options: RepositoryOptions,
  key: RepositoryKey,
  slotKey: SlotKey,
  record: (key: RepositoryKey) => Promise<void>,
  connect: Connect = connectStore,
): ReturnType<typeof rewriteHeaderKey> {
  return withObjects(options, connect, (objects) =>
    rewriteHeaderKey(dependenciesOf(objects, options, key), key, slotKey, record),
  );
}

/**
 * Connects to a repository, and checks the key against its header.
 * @throws OperatingError ENOENT if the prefix is empty; EXDEV if it holds another repository than the key's; EACCES for
 * a wrong master key
 */
export async function openRepository(
  options: RepositoryOptions,
  key: RepositoryKey,
  connect: Connect = connectStore,
): Promise<Repository> {
  const objects = await Objects.open(await connect(options), options);
  try {
    objects.outlastsOutages = true;
    const newDependencies = (): RepositoryDependencies => dependenciesOf(objects, options, key);
    return repositoryOf(newDependencies, await loadRepositoryHeader(newDependencies(), key), key);
  } catch (thrown) {
    objects.close();
    throw thrown;
  }
}

function repositoryOf(
  newDependencies: () => RepositoryDependencies,
  header: RepositoryHeader,
  key: RepositoryKey,
): Repository {
  const store = newDependencies();
  const { objects, log, rethrow } = store;
  const manifestOf = async ({ number, state }: RestorePoint): Promise<PointManifest> => {
    const { points } = await log.load();
    const manifest = points.get(number);
    if (manifest?.transfer.target.id !== state.id) {
      throw objects.failure('ENOENT', `the backup no longer has the point in time "${state.name}"`);
    }
    return manifest;
  };
  let manifests: ReadonlyMap<number, PointManifest> | undefined;
  let check: Check | undefined;
  return {
    traffic: objects.traffic,
    suspects: store.packs.suspects,
    async points() {
      const { points } = await log.load();
      return [...points].map(([number, manifest]) => manifestToPoint(number, manifest));
    },
    async unreadablePoints() {
      const state = await log.load();
      return expectedPoints(state).filter((number) => !state.points.has(number));
    },
    interrupted: async () => (await log.load()).head?.checkpoint?.transfer,
    async incoming(transfer, options = {}) {
      await repairHeader(objects, header).catch(ignoreUntilRetry);
      await finishKeyChange(store, key, header).catch(ignoreUntilRetry);
      return beginIncoming(store, transfer, options);
    },
    outgoing: async (point, path = [], included) =>
      openOutgoing(store, await manifestOf(point), path, included).catch(rethrow),
    async readFile(number, file) {
      manifests ??= (await log.load()).points;
      const tree = manifests.get(number)?.tree;
      if (tree === undefined) return undefined;
      return readFileRange(store, tree, file).catch(rethrow).catch(ignoreDamage);
    },
    accounts: async (point) => readAccounts(store, await manifestOf(point)).catch(rethrow),
    definitions: async (point) => readDefinitions(store, await manifestOf(point)).catch(rethrow),
    privateAncestors: async (point, path) =>
      readPrivateAncestors(store, (await manifestOf(point)).tree, path).catch(ignoreAsUnknown),
    expire: (points, { isThorough = false } = {}) => new Expiry(store, isThorough).run(points).catch(rethrow),
    async needsUpkeep() {
      const { head } = await log.load();
      const isSwept = head?.garbage === 'none' && head.sweep === undefined && head.checkpoint === undefined;
      return objects.protection.hasLock || !isSwept;
    },
    check(options = {}) {
      const suspects = [...(options.suspects ?? []), ...store.packs.suspects];
      store.packs.suspects.clear();
      check = new Check(newDependencies(), header, { ...options, suspects });
      return check.run().catch((thrown: unknown) => {
        check = undefined;
        return rethrow(thrown);
      });
    },
    findings: async () => check?.findings(),
    risks: () => objects.risks(),
    close: () => objects.close(),
  };
}

/**
 * Reads a range of a file from a point's tree. Returns undefined unless the point has all bytes of the range.
 * @throws OperatingError EBADMSG if its tree is damaged
 */
async function readFileRange(
  { trees, packs }: RepositoryDependencies,
  { root, top }: TreeReference,
  file: MissingFile,
): Promise<FileRange | undefined> {
  const { path, version } = file;
  const { start, end } = file.range ?? { start: 0, end: 0 };
  /** Returns the id of the linked node, or 0 if there is none. */
  const findLink = async (
    from: string,
    to: string,
    isMeant: (link: rows.BackupLink) => boolean = () => true,
  ): Promise<number> => {
    for await (const row of trees.rows(root, from, to)) {
      const link = rows.decodeLinkRow(...row);
      if (isMeant(link)) return link.id;
    }
    return 0;
  };
  let id = top;
  for (const name of path) {
    if (id === 0) break;
    id = await findLink(rows.nameKey(id, name), rows.nameKey(id, `${name}\0`));
  }
  if (id !== 0 && version !== undefined) {
    id = await findLink(
      rowKey(id, ROW.version, version.key),
      rowKey(id, ROW.version, `${version.key}\x01`),
      ({ place }) => place.kind === 'version' && place.key === version.key && place.version === version.id,
    );
  }

  const page = await trees.page(root, rowKey(id, ROW.attributes), rowKey(id, ROW.linked));
  const [attributes] = page.values;
  if (attributes === undefined) return undefined;
  const extents: PackExtent[] = [];
  for await (const row of trees.rows(root, rows.filePieceKey(id, start + 1), rowKey(id, ROW.content + 1))) {
    const piece = rows.decodePiece(...row);
    if (piece.offset >= end) break;
    const { extent } = rows.slicePiece(piece, start, end);
    if (extent !== undefined) extents.push(extent);
  }

  const found = await packs.readAll(extents);
  const { size, mtime, ctime } = rows.decodeAttributes(attributes);
  const data = Buffer.concat(extents.flatMap((extent) => found.get(extent) ?? []).map((part) => part.data));
  return data.length === end - start ? { size, mtime, ctime, data } : undefined;
}

/**
 * Returns the directories above a path whose mode or ACL may keep users out.
 * @throws OperatingError, also if the point lacks the path
 */
async function readPrivateAncestors(
  store: RepositoryDependencies,
  { root, top }: TreeReference,
  path: readonly string[],
): Promise<PrivateAncestors> {
  const get = async (key: string): Promise<string | undefined> =>
    (await store.trees.page(root, key, `${key}\0`)).values[0];
  const found: string[] = [];
  let id = top;
  for (const name of path) {
    const attributes = decodeAttributes((await get(rowKey(id, ROW.attributes))) ?? '');
    if (!isOpenMode(attributes.mode) || (await get(rowKey(id, ROW.xattr, ACCESS_ACL))) !== undefined) {
      found.push(ancestorIdentity(attributes));
    }
    const key = nameKey(id, name);
    const link = await get(key);
    id = decodeLinkRow(key, link ?? '').id;
  }
  return found;
}
