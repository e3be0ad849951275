/** The answer of `ostraka doctor`. The field names are stable. The console shares this file, so it needs nothing of Node. */
import * as v from 'valibot';
import { about, count, text, type Infer } from '../../base/data/schemas.js';

/** The ways to lose files, in the order in which they are shown. */
export const THREATS = {
  disk: 'A disk fails',
  deletion: 'Files are deleted by mistake',
  ransomware: 'Ransomware or an intruder',
  fire: 'Fire or theft',
  key: 'A key is lost',
  silence: 'Nobody hears of a fault',
} as const;
export type Threat = keyof typeof THREATS;

const actionSchema = v.picklist(['disks', 'scrub', 'scrub-schedule', 'snapshot-schedule', 'backup-add', 'backups', 'alert-add', 'alerts']);

export const pointSchema = v.object({
  id: about('Such as "snapshots" or "backup:usb". Later versions may add points.', text),
  threat: v.picklist(Object.keys(THREATS) as Threat[]),
  state: about('A point that cannot be examined is open.', v.picklist(['open', 'covered', 'dismissed'])),
  message: about('What was found, in whole sentences.', text),
  command: about('The command that closes the point, or that leads to its cause. Words in capitals are placeholders.', v.nullable(text)),
  action: about('What the console offers for it.', v.nullable(actionSchema)),
  partition: about('In a cluster, the partition that it concerns.', v.optional(count)),
});
export type Point = Infer<typeof pointSchema>;

export const doctorReportSchema = v.object({ points: v.array(pointSchema), open: about('The number of open points.', count) });
export type DoctorReport = Infer<typeof doctorReportSchema>;

export function doctorReport(points: Point[]): DoctorReport {
  return { points, open: points.filter(({ state }) => state === 'open').length };
}
