/**
 * Writes, reads, lists and deletes the objects of a checkpoint's runs in the stores. README.md gives their names and
 * format.
 */
import { Buffer } from 'node:buffer';
import { autoClose } from '../../base/auto-close.js';
import { asOperatingError, isErrno, OperatingError } from '../../base/errors.js';
import { MiB } from '../../base/limits.js';
import { checksum, CHECKSUM_BYTES, sameBytes } from '../../base/native/checksums.js';
import type { ListedPage, ObjectClient } from '../../data/disk/object/object-client.js';
import { decodeRegistryRecord, encodeRegistryRecord } from '../registry/records.js';
import { manifestSchema, type CheckpointManifest } from './layout.js';
import { ignoreReportedElsewhere } from '../../base/expected-errors.js';

/** A run is stored in objects of about this size. Its writer and its reader each hold one in memory. */
const CHECKPOINT_PART_BYTES = MiB;

/** Opens a client for the store at an address. */
export type ConnectStore = (address: string) => Promise<ObjectClient>;

const PREFIX = 'checkpoints/';
const manifestKey = (name: string): string => `${PREFIX}${name}/manifest`;
const partKey = (name: string, part: number): string => `${PREFIX}${name}/${String(part).padStart(6, '0')}`;

/**
 * Returns the name of a run of a checkpoint. Names sort by age. An epoch has one leader, which never uses a serial
 * number twice.
 */
export const runName = (epoch: number, serial: number): string =>
  `${String(epoch).padStart(7, '0')}-${String(serial).padStart(10, '0')}`;

export async function withStore<T>(
  connect: ConnectStore,
  address: string,
  use: (client: ObjectClient) => Promise<T>,
): Promise<T> {
  using client = autoClose(await connect(address));
  return await use(client);
}

export async function* listPages(client: ObjectClient, prefix: string, delimited = false): AsyncGenerator<ListedPage> {
  let token: string | undefined;
  do {
    const page = await client.list({ prefix, delimited, token });
    yield page;
    token = page.next;
  } while (token !== undefined);
}

function put(client: ObjectClient, key: string, content: Buffer): Promise<void> {
  return client.create(key, [content, checksum(Buffer.from(key), content)]);
}

async function get(client: ObjectClient, key: string, signal?: AbortSignal): Promise<Buffer> {
  const object = await client.read(key, undefined, signal);
  const content = object.subarray(0, -CHECKSUM_BYTES);
  if (sameBytes(checksum(Buffer.from(key), content), object.subarray(content.length))) return content;
  throw new OperatingError('EBADMSG', `the object ${key} does not match its checksum`, { disk: client.address });
}

/** Groups the pieces of an export into parts. */
export async function* groupIntoParts(pieces: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let waiting: Buffer[] = [];
  let bytes = 0;
  for await (const piece of pieces) {
    waiting.push(piece);
    bytes += piece.length;
    if (bytes < CHECKPOINT_PART_BYTES) continue;
    yield Buffer.concat(waiting);
    waiting = [];
    bytes = 0;
  }
  if (bytes > 0) yield Buffer.concat(waiting);
}

export function writePart(client: ObjectClient, name: string, part: number, content: Buffer): Promise<void> {
  return put(client, partKey(name, part), content);
}

export function readPart(client: ObjectClient, name: string, part: number, signal?: AbortSignal): Promise<Buffer> {
  return get(client, partKey(name, part), signal);
}

/** Writes the manifest of a run to a store. The manifest is written last, and makes the copy complete. */
export function writeManifest(client: ObjectClient, manifest: CheckpointManifest): Promise<void> {
  return put(client, manifestKey(manifest.name), encodeRegistryRecord(manifest));
}

export async function readCheckpointManifest(
  client: ObjectClient,
  name: string,
  signal?: AbortSignal,
): Promise<CheckpointManifest> {
  const key = manifestKey(name);
  return decodeRegistryRecord(manifestSchema, {
    key,
    value: await get(client, key, signal),
    createRevision: 0,
    modRevision: 0,
  });
}

/** Returns the names of the runs in a store, including incomplete ones. */
export async function listCheckpointRuns(client: ObjectClient): Promise<string[]> {
  const names: string[] = [];
  for await (const { prefixes } of listPages(client, PREFIX, true)) {
    names.push(...prefixes.map((each) => each.slice(PREFIX.length, -1)));
  }
  return names.filter((name) => /^\d{7}-\d{10}$/.test(name));
}

export async function deleteCheckpointRun(client: ObjectClient, name: string): Promise<void> {
  await client.delete([manifestKey(name)]);
  for await (const { objects } of listPages(client, `${PREFIX}${name}/`)) {
    if (objects.length > 0) await client.delete(objects.map(({ key }) => key));
  }
}

/**
 * Yields the export that a run holds. It begins with the store that answers first, and uses the others for parts that
 * fail.
 */
export async function* readParts(
  connect: ConnectStore,
  { name, parts, stores }: Pick<CheckpointManifest, 'name' | 'parts'> & { readonly stores: readonly string[] },
  signal?: AbortSignal,
): AsyncGenerator<Buffer, void, undefined> {
  const clients: ObjectClient[] = [];
  let failure = new OperatingError('ENOENT', 'no store has it');
  const note = (thrown: unknown): undefined => {
    if (!isErrno(thrown, 'EBADF')) failure = asOperatingError(thrown);
  };
  try {
    for (const address of stores) await connect(address).then((client) => clients.push(client), note);
    const asked = clients.map((client) => readCheckpointManifest(client, name, signal).then(() => client));
    for (const each of asked) each.catch(ignoreReportedElsewhere);
    let preferred = await Promise.any(asked).catch(ignoreReportedElsewhere);
    for (let part = 0; part < parts; part++) {
      let content: Buffer | undefined;
      for (const client of clients.toSorted((a, b) => Number(b === preferred) - Number(a === preferred))) {
        content = await readPart(client, name, part, signal).catch(note);
        preferred = client;
        if (content !== undefined) break;
      }
      if (content === undefined) {
        throw new OperatingError('EIO', `checkpoint ${name} cannot be read from any store: ${failure.message}`, {
          hint: `Bring back one of the stores that hold it: ${stores.join(', ')}`,
        });
      }
      yield content;
    }
  } finally {
    for (const client of clients) client.close();
  }
}
