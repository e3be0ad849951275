/** Measures the processor time and the memory of all processes of a server. */
import { readdir, readFile } from 'node:fs/promises';
import { pidsOf } from '../../support/janitor.js';
import { sleep } from '../../support/pool.js';

const TICK_MICROSECONDS = 10_000;
const SAMPLE_MS = 50;
const QUIET_MS = 150;
const QUIET_POLLS_MAX = 10;

/**
 * Processor time in microseconds. The owner is Ostraka's daemon without its child processes, and the event loop is its
 * main thread.
 */
export type ProcessorTime = Record<'all' | 'owner' | 'eventLoop' | 'client', number>;

/** Returns nothing for a process that has ended. */
const readProc = (path: string): Promise<string> => readFile(`/proc/${path}`, 'utf8').catch(() => '');

async function statOf(path: string): Promise<{ parent: number; own: number; endedChildren: number }> {
  const text = await readProc(`${path}/stat`);
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ');
  const timeAt = (at: number): number => (Number(fields[at] ?? 0) + Number(fields[at + 1] ?? 0)) * TICK_MICROSECONDS;
  return { parent: Number(fields[1]), own: timeAt(11), endedChildren: timeAt(13) };
}

/** Returns the processes whose environment names the directory `root`, and their descendants. */
export async function processesOf(root: string): Promise<number[]> {
  const found = new Set(await pidsOf([root]));
  const all = (await readdir('/proc')).filter((name) => /^\d+$/.test(name));
  const parents = await Promise.all(all.map(async (name) => [Number(name), (await statOf(name)).parent] as const));
  for (const pid of found) {
    for (const [child, parent] of parents) {
      if (parent === pid) found.add(child);
    }
  }
  return [...found];
}

const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0);

export class ProcessorMeter {
  /** @param owner the id of the daemon, if the server is Ostraka */
  constructor(
    readonly root: string,
    readonly owner?: number,
  ) {}

  /**
   * Returns the result of `act`, and the time that it cost. That includes the work that the server does until it is
   * idle again.
   */
  async measure<T>(act: () => Promise<T>): Promise<[T, ProcessorTime]> {
    const before = await this.#read();
    const start = process.cpuUsage();
    const result = await act();
    const { user, system } = process.cpuUsage(start);
    let after = await this.#read();
    for (let polls = 0, busy = true; busy && polls < QUIET_POLLS_MAX; polls++) {
      await sleep(QUIET_MS);
      const { all } = after;
      after = await this.#read();
      busy = after.all - all > TICK_MICROSECONDS;
    }
    const spent = (part: keyof typeof before): number => after[part] - before[part];
    return [result, { all: spent('all'), owner: spent('owner'), eventLoop: spent('eventLoop'), client: user + system }];
  }

  async #read(): Promise<Omit<ProcessorTime, 'client'>> {
    const { root, owner = 0 } = this;
    const stats = await Promise.all((await processesOf(root)).map((pid) => statOf(`${pid}`)));
    return {
      all: sum(stats.map(({ own, endedChildren }) => own + endedChildren)),
      owner: (await statOf(`${owner}`)).own,
      eventLoop: (await statOf(`${owner}/task/${owner}`)).own,
    };
  }
}

/** Returns the milliseconds that each kind of process spends during `act`. A child that ends counts with its parent. */
export async function timeByKind(
  root: string,
  kindOf: (commandLine: string) => string,
  act: () => Promise<unknown>,
): Promise<Map<string, number>> {
  const times = new Map<string, number>();
  const add = async (sign: number): Promise<void> => {
    for (const pid of await processesOf(root)) {
      const kind = kindOf(await readProc(`${pid}/cmdline`));
      const { own, endedChildren } = await statOf(`${pid}`);
      times.set(kind, (times.get(kind) ?? 0) + (sign * (own + endedChildren)) / 1000);
    }
  };
  await add(-1);
  await act();
  await add(1);
  return times;
}

/** Samples the sum of the processes' proportional set sizes during `act`. Shared memory therefore counts once. */
export async function peakMemory<T>(root: string, act: () => Promise<T>): Promise<[T, peakBytes: number]> {
  const state = { running: true, peakBytes: 0 };
  const sampling = (async () => {
    for (let samples = 0, pids: number[] = []; state.running; samples++) {
      if (samples % 10 === 0) pids = await processesOf(root);
      const texts = await Promise.all(pids.map((pid) => readProc(`${pid}/smaps_rollup`)));
      state.peakBytes = Math.max(
        state.peakBytes,
        1024 * sum(texts.map((text) => Number(/^Pss:\s+(\d+)/m.exec(text)?.[1] ?? 0))),
      );
      await sleep(SAMPLE_MS);
    }
  })();
  const result = await act().finally(() => (state.running = false));
  await sampling;
  return [result, state.peakBytes];
}
