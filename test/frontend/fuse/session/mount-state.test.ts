/**
 * Tests how the next daemon, possibly of another version, reads the mount state that its predecessor left
 * (frontend/fuse/session/mount-state.ts).
 */
import t, { type Test } from 'tap';
import { readFile, writeFile } from 'node:fs/promises';
import { OPEN_FILES_MAX } from '../../../../src/base/limits.js';
import { NO_PLACE } from '../../../../src/base/data/slot-table.js';
import {
  MOUNT_STATE_BYTES,
  MOUNT_STATE_BYTES_MIN,
  MountState,
  WRITTEN_BYTES,
} from '../../../../src/frontend/fuse/session/mount-state.js';
import { CONTROL_INO } from '../../../../src/frontend/fuse/session/snapshot-directory.js';
import { deriveKernelFeatures } from '../../../../src/frontend/fuse/wire/kernel-features.js';
import type { Negotiated } from '../../../../src/frontend/fuse/wire/negotiate.js';
import { putRecord } from '../../../../src/engine/namespace/inodes/unsaved-records.js';

const GOLDEN = new URL('../../../../../test/golden/mount-state.json', import.meta.url);
const GOLDEN_LARGE = new URL('../../../../../test/golden/mount-state-large.json', import.meta.url);
const GOLDEN_WRITTEN = new URL('../../../../../test/golden/mount-written.json', import.meta.url);
const O_RDWR = 2;
const O_TMPFILE = 0o20200002;
const ROWS_MIN = 32_768;

const negotiated: Negotiated = {
  major: 7,
  minor: 40,
  kernelMinor: 45,
  names: ['ASYNC_READ', 'WRITEBACK_CACHE', 'SETXATTR_EXT', 'SECURITY_CTX'],
  left: ['POSIX_LOCKS', 'HAS_RESEND'],
  kernel: deriveKernelFeatures(40, ['WRITEBACK_CACHE', 'SETXATTR_EXT'], ['HAS_RESEND']),
};

function used(memory = new ArrayBuffer(MOUNT_STATE_BYTES)): ArrayBuffer {
  const state = new MountState(memory);
  state.begin(negotiated);
  state.opened(1, 10, 0, false, 100);
  state.opened(2, 11, O_RDWR, false, 102);
  state.opened(3, 12, O_TMPFILE, true, 104);
  state.opened(CONTROL_INO + 1, CONTROL_INO + 2, 0, false, 106);
  state.closed(1);
  state.opened(4, 13, 0, false, 108);
  state.unsaved.add(11, 0, 5000);
  state.unsaved.add(13, 1, 0);
  state.note(110, 7, 8);
  return memory;
}

/** Words that are not 0, by their places. */
function wordsOf(memory: ArrayBuffer): Record<string, number> {
  return Object.fromEntries([...new Float64Array(memory).entries()].filter(([, word]) => word !== 0));
}

function check(test: Test, memory: ArrayBuffer): void {
  const state = new MountState(memory, false);
  test.same(state.negotiated, negotiated);
  test.ok(state.complete);
  test.same([...state.entries()].sort(), [
    [2, 11],
    [3, 12],
    [4, 13],
  ]);
  const { files, lastHandle, unsaved } = state.inherited();
  test.equal(lastHandle, 4);
  test.same(
    [...files].sort((a, b) => a.handle - b.handle),
    [
      { handle: 2, ino: 11, writes: true, linkable: false },
      { handle: 3, ino: 12, writes: true, linkable: true },
      { handle: 4, ino: 13, writes: false, linkable: false },
    ],
  );
  test.match(unsaved, [
    { ino: 11, cutOffset: Infinity, end: 5000 },
    { ino: 13, cutOffset: 0, end: 0 },
  ]);
  test.same(state.openedBy(104), { handle: 3, ino: 12 });
  test.equal(state.openedBy(100), undefined, 'closed since');
  test.same(state.noted(110), { first: 7, second: 8 });
  test.equal(state.noted(112), undefined);
}

t.test('the next process finds all of it', async (t) => {
  check(t, used());
});

t.test('a daemon that dies right after it went on for another one may have died of what it was sent again', (t) => {
  const memory = used();
  new MountState(memory, false).hastyDeaths++;
  new MountState(memory, false).hastyDeaths++;
  t.equal(new MountState(memory, false).hastyDeaths, 2);
  t.end();
});

for (const [file, bytes] of [
  [GOLDEN, MOUNT_STATE_BYTES_MIN],
  [GOLDEN_LARGE, MOUNT_STATE_BYTES],
] as const) {
  t.test(`also what version 1 wrote, in ${bytes} bytes`, async (t) => {
    const now = { bytes, words: wordsOf(used(new ArrayBuffer(bytes))) };
    if (process.env.OSTRAKA_WRITE_GOLDEN !== undefined) await writeFile(file, JSON.stringify(now, undefined, 2) + '\n');
    const golden = JSON.parse(await readFile(file, 'utf8')) as typeof now;
    t.same(now, golden);
    const memory = new ArrayBuffer(golden.bytes);
    for (const [place, word] of Object.entries(golden.words)) new Float64Array(memory)[Number(place)] = word;
    check(t, memory);
  });
}

t.test('and where that was written', async (t) => {
  const written = new ArrayBuffer(WRITTEN_BYTES);
  const state = new MountState(new ArrayBuffer(MOUNT_STATE_BYTES), true, written);
  state.written.add(11, 0, 5000);
  state.written.add(13, 4096, 70_000);
  const now = { bytes: WRITTEN_BYTES, words: wordsOf(written) };
  if (process.env.OSTRAKA_WRITE_GOLDEN !== undefined) {
    await writeFile(GOLDEN_WRITTEN, JSON.stringify(now, undefined, 2) + '\n');
  }
  const golden = JSON.parse(await readFile(GOLDEN_WRITTEN, 'utf8')) as typeof now;
  t.same(now, golden);
  const next = new MountState(used(), false, written);
  t.match(next.inherited().unsaved, [
    { ino: 11, written: [{ start: 0, end: 5000 }] },
    { ino: 13, written: [{ start: 4096, end: 70_000 }] },
  ]);
  // By a version that knew nothing of this, or knows more.
  new Float64Array(written)[0] = 2;
  t.match(new MountState(used(), false, written).inherited().unsaved, [
    { ino: 11, known: false, written: [] },
    { ino: 13, known: false, written: [] },
  ]);
});

t.test('handles that are told in another order than they were numbered', async (t) => {
  const state = new MountState();
  state.opened(9, 10, 0, false, 2);
  state.opened(8, 11, 0, false, 4);
  t.equal(state.inherited().lastHandle, 9, 'the next one is a new one');
});

t.test('what says nothing, or something else', async (t) => {
  t.notOk(new MountState().complete, 'nobody has agreed on anything');
  const other = used();
  new Float64Array(other)[0] = 2;
  const state = new MountState(other, false);
  t.equal(state.negotiated, undefined);
  t.notOk(state.complete);
});

t.test('more files than it has places for: the mount ends with its daemon until enough are closed', async (t) => {
  const memory = new ArrayBuffer(MOUNT_STATE_BYTES_MIN);
  const state = new MountState(memory);
  state.begin(negotiated);
  for (let handle = 1; handle <= ROWS_MIN; handle++) state.opened(handle, handle + 1, 0, false, 2 * handle);
  t.ok(state.complete);
  state.opened(ROWS_MIN + 1, 5, O_RDWR, false, 2);
  state.opened(ROWS_MIN + 2, 6, 0, false, 4);
  t.notOk(state.complete);
  t.equal(state.size, ROWS_MIN + 2);
  state.closed(ROWS_MIN + 2);
  t.notOk(state.complete);
  state.closed(1);
  t.ok(state.complete);
  const { files } = new MountState(memory, false).inherited();
  t.equal(files.length, ROWS_MIN);
  t.same(
    files.filter(({ handle }) => handle > ROWS_MIN),
    [{ handle: ROWS_MIN + 1, ino: 5, writes: true, linkable: false }],
  );
  for (const [handle] of [...state.entries()]) state.closed(handle);
  t.equal(state.size, 0);
  t.ok(state.complete);
});

t.test(
  'more files with changes than it has places for: the mount ends with its daemon until enough are saved',
  async (t) => {
    const memory = new ArrayBuffer(MOUNT_STATE_BYTES_MIN);
    const state = new MountState(memory);
    state.begin(negotiated);
    const { unsaved } = state;
    const dirty = (ino: number, cutOffset: number, end: number) => ({
      ino,
      state: 'dirty' as const,
      cutOffset,
      end,
      known: false,
    });
    const places = Array.from({ length: ROWS_MIN + 2 }, (_, i) =>
      putRecord(unsaved, NO_PLACE, dirty(i + 1, Infinity, 5)),
    );
    const [last = 0, beforeLast = 0] = places.reverse();
    t.notOk(state.complete);
    unsaved.remove(last);
    t.notOk(state.complete);
    t.equal(
      putRecord(unsaved, beforeLast, dirty(ROWS_MIN + 1, Infinity, 6)),
      beforeLast,
      'changed again, and there is still no place',
    );
    unsaved.remove(places.at(-1) ?? 0);
    t.notOk(state.complete, 'the other one is not noted yet');
    const found = putRecord(unsaved, beforeLast, dirty(ROWS_MIN + 1, 3, 7));
    t.ok(state.complete);
    t.match(
      new MountState(memory, false).inherited().unsaved.filter(({ ino }) => ino === 1 || ino > ROWS_MIN),
      [{ ino: ROWS_MIN + 1, cutOffset: 3, end: 7 }],
    );
    unsaved.remove(found);
    t.ok(state.complete);
  },
);

t.test('as many files as may be open have places', async (t) => {
  const state = new MountState();
  state.begin(negotiated);
  for (let i = 1; i <= OPEN_FILES_MAX; i++) {
    state.opened(i, i + 1, O_RDWR, false, 2 * i);
    state.unsaved.add(i + 1, 0, 5);
  }
  t.ok(state.complete);
});
