/** The way back to the files that a restore has replaced, as `--json` and the admin API show it. */
import * as v from 'valibot';
import { about, text, type Infer } from '../../../base/data/schemas.js';

export const undoReportSchema = v.object({
  snapshot: about('The snapshot that keeps the replaced files. It expires after 14 days.', text),
  path: about('The path in it that has them all.', text),
  command: about('The command that puts them back.', text),
});
export type UndoReport = Infer<typeof undoReportSchema>;
