/** A search of the audit log, which is fetched in pages. */
import * as v from 'valibot';
import { text, integer, flag, about, type Infer } from '../../../base/data/schemas.js';

/** Where a search continues: for each kind of line, a file and an offset in it. */
export const auditPositionsSchema = v.record(text, v.strictObject({ file: integer(0), offset: integer(0) }));
export type AuditPositions = Infer<typeof auditPositionsSchema>;

export const auditSearchFields = {
  filter: v.optional(
    v.strictObject({
      sinceMs: v.optional(integer(0)),
      ...v.entriesFromList(['user', 'accessKey', 'bucket', 'prefix', 'operation'], v.optional(text)),
      ...v.entriesFromList(['denied', 'failed', 'admin'], v.optional(flag)),
    }),
    {},
  ),
  from: about(
    'The `next` of an earlier answer. Without it, the search begins with the newest line.',
    v.optional(auditPositionsSchema),
  ),
};

/**
 * One page of the lines that a search has found. A page may be short or empty although older lines match, because one
 * request reads only a part of the log.
 */
export const auditPageSchema = v.object({
  /** A file may have been edited, so the other fields may have any type. */
  items: about('The newest line comes first.', v.array(v.looseObject({ time: text }))),
  next: about('Null at the start of the log.', v.nullable(auditPositionsSchema)),
  has_gaps: about('Whether the part that was read has damaged lines, or reports dropped ones.', flag),
});
export type AuditPage = Infer<typeof auditPageSchema>;
