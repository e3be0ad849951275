/** Counts what an extraction has written, and records what it has left out or renamed. */
import * as v from 'valibot';
import { count, type Infer, text, texts } from '../../../../base/data/schemas.js';
import { plural } from '../../../../base/plural.js';

/** The result lists this many. The listeners get all. */
const LISTED_MAX = 1000;

const problemSchema = v.object({ path: text, reason: text });
export type ExtractionProblem = Infer<typeof problemSchema>;

const renamingSchema = v.object({ path: text, to: text, reason: text });
export type Renaming = Infer<typeof renamingSchema>;

/** The callbacks through which an extraction reports problems and changed names. */
export interface Listeners {
  /** Gets each item that is left out or incomplete, as soon as that is known. */
  readonly onProblem: (problem: ExtractionProblem) => void;
  /** Gets each item that is complete, but has another name than in the backup. */
  readonly onRenaming: (renaming: Renaming) => void;
}

export const totalsSchema = v.object({
  files: count,
  directories: count,
  bytes: count,
  problem_count: count,
  problems: v.array(problemSchema),
  renaming_count: count,
  renamings: v.array(renamingSchema),
  notes: texts,
});
/** The counts, problems and changed names of a whole extraction. */
export type Totals = Infer<typeof totalsSchema>;

/** The running totals of an extraction. Paths are text, and lead from the top of the extraction. */
export class ExtractionTally {
  files = 0;
  directories = 0;
  bytes = 0;
  #problemCount = 0;
  readonly #problems = new Map<string, ExtractionProblem>();
  #renamingCount = 0;
  readonly #renamings: Renaming[] = [];
  readonly #notes = new Set<string>();
  readonly #omissions = new Map<string, { files: number; readonly example: string }>();

  constructor(private readonly listeners: Listeners) {}

  problem(path: string, reason: string): void {
    if (this.#problems.has(path)) return;
    this.#problemCount++;
    if (this.#problems.size < LISTED_MAX) this.#problems.set(path, { path, reason });
    this.listeners.onProblem({ path, reason });
  }

  renaming(renaming: Renaming): void {
    this.#renamingCount++;
    if (this.#renamings.length < LISTED_MAX) this.#renamings.push(renaming);
    this.listeners.onRenaming(renaming);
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
    const omission = this.#omissions.getOrInsertComputed(what, () => ({ files: 0, example: pathOf() }));
    omission.files++;
  }

  /** Takes over the totals of an interrupted extraction. */
  resume(totals: Totals): void {
    const { files, directories, bytes, problems, renamings, notes } = totals;
    Object.assign(this, { files, directories, bytes });
    for (const { path, reason } of problems) this.problem(path, reason);
    this.#problemCount = totals.problem_count;
    for (const renaming of renamings) this.renaming(renaming);
    this.#renamingCount = totals.renaming_count;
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
      renaming_count: this.#renamingCount,
      renamings: [...this.#renamings],
      notes: [...this.#notes, ...omissions],
    };
  }
}
