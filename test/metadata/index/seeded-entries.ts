/** Generates a history that is the same in every process, because each entry depends only on its position. */
import { seededRandom } from '../../../src/base/async/clock.js';
import { startKey } from '../../../src/metadata/index/kv/keys.js';
import type { LogEntry, LogPoint } from '../../../src/metadata/quorum/api/state-machine.js';
import { nextEntry } from './fake-log.js';
import { payloadOf, type Write } from './payload.js';

/** The entry at the position behind `before`: a few rows out of 5,000, some large, some deleted. */
export function seededEntry(before: LogPoint): LogEntry {
  const random = seededRandom(before.position + 1);
  const writes = new Map<number, Write>();
  for (let i = 1 + random.below(6); i > 0; i--) {
    const number = random.below(5000);
    const bytes = random.below(30) === 0 ? random.below(20_000) : random.below(150);
    const value = random.below(4) === 0 ? undefined : Buffer.alloc(bytes, Buffer.from(random.bytes(5)));
    writes.set(number, { key: startKey(1).number(number).end(), value });
  }
  const sorted = [...writes].sort(([a], [b]) => a - b).map(([, write]) => write);
  return nextEntry(before, payloadOf(sorted));
}

/** So many entries behind `before`. */
export function seededEntries(before: LogPoint, count: number): LogEntry[] {
  const entries: LogEntry[] = [];
  let at = before;
  for (let i = 0; i < count; i++) {
    const entry = seededEntry(at);
    entries.push(entry);
    at = entry.point;
  }
  return entries;
}
