/** Events and the results of alert tests. The field names are stable. */
import * as v from 'valibot';
import { about, count, text, type Infer } from '../../../base/data/schemas.js';

/** A page of this many events fits into one control message. */
export const EVENT_PAGE_MAX = 200;

/** The severities of events, the least severe first. */
export const SEVERITIES = ['info', 'warning', 'critical'] as const;
export type EventSeverity = (typeof SEVERITIES)[number];

export const eventReportSchema = v.object({
  id: about('Each event of a pool has a higher id than the one before it.', count),
  time: about('Seconds since 1970.', count),
  kind: about('The kind of event, such as "disk-offline". Later versions may add kinds.', text),
  severity: v.picklist(SEVERITIES),
  message: about('One or more whole sentences.', text),
  health: about("The pool's health at that time.", text),
  disk: about('The number of the disk that the event concerns.', v.nullable(count)),
  /** If the event ends a trouble: the id and severity of the event that reported it. */
  resolves: v.nullable(v.object({ id: count, severity: v.picklist(SEVERITIES) })),
});
export type EventReport = Infer<typeof eventReportSchema>;

export const alertTestSchema = v.object({
  id: about("The receiver's id.", count),
  receiver: text,
  error: about('Null if the receiver accepted the message.', v.nullable(text)),
});
export type AlertTest = Infer<typeof alertTestSchema>;

export const receiverReportSchema = v.object({
  id: count,
  type: text,
  receiver: about('The address, the path, or the part of the URL that is no secret.', text),
  format: v.nullable(text),
  level: v.picklist(SEVERITIES),
});
export type ReceiverReport = Infer<typeof receiverReportSchema>;

export const deliveryReportSchema = v.object({
  pending: count,
  failures: count,
  error: v.nullable(text),
  delivered_at: v.nullable(count),
  dropped: count,
});
export type DeliveryReport = Infer<typeof deliveryReportSchema>;
