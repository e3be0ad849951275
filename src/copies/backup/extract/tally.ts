/** Counts what an extraction has written, and records what it has left out. */
import * as v from 'valibot';
import { count, type Infer, text, texts } from '../../../base/data/schemas.js';
import { plural } from '../../../base/plural.js';

/** The result lists this many. The listener gets all. */
const LISTED_MAX = 1000;

const problemSchema = v.object({ path: text, reason: text });
export type Problem = Infer<typeof problemSchema>;

export const totalsSchema = v.object({
  files: count,
  directories: count,
  bytes: count,
  problem_count: count,
  problems: v.array(problemSchema),
  notes: texts,
});
export type Totals = Infer<typeof totalsSchema>;

/** Paths are text, and lead from the top of the extraction. */
export class Tally {
  files = 0;
  directories = 0;
  bytes = 0;
  #problemCount = 0;
  readonly #problems = new Map<string, Problem>();
  readonly #notes = new Set<string>();
  readonly #omissions = new Map<string, { files: number; readonly example: string }>();

  constructor(private readonly onProblem: (problem: Problem) => void) {}

  problem(path: string, reason: string): void {
    if (this.#problems.has(path)) return;
    this.#problemCount++;
    if (this.#problems.size < LISTED_MAX) this.#problems.set(path, { path, reason });
    this.onProblem({ path, reason });
  }

  /** Counts problems whose paths are not known. */
  unnamedProblems(number: number): void {
    this.#problemCount += number;
  }

  note(sentence: string): void {
    this.#notes.add(sentence);
  }

  /** Records a detail that this user or this file system cannot give to a file. @param what one of a few sentences */
  omit(what: string, pathOf: () => string): void {
    const omission = this.#omissions.get(what) ?? { files: 0, example: pathOf() };
    omission.files++;
    this.#omissions.set(what, omission);
  }

  /** Takes over the totals of an interrupted extraction. */
  resume({ files, directories, bytes, problem_count: problemCount, problems, notes }: Totals): void {
    Object.assign(this, { files, directories, bytes });
    for (const { path, reason } of problems) this.problem(path, reason);
    this.#problemCount = problemCount;
    for (const note of notes) this.note(note);
  }

  get totals(): Totals {
    const omissions = [...this.#omissions].map(
      ([what, { files, example }]) => `${what} (${plural(files, 'item')}, such as ${example}).`,
    );
    return {
      files: this.files,
      directories: this.directories,
      bytes: this.bytes,
      problem_count: this.#problemCount,
      problems: [...this.#problems.values()],
      notes: [...this.#notes, ...omissions],
    };
  }
}
