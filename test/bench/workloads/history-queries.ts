/** Gives a pool a history of many snapshots, and times `du`, `versions`, `find` and a purge beside another client. */
import { mkdir, open, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { taskPages } from '../../../src/admin/paging.js';
import type { ControlClient } from '../../../src/admin/socket/control-client.js';
import { measure } from './client.js';

export interface HistoryOptions {
  readonly folder: string;
  readonly client: string;
  readonly files: number;
  readonly snapshots: number;
}

const FILES_PER_DIRECTORY = 1000;
/** The share of the files that is rewritten after each snapshot. */
const REWRITTEN_SHARE = 0.005;
const LIMIT_SECONDS = 7200;
const PROBE_PAUSE_MS = 10;

/** Creates, syncs and removes a small file again and again, and returns how long each round took. */
async function probe(folder: string, isDone: () => boolean): Promise<number[]> {
  const rounds: number[] = [];
  do {
    const start = performance.now();
    const file = await open(join(folder, 'probe'), 'w');
    await file.writeFile('probe');
    await file.sync();
    await file.close();
    await stat(join(folder, 'probe'));
    await rm(join(folder, 'probe'));
    rounds.push(performance.now() - start);
    await sleep(PROBE_PAUSE_MS);
  } while (!isDone());
  return rounds.sort((a, b) => a - b);
}

async function timed(name: string, folder: string, work: () => Promise<string>): Promise<void> {
  let seconds: number | undefined;
  const start = performance.now();
  const working = work().finally(() => {
    seconds = (performance.now() - start) / 1000;
  });
  const [result, rounds] = await Promise.all([working, probe(folder, () => seconds !== undefined)]);
  const waits = `median ${(rounds[rounds.length >> 1] ?? 0).toFixed(0)} ms, longest ${(rounds.at(-1) ?? 0).toFixed(0)} ms`;
  process.stdout.write(`${name}: ${(seconds ?? 0).toFixed(2)} s, ${result}; another client: ${waits}\n`);
}

export async function measureHistory(daemon: ControlClient, options: HistoryOptions): Promise<void> {
  const { files, snapshots, client } = options;
  const folder = join(options.folder, 'tree');
  await mkdir(folder);
  const write = (from: number, count: number) =>
    measure(client, [], LIMIT_SECONDS, ['create', folder, `${from}`, `${count}`, `${-FILES_PER_DIRECTORY}`]);
  await write(0, files);
  const rewritten = Math.ceil(files * REWRITTEN_SHARE);
  for (let number = 0; number < snapshots; number++) {
    await writeFile(join(folder, 'notes'), `version ${number}`);
    await daemon.request({ verb: 'snapshot-create', name: `s${number}` });
    await write((number * rewritten) % files, rewritten);
  }
  await sleep(5000);

  const finish = async (request: Parameters<typeof taskPages>[1]): Promise<string> => {
    let count = 0;
    for await (const { items } of taskPages(daemon, request)) count += items.length;
    return `${count} items`;
  };
  await timed('nothing', options.folder, () => sleep(3000, 'idle'));
  await timed('du of the root', options.folder, async () => {
    let total;
    for await (const { state } of taskPages(daemon, { verb: 'du', path: [], limit: 50 })) total = state.result?.total;
    return `${total?.files} files, ${total?.history_bytes} bytes of history`;
  });
  const requests = {
    'du of one directory': { verb: 'du', path: ['tree', 'd0'], limit: 50 },
    versions: { verb: 'snapshot-versions', path: ['tree', 'notes'] },
    find: { verb: 'snapshot-find', path: [], name: 'f12345', limit: 1000 },
    'purge of one directory': { verb: 'snapshot-purge', path: ['tree', 'd0'] },
  } as const;
  for (const [name, request] of Object.entries(requests)) await timed(name, options.folder, () => finish(request));
}
