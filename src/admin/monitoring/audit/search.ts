/**
 * Searches a pool's audit log. It needs no daemon, merges the kinds by time, and holds only one piece of each kind in
 * memory.
 */
import { Buffer } from 'node:buffer';
import type { Clock } from '../../../base/async/clock.js';
import type { MessageCipher } from '../../../base/crypto/message-cipher.js';
import { crashOnBug } from '../../../base/errors.js';
import type { AuditPage, AuditPositions } from '../api/audit-page.js';
import { AuditFileReader, START, type AuditFilePosition, type StoredLine } from './file-reader.js';
import { countDroppedLines, matchesAuditFilter, type AuditFilter, type FoundLine } from './filter.js';
import { PAGE_BYTES_MAX, PAGE_LINES_MAX } from './limits.js';
import { KINDS, type AuditLineKind } from './line.js';
import { isSealedLine, unsealLine } from './sealed-line.js';

/** The most rounds of reads for one page, so that a search without matches answers in about a second. */
export const PAGE_READS_MAX = 32;
/** How often a search that follows the log checks for new lines. */
const FOLLOW_POLL_MS = 200;
const TIME_FIELD = /^\{"time":"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z)"/;
/** The last millisecond of the year 9999. A later time would not sort as text. */
const TIME_MS_MAX = 253_402_300_799_999;

export interface SearchOptions extends AuditFilter {
  /** Begins with the last so many matching lines. */
  readonly last?: number | undefined;
  /** Keeps waiting for new lines, until the caller stops iterating. */
  readonly follow?: boolean | undefined;
}

/** A page of a search that can be continued at any of its lines. */
export interface ResumablePage extends AuditPage {
  /** For each item, the `from` of a page that begins with it. */
  readonly starts: readonly AuditPositions[];
}

interface Match {
  readonly line: FoundLine;
  readonly position: AuditFilePosition;
}

/** One kind of lines. `matches` are in reverse order of delivery. */
interface Source {
  readonly kind: AuditLineKind;
  readonly reader: AuditFileReader;
  matches: Match[];
  ended: boolean;
}

export class AuditSearch {
  /** The number of torn or damaged lines that the search has skipped. */
  damaged = 0;
  /**
   * The number of lines that the log reports as dropped, in the part that was searched. Any of them might have matched.
   */
  dropped = 0;
  readonly #sources: readonly Source[];
  readonly #since: string;
  readonly #until: string;

  constructor(
    folder: string,
    private readonly options: SearchOptions,
    private readonly clock: Pick<Clock, 'sleep'>,
    private readonly cipher?: MessageCipher,
  ) {
    const text = (ms: number): string => new Date(Math.max(0, Math.min(ms, TIME_MS_MAX))).toISOString();
    this.#since = text(options.sinceMs ?? 0);
    this.#until = text(options.untilMs ?? TIME_MS_MAX);
    const kinds = KINDS.filter((kind) => options.admin !== true || kind === 'admin');
    this.#sources = kinds.map((kind) => ({
      kind,
      reader: new AuditFileReader(folder, kind),
      matches: [],
      ended: false,
    }));
  }

  /**
   * Yields the matching lines, oldest first. A batch may be empty, so that the caller can stop a long search.
   * @throws OperatingError if a file cannot be read
   */
  async *batches(): AsyncGenerator<FoundLine[], void, undefined> {
    const { last, follow = false } = this.options;
    const found = last === undefined ? Infinity : await this.#seekLast(last);
    for (let left = follow ? Infinity : found; left > 0;) {
      for (const source of this.#sources) source.ended = false;
      while (left > 0 && (await this.#fill('forward'))) {
        const batch = this.#merge('forward', left).map(([, { line }]) => line);
        left -= batch.length;
        yield batch;
      }
      if (!follow) return;
      yield [];
      await this.clock.sleep(FOLLOW_POLL_MS);
    }
  }

  /**
   * Returns the matches that precede `from`, or else the last ones. A search is used for one page only.
   * @throws OperatingError if a file cannot be read
   */
  async page(from?: AuditPositions): Promise<AuditPage> {
    const { items, next, has_gaps } = await this.resumablePage(from);
    return { items, next, has_gaps };
  }

  /** Works like `page`, for a caller that may use only the first items. */
  async resumablePage(from: AuditPositions | undefined): Promise<ResumablePage> {
    const starts: AuditPositions[] = [];
    const next: Record<string, AuditFilePosition> = {};
    for (const { kind, reader } of this.#sources) {
      if (from === undefined) await reader.seekEnd();
      else reader.position = from[kind] ?? START;
      next[kind] = reader.position;
    }
    const items: FoundLine[] = [];
    let bytes = 0;
    let more = true;
    const hasRoom = (): boolean => items.length < PAGE_LINES_MAX && bytes < PAGE_BYTES_MAX;
    for (let reads = 0; more && reads < PAGE_READS_MAX && hasRoom(); reads++) {
      more = await this.#fill('backward', true);
      while (hasRoom()) {
        const [source, match] = this.#merge('backward', 1)[0] ?? [];
        if (source === undefined || match === undefined) break;
        items.push(match.line);
        starts.push({ ...next });
        bytes += Buffer.byteLength(JSON.stringify(match.line));
        next[source.kind] = match.position;
      }
      for (const { kind, reader, matches: waiting } of this.#sources) {
        if (waiting.length === 0) next[kind] = reader.position;
      }
    }
    return { items, starts, next: more ? next : null, has_gaps: this.damaged + this.dropped > 0 };
  }

  /** Moves each reader to its first line among the last `count` matches. Returns how many there are. */
  async #seekLast(count: number): Promise<number> {
    const starts = new Map<Source, AuditFilePosition>();
    for (const source of this.#sources) {
      await source.reader.seekEnd();
      starts.set(source, source.reader.position);
    }
    let found = 0;
    while (found < count && (await this.#fill('backward'))) {
      for (const [source, { position }] of this.#merge('backward', count - found)) {
        starts.set(source, position);
        found++;
      }
    }
    for (const source of this.#sources) {
      source.reader.position = starts.get(source) ?? START;
      source.matches = [];
    }
    return found;
  }

  /** Reads one more piece of each source that has no match waiting. Returns false if all have ended. */
  async #fill(direction: 'forward' | 'backward', onlyPass = false): Promise<boolean> {
    // The last lines are read in both directions, and must be counted once.
    const counts =
      onlyPass ||
      direction === (this.options.last === undefined || this.options.follow === true ? 'forward' : 'backward');
    for (const source of this.#sources) {
      if (source.ended || source.matches.length > 0) continue;
      const lines = await source.reader[direction]();
      source.ended = lines === undefined;
      source.matches = (lines ?? [])
        .map((stored) => this.#match(source.kind, stored, counts))
        .filter((match) => match !== undefined)
        .reverse();
    }
    return this.#sources.some(({ ended }) => !ended);
  }

  /** Takes matches in the order of their times, until a source must be read again. */
  #merge(direction: 'forward' | 'backward', countMax: number): [Source, Match][] {
    const open = this.#sources.filter(({ ended }) => !ended);
    const merged: [Source, Match][] = [];
    while (merged.length < countMax) {
      let best: [Source, Match] | undefined;
      for (const source of open) {
        const match = source.matches.at(-1);
        if (match === undefined) return merged;
        if (best === undefined || match.line.time < best[1].line.time === (direction === 'forward')) {
          best = [source, match];
        }
      }
      if (best === undefined) break;
      best[0].matches.pop();
      merged.push(best);
    }
    return merged;
  }

  #match(kind: AuditLineKind, { text: stored, file, offset }: StoredLine, counts: boolean): Match | undefined {
    const { cipher } = this;
    // A command that runs without the key writes its action unencrypted.
    const unauthenticated = cipher !== undefined && kind === 'admin' && !isSealedLine(stored);
    const text = cipher === undefined || unauthenticated ? stored : (unsealLine(cipher, kind, stored) ?? '');
    const time = TIME_FIELD.exec(text)?.[1];
    if (time !== undefined && (time < this.#since || time >= this.#until)) return undefined;
    const parsed = time === undefined ? undefined : parse(text, time);
    const line = parsed !== undefined && unauthenticated ? { ...parsed, kind, unauthenticated } : parsed;
    if (counts && line === undefined) this.damaged++;
    if (counts && line !== undefined) this.dropped += countDroppedLines(line);
    return line !== undefined && matchesAuditFilter(this.options, line)
      ? { line, position: { file, offset } }
      : undefined;
  }
}

function parse(text: string, time: string): FoundLine | undefined {
  try {
    const line = JSON.parse(text) as FoundLine;
    return line.time === time ? line : undefined;
  } catch (thrown) {
    crashOnBug(thrown);
    return undefined;
  }
}
