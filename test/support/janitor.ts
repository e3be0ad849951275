/**
 * Cleans up after a test or benchmark when it exits, even by `kill -9`. The janitor is a separate process that reads
 * the directories to clean from stdin, one on each line, and acts when stdin closes.
 */
import { spawn, type ChildProcess } from 'node:child_process';
import { readdir, readFile, rm } from 'node:fs/promises';
import { Socket } from 'node:net';
import { basename, join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { kill, run } from './run.js';

const program = fileURLToPath(import.meta.url);

export class Janitor {
  readonly #child: ChildProcess;
  readonly #finished: Promise<unknown>;

  constructor() {
    this.#child = spawn(process.execPath, [program], { stdio: ['pipe', 'ignore', 'inherit'], detached: true });
    this.#finished = new Promise((resolve) => this.#child.once('close', resolve).once('error', resolve));
  }

  /**
   * Adds directories to remove at the end, with their mounts, processes and loop devices. Their names must be unique.
   */
  watch(...folders: readonly string[]): void {
    for (const folder of folders) this.#child.stdin?.write(`${folder}\n`);
  }

  /** Lets this process exit without calling `finish`. The janitor then starts to clean up. */
  unref(): void {
    this.#child.unref();
    if (this.#child.stdin instanceof Socket) this.#child.stdin.unref();
  }

  /** Starts the clean-up and resolves when it has finished. */
  async finish(): Promise<void> {
    this.#child.stdin?.end();
    await this.#finished;
  }
}

let own: Janitor | undefined;

/** Arranges for these directories to be cleaned up when this process exits, however it exits. */
export function leaveNothing(...folders: readonly string[]): void {
  if (own === undefined) {
    own = new Janitor();
    own.unref();
  }
  own.watch(...folders);
}

function isWithin(path: string, folders: readonly string[]): boolean {
  return folders.some((folder) => path === folder || path.startsWith(`${folder}/`));
}

/** Returns the mount points under the directories, and the places where their files are mounted, innermost first. */
async function mountsOf(folders: readonly string[]): Promise<string[]> {
  const lines = (await readFile('/proc/self/mountinfo', 'utf8')).split('\n').map((line) => line.split(' '));
  // The path of a file that is mounted somewhere begins at its file system's root.
  const ofTheirs = (inside: string): boolean => folders.some((folder) => inside.includes(`/${basename(folder)}/`));
  return lines
    .filter(([, , , inside = '', place = '']) => isWithin(place, folders) || ofTheirs(inside))
    .map(([, , , , place = '']) => place)
    .reverse();
}

/** Returns the processes that were started with one of these directories, or a path under it, in their environment. */
export async function pidsOf(folders: readonly string[]): Promise<number[]> {
  const names = await readdir('/proc');
  const others = names.filter((name) => /^\d+$/.test(name) && Number(name) !== process.pid);
  const examine = async (name: string): Promise<number[]> => {
    const environment = await readFile(`/proc/${name}/environ`, 'utf8').catch(() => '');
    const hasFolder = environment.split('\0').some((line) => isWithin(line.slice(line.indexOf('=') + 1), folders));
    return hasFolder ? [Number(name)] : [];
  };
  // In a busy test, one read after the other takes so long that new commands start meanwhile.
  const found = await Promise.all(others.map(examine));
  return found.flat();
}

async function loopsOf(folders: readonly string[]): Promise<string[]> {
  const { stdout } = await run('losetup', ['-l', '-n', '-O', 'NAME,BACK-FILE'], { mayFail: true });
  return stdout
    .split('\n')
    .map((line) => line.trim().split(/\s+/))
    .filter(([, file = '']) => isWithin(file, folders))
    .map(([name = '']) => name);
}

/** Detaches the loop devices whose files lie in the directories, and returns their number. */
async function detachLoops(folders: readonly string[]): Promise<number> {
  const devices = await loopsOf(folders);
  for (const device of devices) {
    await run('losetup', ['-d', device], { mayFail: true, limitMs: 20_000 }).catch(String);
  }
  return devices.length;
}

/**
 * Deletes the journals that killed daemons left in shared memory. `config` is the directory of their pool definitions.
 */
export async function forgetJournals(config: string): Promise<void> {
  for (const name of await readdir(config).catch(() => [])) {
    if (!name.endsWith('.json')) continue;
    const poolId = /"poolId": *"(\w+)"/.exec(await readFile(join(config, name), 'utf8'))?.[1];
    if (poolId === undefined) continue;
    const folder = `/dev/shm/ostraka-${process.geteuid?.() ?? 0}`;
    for (const file of await readdir(folder).catch(() => [])) {
      if (file.endsWith(`-${poolId}`)) await rm(join(folder, file), { recursive: true, force: true });
    }
  }
}

/** Removes a directory that has no mounts below it, but may hold mount points that were left locked. */
export async function removeFolder(folder: string): Promise<void> {
  // Retries multiply with the depth of a tree, so a locked directory would hold the first attempt up for a minute.
  await rm(folder, { recursive: true, force: true }).catch(async () => {
    await run('find', [folder, '-xdev', '-type', 'd', '-exec', 'chattr', '-f', '-i', '{}', '+'], { mayFail: true });
    await rm(folder, { recursive: true, force: true, maxRetries: 5 });
  });
}

/** Removes everything. A step that fails must not prevent the others. */
async function clean(folders: readonly string[]): Promise<void> {
  const unmountAll = async (): Promise<void> => {
    for (const place of await mountsOf(folders)) {
      await run('umount', ['-l', place], { mayFail: true, limitMs: 20_000 }).catch(String);
    }
  };
  // A device whose file is a mount forgets its path when that is unmounted. One that is in use detaches itself later.
  await detachLoops(folders);
  await unmountAll();
  for (let round = 0; round < 50; round++) {
    const pids = await pidsOf(folders);
    if (pids.length === 0) break;
    for (const pid of pids) kill(pid, 'SIGKILL');
    await setTimeout(100);
  }
  await unmountAll();
  for (const folder of folders) {
    for (const name of ['.', ...(await readdir(folder).catch(() => []))]) {
      await forgetJournals(join(folder, name, 'config')).catch(String);
    }
  }
  // A file system that was unmounted lazily lets go of its device a moment later.
  for (let round = 0; round < 20; round++) {
    if ((await detachLoops(folders)) === 0) break;
    await setTimeout(round === 0 ? 0 : 250);
  }
  for (const folder of folders) await removeFolder(folder).catch(String);
}

if (process.argv[1] === program) {
  process.on('SIGINT', () => undefined);
  process.on('SIGTERM', () => undefined);
  const folders: string[] = [];
  createInterface({ input: process.stdin })
    .on('line', (line) => folders.push(line))
    .on('close', () => void clean(folders));
}
