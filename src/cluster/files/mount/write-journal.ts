/**
 * Copies the unsaved writes of a mount into shared memory, so that they survive a crash of its process. Each batch has
 * a file, to which a write is added before it is answered. The calls are synchronous, because the files are on a tmpfs.
 */
import { Buffer } from 'node:buffer';
import { closeSync, openSync, unlinkSync, writeFileSync, writevSync } from 'node:fs';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { deserialize, serialize } from 'node:v8';
import type { MessageCipher } from '../../../base/crypto/message-cipher.js';
import { refuse } from '../../../base/errors.js';
import { ignoreInCleanup, ignoreOptionalStep } from '../../../base/expected-errors.js';
import type { Ino } from '../../../engine/namespace/api/namespace.js';
import type { FileWrite } from './batch.js';
import type { MountRecord } from './mount-record.js';

/** A record begins with the lengths of its description and of its data. */
const LENGTHS_BYTES = 8;
/** An empty batch with this id says that writes of the file were lost. */
export const LOSS_ID = '0';

/** A batch that an earlier process has not seen committed. */
export interface JournaledBatch {
  readonly id: string;
  readonly ino: Ino;
  readonly writes: readonly FileWrite[];
}

export interface JournalPlace {
  readonly folder: string;
  /** Shared memory can be swapped to a disk, so an encrypted cluster seals the writes (I13). */
  readonly cipher: MessageCipher | undefined;
}

export class WriteJournal {
  /** Without a place, the writers of a crashed mount learn that their unsaved writes are lost. */
  place: JournalPlace | undefined;
  /** The descriptors of the batches that still take writes, by their ids. */
  readonly #open = new Map<string, number>();
  /** The names of the files that lack something. */
  readonly #incomplete = new Set<string>();

  constructor(private readonly record: MountRecord) {}

  add(ino: Ino, id: string, write: FileWrite): void {
    this.#write(`${ino}-${id}`, (place, name) => this.#append(place, name, id, write));
  }

  /** Records that the open files of an inode have lost writes. `remove` with LOSS_ID ends that. */
  markLoss(ino: Ino): void {
    this.#write(`${ino}-${LOSS_ID}`, ({ folder }, name) => writeFileSync(join(folder, name), '', { mode: 0o600 }));
  }

  /** Records that a batch takes no more writes. */
  close(id: string): void {
    const descriptor = this.#open.get(id);
    this.#open.delete(id);
    if (descriptor !== undefined) closeSync(descriptor);
  }

  /** Forgets a batch that is committed, or whose loss is recorded. */
  remove(ino: Ino, id: string): void {
    try {
      if (this.place !== undefined) unlinkSync(join(this.place.folder, `${ino}-${id}`));
    } catch (thrown) {
      ignoreInCleanup(thrown);
    }
    const wasIncomplete = this.#incomplete.delete(`${ino}-${id}`);
    if (wasIncomplete) this.record.doubts--;
  }

  /** Yields what an earlier process has left, the oldest batch first. @throws OperatingError EIO */
  async *read(): AsyncGenerator<JournaledBatch> {
    const { folder, cipher } = this.place ?? refuse('EIO', 'the journal of the mount cannot be read');
    const batches = (await readdir(folder)).map((name) => name.split('-').map(Number));
    for (const [ino = 0, id = 0] of batches.sort(([, a = 0], [, b = 0]) => a - b)) {
      const name = `${ino}-${id}`;
      const writes = decodeWrites(await readFile(join(folder, name)), Buffer.from(name), cipher);
      yield { id: String(id), ino, writes };
    }
  }

  #write(name: string, write: (place: JournalPlace, name: string) => void): void {
    if (this.#incomplete.has(name)) return;
    try {
      if (this.place !== undefined) return write(this.place, name);
    } catch (thrown) {
      ignoreOptionalStep(thrown);
    }
    this.#incomplete.add(name);
    this.record.doubts++;
  }

  #append({ folder, cipher }: JournalPlace, name: string, id: string, { data, ...described }: FileWrite): void {
    const descriptor = this.#open.getOrInsertComputed(id, () => openSync(join(folder, name), 'ax', 0o600));
    const parts = [serialize(described), data].map((part) => cipher?.seal(part, Buffer.from(name)) ?? part);
    const lengths = Buffer.allocUnsafe(LENGTHS_BYTES);
    for (const [at, { length }] of parts.entries()) lengths.writeUInt32LE(length, 4 * at);
    const bytes = parts.reduce((sum, { length }) => sum + length, LENGTHS_BYTES);
    if (writevSync(descriptor, [lengths, ...parts]) < bytes) refuse('ENOSPC', 'the shared memory is full');
  }
}

/** A record that was cut short belongs to a write that had no answer. */
function decodeWrites(file: Buffer, context: Buffer, cipher: MessageCipher | undefined): FileWrite[] {
  const unseal = (stored: Buffer): Buffer =>
    (cipher === undefined ? stored : cipher.unseal(stored, context)) ?? refuse('EIO', 'a journaled write is damaged');
  const writes: FileWrite[] = [];
  for (let at = 0; at + LENGTHS_BYTES <= file.length;) {
    const dataStart = at + LENGTHS_BYTES + file.readUInt32LE(at);
    const end = dataStart + file.readUInt32LE(at + 4);
    if (end > file.length) break;
    const described = deserialize(unseal(file.subarray(at + LENGTHS_BYTES, dataStart))) as Omit<FileWrite, 'data'>;
    writes.push({ ...described, data: unseal(file.subarray(dataStart, end)) });
    at = end;
  }
  return writes;
}
