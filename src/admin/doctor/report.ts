/** The answer of `ostraka doctor`. The field names are stable. */
import * as v from 'valibot';
import { about, count, text, type Infer } from '../../base/data/schemas.js';
import { type Threat, THREATS } from './threats.js';

const actionSchema = v.picklist([
  'disks',
  'scrub',
  'scrub-schedule',
  'snapshot-schedule',
  'backup-add',
  'backups',
  'alert-add',
  'alerts',
]);

/** One check of `ostraka doctor`, with its result and its remedy. The API calls it a point. */
export const pointSchema = v.object({
  id: about('The id of the point, such as "snapshots" or "backup:usb". Later versions may add points.', text),
  threat: v.picklist(Object.keys(THREATS) as Threat[]),
  state: about('A point that cannot be examined is open.', v.picklist(['open', 'covered', 'dismissed'])),
  message: about('What was found, in whole sentences.', text),
  command: about(
    'The command that closes the point, or that leads to its cause. Words in capitals are placeholders.',
    v.nullable(text),
  ),
  action: about('What the console offers for it.', v.nullable(actionSchema)),
  partition: about('In a cluster, the partition that it concerns.', v.optional(count)),
});
export type DoctorCheck = Infer<typeof pointSchema>;

export const doctorReportSchema = v.object({
  points: v.array(pointSchema),
  open: about('The number of open points.', count),
});
export type DoctorReport = Infer<typeof doctorReportSchema>;

export function doctorReport(points: DoctorCheck[]): DoctorReport {
  return { points, open: points.filter(({ state }) => state === 'open').length };
}
