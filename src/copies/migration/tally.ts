/** The figures and the problems of one run of one bucket. */
import { shortDigest } from '../../engine/namespace/api/migration-marks.js';
import { REASON_CHARACTERS_MAX } from './limits.js';
import type { Migration, MigrationProblem } from './reports.js';

/** The keys that a run remembers as different for a listed reason. Further ones are only counted. */
const EXPLAINED_KEYS_MAX = 200_000;

export class MigrationTally {
  readonly problems: MigrationProblem[] = [];
  /** Whether each key with a problem has failed. */
  readonly #keys = new Map<string, boolean>();

  /** The digests of the keys whose current version differs for a reason that is listed. */
  readonly #explained = new Set<string>();
  #unnamed = 0;

  /** @param room counts the problems that all runs may still keep */
  constructor(
    readonly report: { -readonly [Field in keyof Migration]: Migration[Field] },
    private readonly room: { problems: number },
  ) {}

  get #hasOverflowed(): boolean {
    return this.report.failures + this.report.left_out > this.problems.length;
  }

  passed({ size }: { readonly size: number }): void {
    this.report.done_versions++;
    this.report.done_bytes += size;
  }

  problem(problem: MigrationProblem): void {
    const { key, version, failed, reason } = problem;
    this.report[failed ? 'failures' : 'left_out']++;
    if (this.room.problems <= 0) return;
    this.room.problems--;
    const cut = (text: string | null): string | null => text?.slice(0, 1024) ?? null;
    // A key can be a slice of a listing, which would stay in memory with it.
    const kept = structuredClone({
      key: cut(key),
      version: cut(version),
      failed,
      reason: reason.slice(0, REASON_CHARACTERS_MAX),
    });
    this.problems.push(kept);
    if (key !== null && kept.key !== null) this.#keys.set(kept.key, failed || this.#keys.get(key) === true);
  }

  explain(key: string): void {
    if (this.#explained.size < EXPLAINED_KEYS_MAX) this.#explained.add(shortDigest(key));
    else this.#unnamed++;
  }

  isExplained(key: string): boolean {
    return this.hasFailed(key) || (this.#explained.size > 0 && this.#explained.has(shortDigest(key)));
  }

  /** Returns true as often as explained keys were only counted. */
  takeUnnamed(): boolean {
    return this.#unnamed-- > 0;
  }

  /** The daemon keeps the tally after the run, which needs these no longer. */
  forgetExplained(): void {
    this.#explained.clear();
  }

  /** If problems were only counted, any key may have had one. */
  hasProblem(key: string): boolean {
    return this.#keys.has(key) || this.#hasOverflowed;
  }

  hasFailed(key: string): boolean {
    return this.#keys.get(key) === true || (this.#hasOverflowed && this.report.failures > 0);
  }
}
