/**
 * `npm run bench -- latency [--quick] [--only write,scrub] [--json FILE]` measures the 99th percentile latency of a 4
 * KiB read and of creating a 4 KiB file on an idle pool and during a large write, a scrub, a heal and a collection. It
 * also reports how long the daemon's event loop was blocked, from the histogram that `status --verbose` shows. The pool
 * uses six directories on one real disk, and the figures are printed and written to bench-results/latency.json.
 */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { parseArgs } from 'node:util';
import { must } from '../../src/base/assert.js';
import { summariseDurations } from '../../src/base/async/histogram.js';
import { packageRoot } from '../../src/base/package-root.js';
import type { FrontEndReport } from '../../src/admin/monitoring/api/front-end-report.js';
import { STALL_MS } from '../../src/pool/process/loop-delay.js';
import { TestPool } from '../support/pool.js';
import { run } from '../support/run.js';
import { markdownTable } from './reports/markdown.js';
import { load, percentile } from './workloads/user.js';

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    /** The last words of the burdens' names, with commas. */
    only: { type: 'string' },
    turns: { type: 'string' },
    json: { type: 'string' },
  },
});
const bigMiB = values.quick ? 256 : 2048;
const turns = Number(values.turns ?? (values.quick ? 1 : 4));
const TURN_MS = values.quick ? 1500 : 8000;

/**
 * Background work of a pool. It lasts until `end` resolves, and the measurement stops early when `goesOn` returns
 * false.
 */
interface Burden {
  readonly goesOn?: () => boolean;
  readonly writtenBytes?: () => Promise<number>;
  end(): Promise<void>;
}

const nothing: Burden = { end: () => Promise.resolve() };

async function dd(pool: TestPool, name: string, mib: number): Promise<void> {
  await run('dd', ['if=/dev/urandom', `of=${pool.at(name)}`, 'bs=1M', `count=${mib}`, 'conv=fsync', 'status=none'], {
    limitMs: 600_000,
  });
}

function bigWrite(pool: TestPool): Burden {
  let writer: ChildProcess | undefined;
  let over = false;
  let files = 0;
  const write = async (): Promise<void> => {
    while (!over) {
      const args = [
        'if=/dev/zero',
        `of=${pool.at('written')}`,
        'bs=1M',
        `count=${bigMiB}`,
        'conv=fsync',
        'status=none',
      ];
      writer = spawn('dd', args, { stdio: 'ignore' });
      await once(writer, 'exit');
      files++;
    }
  };
  const writing = write();
  return {
    writtenBytes: async () => {
      // A writer that has just exited has no counters any more.
      const counters = await readFile(`/proc/${writer?.pid ?? 0}/io`, 'utf8').catch(() => '');
      return files * bigMiB * 1024 ** 2 + Number(/^wchar: (\d+)/m.exec(counters)?.[1] ?? 0);
    },
    end: async () => {
      over = true;
      writer?.kill();
      await writing;
      await rm(pool.at('written'), { force: true });
    },
  };
}

async function scrub(pool: TestPool): Promise<Burden> {
  await pool.ostraka(['scrub', pool.name], { limitMs: 60_000 });
  return {
    end: async () => {
      await pool.ostraka(['scrub', pool.name, '--cancel'], { limitMs: 60_000, mayFail: true });
    },
  };
}

/** Replaces a lost disk. The work lasts until its shards are rebuilt. */
async function heal(pool: TestPool, turn: number): Promise<Burden> {
  const lost = must(pool.disks[turn], 'a disk a turn');
  const spare = join(pool.root, `spare${turn}`);
  await mkdir(spare);
  await rename(lost, `${lost}.gone`);
  await pool.ostraka(['disk', 'replace', pool.name, String(turn + 1), spare, '--force'], { limitMs: 300_000 });
  let over = false;
  const healing = pool.ostraka(['heal', pool.name, '--watch'], { limitMs: 900_000 }).finally(() => {
    over = true;
  });
  return {
    goesOn: () => !over,
    end: async () => {
      await healing;
      await rm(`${lost}.gone`, { recursive: true });
    },
  };
}

/** Deletes a large file and many small ones, and lets the pool free their space. */
async function collection(pool: TestPool): Promise<Burden> {
  await dd(pool, 'old', bigMiB / 2);
  const folder = pool.at('many');
  await mkdir(folder);
  for (let n = 0; n < bigMiB; n++) await writeFile(join(folder, String(n)), Buffer.alloc(8192, n));
  const removing = run('rm', ['-r', folder, pool.at('old')], { limitMs: 600_000 });
  return {
    end: async () => {
      await removing;
    },
  };
}

const burdens: Record<string, (pool: TestPool, turn: number) => Burden | Promise<Burden>> = {
  'nothing else': () => nothing,
  'a big write': bigWrite,
  'a scrub': scrub,
  'a heal': heal,
  'a collection': collection,
};

/** Records the event-loop ticks under one kind of background work. */
class LoopTicks {
  readonly #buckets: number[] = [];
  #stalls = 0;
  #ownStalls = 0;

  /** Adds those that a report tells of, or takes them away. */
  add({ loop_delay, loop_stalls }: Required<FrontEndReport>, sign: 1 | -1): void {
    for (const [at, count] of loop_delay.histogram.entries()) {
      this.#buckets[at] = (this.#buckets[at] ?? 0) + sign * count;
    }
    this.#stalls += sign * loop_stalls.count;
    this.#ownStalls += sign * loop_stalls.own;
  }

  /** `belowMs`: all took less, to a factor of two. */
  get figures(): { count: number; stalls: number; ownStalls: number; belowMs: number } {
    const { count, buckets } = summariseDurations(this.#buckets, Infinity);
    return { count, stalls: this.#stalls, ownStalls: this.#ownStalls, belowMs: 2 ** (buckets.length - 1) / 1000 };
  }
}

async function frontEnd(pool: TestPool): Promise<Required<FrontEndReport>> {
  const { stdout } = await pool.ostraka(['status', pool.name, '--json'], { limitMs: 60_000 });
  return (JSON.parse(stdout) as { front_end: Required<FrontEndReport> }).front_end;
}

async function main(teardowns: (() => Promise<void> | void)[]): Promise<void> {
  const pool = await TestPool.create({ teardown: (action) => void teardowns.push(action) });
  await pool.mount();
  await dd(pool, 'big', bigMiB);
  const chosen = Object.entries(burdens).filter(
    ([name]) => values.only?.split(',').some((word) => name.endsWith(word)) ?? true,
  );
  const found = new Map(
    chosen.map(([name]) => [name, { sample: { readMs: [], createMs: [] }, loop: new LoopTicks() }]),
  );
  const writeRates: number[] = [];
  for (let turn = 0; turn < turns; turn++) {
    for (const [name, begin] of chosen) {
      process.stderr.write(`turn ${turn + 1} of ${turns}: ${name}\n`);
      const { sample, loop } = must(found.get(name), 'made above');
      const burden = await begin(pool, turn);
      loop.add(await frontEnd(pool), -1);
      const startMs = performance.now();
      const startBytes = (await burden.writtenBytes?.()) ?? 0;
      await load(pool, sample, `turn-${name}-${turn}`, TURN_MS, burden.goesOn);
      if (burden.writtenBytes) {
        writeRates.push(((await burden.writtenBytes()) - startBytes) / (performance.now() - startMs) / 1000);
      }
      loop.add(await frontEnd(pool), 1);
      await burden.end();
    }
  }
  await pool.unmount();
  const rows = [...found].map(([under, { sample, loop }]) => ({
    under,
    samples: sample.readMs.length,
    readMs: { p50: percentile(sample.readMs, 0.5), p99: percentile(sample.readMs, 0.99) },
    createMs: { p50: percentile(sample.createMs, 0.5), p99: percentile(sample.createMs, 0.99) },
    loop: loop.figures,
  }));
  const ofLoop = ['turns of the event loop', `over ${STALL_MS} ms`, 'by its own work', 'longest, ms'];
  const heads = ['under', 'read 4 KiB, ms: p50', 'p99', 'create 4 KiB, ms: p50', 'p99', 'samples', ...ofLoop];
  const cells = rows.map(({ under, samples, readMs, createMs, loop }) => {
    const times = [readMs.p50, readMs.p99, createMs.p50, createMs.p99].map((ms) => ms.toFixed(2));
    return [under, ...times, samples, loop.count, loop.stalls, loop.ownStalls, `< ${Math.ceil(loop.belowMs)}`].map(
      String,
    );
  });
  process.stdout.write(markdownTable(heads, cells));
  if (writeRates.length > 0) {
    process.stdout.write(`\nThe big write, MB/s: ${writeRates.map((rate) => rate.toFixed(0)).join(', ')}\n`);
  }
  const results = values.json ?? join(packageRoot, 'bench-results', 'latency.json');
  await mkdir(dirname(results), { recursive: true });
  await writeFile(
    results,
    JSON.stringify({ when: new Date().toISOString(), bigMiB, turns, rows, writeRates }, null, 1) + '\n',
  );
}

const teardowns: (() => Promise<void> | void)[] = [];
try {
  await main(teardowns);
} finally {
  for (const teardown of teardowns) await teardown();
}
