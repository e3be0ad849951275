/** The outcome of a task in words. */
import type { UndoReport } from '../../engine/namespace/api/undo-report.js';
import type { Tone } from '../ui/indicators.js';

export interface TaskResult {
  readonly tone: Tone;
  readonly message: string;
  /** The files that are missing, the problems, and the daemon's notes. */
  readonly details: readonly string[];
  /** The directory that a restore has filled. */
  readonly into?: string;
  readonly undo?: readonly UndoReport[] | undefined;
}
