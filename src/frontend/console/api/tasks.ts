/** The work that the operator starts in the console, and the daemon completes. The browser imports this file. */
import type { SerialisedError } from '../../../base/serialised-error.js';

/** GET lists the tasks, POST starts one, and DELETE stops one or takes an ended one off the list. */
export const TASKS_PATH = '/api/tasks';

export interface NewTask {
  readonly title: string;
  /** A request of the control protocol, of an operation with steps. */
  readonly request: Readonly<Record<string, unknown>>;
  /** In a cluster, all partitions get the request. */
  readonly everywhere: boolean;
}

/** The answers of one partition so far. */
export interface TaskPart {
  /** Absent in a task of one pool or partition. */
  readonly partition?: number | undefined;
  readonly answer?: unknown;
  readonly error?: SerialisedError | undefined;
}

export interface TaskReport extends NewTask {
  readonly id: number;
  /** The partition that was asked. */
  readonly partition: number;
  readonly state: 'running' | 'ended' | 'stopped';
  readonly parts: readonly TaskPart[];
  /** Why the result may be incomplete although no part has failed. */
  readonly gaps: readonly string[];
}
