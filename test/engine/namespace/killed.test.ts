/**
 * Ends the process at arbitrary moments (I4). From its records of unsaved data and the kernel's cached pages, the next
 * process must restore the file that programs saw.
 */
import t from 'tap';
import type { Awaitable } from '../../../src/base/async/awaitable.js';
import { must } from '../../../src/base/assert.js';
import { seededRandom, type Random } from '../../../src/base/async/clock.js';
import { COLUMNS, SlotTable } from '../../../src/base/data/slot-table.js';
import type { AllocateMode } from '../../../src/engine/namespace/api/namespace.js';
import { decodeUnsavedFiles } from '../../../src/engine/namespace/inodes/unsaved-records.js';
import { codeOf, contentOf, O_RDWR, openPool, pattern, readAll, root, ROOT, type Pool } from './fixture.js';

const SEEDS = Number(process.env.OSTRAKA_SEEDS ?? 15);
/** At which the process of one history ends, each time with another successor. */
const MOMENTS = 10;
const PAGE = 4096;
const allocateModes: readonly AllocateMode[] = [
  { keepSize: false, punch: false, zero: false },
  { keepSize: true, punch: true, zero: false },
  { keepSize: false, punch: false, zero: true },
];

/** Called before and after each number that changes. */
class WatchedTable extends SlotTable {
  readonly words: Float64Array;
  readonly #look: () => void;

  constructor(words: Float64Array, look: () => void) {
    super(words, true, () => undefined);
    this.words = words;
    this.#look = look;
  }

  override add(first: number, second: number, third: number): number {
    this.#look();
    const place = super.add(first, second, third);
    this.#look();
    return place;
  }

  override change(place: number, second: number, third: number): void {
    this.#look();
    super.change(place, second, this.get(place, 2));
    this.#look();
    super.change(place, second, third);
    this.#look();
  }

  override remove(place: number): void {
    this.#look();
    super.remove(place);
    this.#look();
  }
}

/** The file as the kernel has it. */
interface Cached {
  readonly content: Buffer;
  /** A hole has none. */
  readonly pages: ReadonlySet<number>;
}

/** What the kernel asks for; it asks the next process when it got no answer. */
interface Request {
  readonly name: string;
  readonly send: (namespace: Pool['namespace'], ino: number, handle: number) => Awaitable<unknown>;
  /**
   * From when on the kernel has it so: it writes from its pages, and cuts them when it is told that the file is cut.
   */
  readonly from: 'asked' | 'answered';
  readonly now: Cached;
}

function written({ content, pages }: Cached, offset: number, data: Buffer): Request {
  const now = Buffer.concat([content, Buffer.alloc(Math.max(0, offset + data.length - content.length))]);
  data.copy(now, offset);
  const touched = new Set(pages);
  for (let page = Math.floor(offset / PAGE); page * PAGE < offset + data.length; page++) touched.add(page);
  return {
    name: `write of ${data.length} at ${offset}`,
    send: (namespace, ino, handle) => namespace.write(ino, handle, offset, data, root),
    from: 'asked',
    now: { content: now, pages: touched },
  };
}

function truncated({ content, pages }: Cached, size: number): Request {
  const now = Buffer.alloc(size);
  content.copy(now);
  return {
    name: `length ${size}`,
    send: (namespace, ino, handle) => namespace.setattr(ino, { size }, root, handle),
    from: 'answered',
    now: { content: now, pages: new Set([...pages].filter((page) => page * PAGE < size)) },
  };
}

function allocated({ content, pages }: Cached, offset: number, bytes: number, mode: AllocateMode): Request {
  const now = Buffer.alloc(mode.keepSize ? content.length : Math.max(content.length, offset + bytes));
  content.copy(now);
  const clears = mode.punch || mode.zero;
  const end = Math.min(offset + bytes, now.length);
  if (clears) now.fill(0, Math.min(offset, end), end);
  return {
    name: `${JSON.stringify(mode)} of ${bytes} at ${offset}`,
    send: (namespace, ino, handle) => namespace.allocate(ino, handle, offset, bytes, mode, root),
    from: 'answered',
    now: {
      content: now,
      pages: new Set([...pages].filter((page) => !clears || page * PAGE < offset || (page + 1) * PAGE > end)),
    },
  };
}

/** From the beginning of the file to behind it. */
function copied({ content, pages }: Cached, offset: number): Request {
  const to = Math.max(offset, Math.ceil(content.length / 2));
  const data = content.subarray(0, to);
  const now = Buffer.concat([content, Buffer.alloc(Math.max(0, to + data.length - content.length))]);
  data.copy(now, to);
  return {
    name: `copy of ${data.length} to ${to}`,
    send: (namespace, ino, handle) =>
      namespace.copyRange({ ino, handle, offset: 0 }, { ino, handle, offset: to }, data.length, root),
    from: 'answered',
    now: {
      content: now,
      pages: new Set([...pages].filter((page) => (page + 1) * PAGE <= to || page * PAGE >= to + data.length)),
    },
  };
}

function randomRequest(random: Random, cached: Cached, seed: number): Request {
  const offset = random.below(3) === 0 ? cached.content.length : random.below(40_000);
  const kind = random.below(7);
  if (kind === 4) return truncated(cached, random.below(2) === 0 ? 0 : offset);
  if (kind === 5) {
    return allocated(cached, offset, 10_000, must(allocateModes[random.below(allocateModes.length)], 'there are some'));
  }
  if (kind === 6 && cached.content.length > 0 && cached.content.length < 100_000) return copied(cached, offset);
  return written(cached, offset, pattern(1 + random.below(random.below(3) === 0 ? 70_000 : 5000), seed));
}

/** All that outlives a process. */
interface Moment {
  readonly unsaved: Float64Array;
  readonly written: Float64Array;
  readonly entries: number;
  readonly cached: Cached;
  /** Not answered yet. */
  readonly request: Request | undefined;
}

interface History {
  readonly pool: Pool;
  readonly ino: number;
  readonly handle: number;
  /** It gets a name from the next process. */
  readonly unnamed: boolean;
  readonly moments: readonly Moment[];
}

/** Random work on a file, with commits in between or at the same time. */
async function history(random: Random, seed: number): Promise<History> {
  const moments: Moment[] = [];
  let cached: Cached = { content: Buffer.alloc(0), pages: new Set() };
  let request: Request | undefined;
  let entries = (): number => 0;
  const look = (): void => {
    moments.push({ unsaved: unsaved.words.slice(), written: notes.words.slice(), entries: entries(), cached, request });
  };
  const unsaved = new WatchedTable(new Float64Array(COLUMNS * 60), look);
  const notes = new WatchedTable(new Float64Array(COLUMNS * 60), look);
  const pool = await openPool(t, { unsaved, written: notes });
  const { namespace, log } = pool;
  entries = () => log.entries.length;
  const unnamed = seed % 2 === 0;
  const { attributes, handle } = unnamed
    ? await namespace.createUnnamed(ROOT, 0o644, O_RDWR, root)
    : await namespace.create(ROOT, 'f', 0o644, O_RDWR, root);
  const { ino } = attributes;
  const flushes: Promise<string>[] = [];
  for (let step = 3 + random.below(12); step > 0; step--) {
    if (random.below(4) === 0) {
      flushes.push(codeOf(() => namespace.flush(ino, handle)));
      if (random.below(2) === 0) await Promise.all(flushes);
    } else {
      request = randomRequest(random, cached, seed * 100 + step);
      if (request.from === 'asked') cached = request.now;
      await request.send(namespace, ino, handle);
      cached = request.now;
      request = undefined;
    }
    for (let turns = random.below(4); turns > 0; turns--) await new Promise((resolve) => setImmediate(resolve));
  }
  await Promise.all(flushes);
  return { pool, ino, handle, unnamed, moments: moments.filter(() => random.below(moments.length) < MOMENTS) };
}

/** What the next process makes of it: undefined, it is the file. */
async function goOn({ pool, ino, handle, unnamed }: History, moment: Moment): Promise<string | undefined> {
  const { cached, request } = moment;
  const [unsaved, notes] = [moment.unsaved, moment.written].map((words) => new SlotTable(words.slice(), false));
  if (unsaved === undefined || notes === undefined) return 'no notes';
  const inherited = {
    files: [{ ino, handle, writes: true, linkable: unnamed }],
    lastHandle: handle,
    unsaved: decodeUnsavedFiles(unsaved, notes),
    ghosts: [],
  };
  const entries = pool.log.entries.slice(0, moment.entries);
  const { namespace } = await openPool(t, {
    storage: pool.storage.copy(),
    entries,
    epoch: 2,
    unsaved,
    written: notes,
    inherited,
  });
  await namespace.takeover.restore(async function* (_ino, start, end) {
    for (let at = start; at < end && cached.pages.has(Math.floor(at / PAGE));) {
      const next = Math.min(end, (Math.floor(at / PAGE) + 1) * PAGE);
      yield cached.content.subarray(at, next);
      at = next;
    }
  });
  const { content } = request?.now ?? cached;
  const codes = [
    await codeOf(() => request?.send(namespace, ino, handle)),
    await codeOf(() => (unnamed ? namespace.link(ino, ROOT, 'f') : undefined)),
    await codeOf(() => namespace.fsync(ino, handle)),
  ];
  try {
    if (codes.some((code) => code !== 'none')) return codes.join(', ');
    const seen = await readAll(namespace, ino, handle, 0, 500_000);
    const whole = seen.equals(content) && (await contentOf(namespace, ino)).equals(content);
    return whole ? undefined : `${seen.length} bytes for ${content.length}, and nobody is told`;
  } finally {
    await codeOf(() => namespace.release(ino, handle));
    await namespace.close();
  }
}

t.test(`${SEEDS} histories, each cut off at some moments`, async (t) => {
  for (let seed = 1; seed <= SEEDS; seed++) {
    const past = await history(seededRandom(seed), seed);
    for (const moment of past.moments) {
      const failure = await goOn(past, moment);
      if (failure === undefined) continue;
      const { unsaved, written, request } = moment;
      const notes = [unsaved, written].map((words) => new SlotTable(words, false)) as [SlotTable, SlotTable];
      t.fail(
        `seed ${seed}, ${request?.name ?? 'nothing asked'}: ${failure}; ${JSON.stringify(decodeUnsavedFiles(...notes))}`,
      );
    }
    await past.pool.namespace.release(past.ino, past.handle);
  }
});
