/**
 * The program that writes and verifies files in a guest. writer.ts is the other end.
 *
 *   write FOLDER REPORT STOP   writes until the file STOP exists, and exits with an error if a call fails
 *   verify REPORT              prints a line for each reported file that is not intact
 *
 * The report gets the line "PATH BYTES" whenever a sync has returned. A file's content follows from its path.
 */
import { createCipheriv, createHash } from 'node:crypto';
import { appendFileSync, constants, createReadStream, existsSync } from 'node:fs';
import { mkdir, open, readFile, rename } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { KiB, MiB } from '../../../src/base/limits.js';

/** They range from a file that the index holds to one that is written past the disks' page cache. */
const SIZES = [100, 3000, 70 * KiB, 20 * KiB, 600 * KiB + 1, 5000, 5 * MiB + 3];
const LOG_RECORD_BYTES = 1000;
/** The pause keeps a fast machine from filling the pool while the test waits for something. */
const PAUSE_MS = 100;

const noise = createCipheriv('aes-128-ctr', Buffer.alloc(16), Buffer.alloc(16)).update(Buffer.alloc(12 * MiB));

function contentOf(path: string, bytes: number): Buffer {
  const start = createHash('sha256').update(path).digest().readUInt32LE() % (4 * MiB);
  return noise.subarray(start, start + bytes);
}

async function syncFolder(folder: string): Promise<void> {
  const handle = await open(folder, 'r');
  await handle.sync();
  await handle.close();
}

async function createSynced(path: string, content: Buffer): Promise<void> {
  const file = await open(path, 'wx');
  await file.writeFile(content);
  await file.sync();
  await file.close();
}

async function write(folder: string, report: string, stop: string): Promise<void> {
  const created: { path: string; bytes: number }[] = [];
  const acknowledge = (path: string, bytes: number): void => appendFileSync(report, `${path} ${bytes}\n`);
  const repeat = async (step: (round: number) => Promise<void>): Promise<void> => {
    for (let round = 0; !existsSync(stop); round++) {
      await step(round);
      await sleep(PAUSE_MS);
    }
  };

  const create = async (round: number): Promise<void> => {
    const path = join(folder, `created-${round}`);
    const bytes = SIZES[round % SIZES.length] ?? 0;
    await createSynced(path, contentOf(path, bytes));
    acknowledge(path, bytes);
    created.push({ path, bytes });
  };
  const createAndRename = async (round: number): Promise<void> => {
    const path = join(folder, `renamed-${round}`);
    const bytes = SIZES[(round + 3) % SIZES.length] ?? 0;
    await createSynced(`${path}.new`, contentOf(path, bytes));
    await rename(`${path}.new`, path);
    await syncFolder(folder);
    acknowledge(path, bytes);
  };
  const readBack = async (round: number): Promise<void> => {
    const earlier = created[round % created.length];
    if (earlier === undefined) return;
    const content = await readFile(earlier.path, { flag: constants.O_RDONLY | constants.O_DIRECT });
    if (!content.equals(contentOf(earlier.path, earlier.bytes))) throw new Error(`${earlier.path} reads wrong`);
  };

  await mkdir(folder);
  const logPath = join(folder, 'log');
  const log = await open(logPath, 'ax');
  const append = async (round: number): Promise<void> => {
    const bytes = (round + 1) * LOG_RECORD_BYTES;
    await log.appendFile(contentOf(logPath, bytes).subarray(-LOG_RECORD_BYTES));
    await log.datasync();
    acknowledge(logPath, bytes);
  };
  await Promise.all([create, createAndRename, append, readBack].map(repeat));
  await log.close();
}

/** Returns what is wrong with a file, if anything. A log may have grown since its last acknowledged record. */
async function findFault(path: string, bytes: number): Promise<string | undefined> {
  // `readFile` would take the short read before an unreadable page for the end of the file.
  const reading = buffer(createReadStream(path, { highWaterMark: MiB }));
  const content = await reading.catch((error: unknown) => String((error as NodeJS.ErrnoException).code));
  if (typeof content === 'string') return content;
  const hasItsSize = basename(path) === 'log' ? content.length >= bytes : content.length === bytes;
  if (!hasItsSize) return `${content.length} bytes instead of ${bytes}`;
  return content.equals(contentOf(path, content.length)) ? undefined : 'wrong content';
}

async function verify(report: string): Promise<void> {
  const text = await readFile(report, 'utf8');
  const sizes = new Map([...text.matchAll(/^(\S+) (\d+)\n/gm)].map(([, path = '', bytes]) => [path, Number(bytes)]));
  if (sizes.size === 0) throw new Error(`${report} names no file`);
  for (const [path, bytes] of sizes) {
    const fault = await findFault(path, bytes);
    if (fault !== undefined) process.stdout.write(`${path}: ${fault}\n`);
  }
}

const [verb, first = '', second = '', third = ''] = process.argv.slice(2);
if (verb === 'write') await write(first, second, third);
else await verify(first);
