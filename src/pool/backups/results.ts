/** What transfers and checks report, as `--json` prints it. Times are in seconds since 1970. */
import * as v from 'valibot';
import { about, count, flag, type Infer, text, texts } from '../../base/data/schemas.js';

export const pointReportSchema = v.object({
  point: about("Its number in a store, or the name of its snapshot in the other machine's pool.", text),
  state: about('The id of the state of the tree, which is the same wherever that is kept.', text),
  at: about("The time of the sender's snapshot.", count),
  bytes: about('The sum of the sizes of the files. Only a store knows this and the next two.', v.nullable(count)),
  added_bytes: v.nullable(count),
  files: v.nullable(count),
});
export type PointReport = Infer<typeof pointReportSchema>;

const notes = about('What the copy lacks, or what was left undone.', texts);

export const sendResultSchema = v.object({ snapshot: text, since: v.nullable(text), path: text, sent_bytes: count });
export type SendResult = Infer<typeof sendResultSchema>;

export const receiveResultSchema = v.object({
  into: text,
  snapshot: about('The snapshot of this pool that holds the new state.', text),
  state_at: about("The time of the sender's snapshot.", count),
  is_full: flag,
  notes,
});
export type ReceiveResult = Infer<typeof receiveResultSchema>;

export const runResultSchema = v.object({
  snapshot: text,
  at: count,
  sent_bytes: count,
  is_full: flag,
  resumed: about('The run has first completed an interrupted transfer.', flag),
  expired_points: count,
  notes,
});
export type RunResult = Infer<typeof runResultSchema>;

export const checkResultSchema = v.object({
  points: about('The number of points that were checked.', count),
  read_bytes: count,
  problems: about('It is empty if they all restore.', texts),
});
export type CheckResult = Infer<typeof checkResultSchema>;

export const serveResultSchema = v.object({
  received: about('The snapshots that hold the new states.', texts),
  expired_points: count,
  downloads: count,
});
export type ServeResult = Infer<typeof serveResultSchema>;
