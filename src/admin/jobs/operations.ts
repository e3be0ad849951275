/** The operations on long jobs such as scrub, heal and check. */
import * as v from 'valibot';
import { count, decimal, text, about, texts, integer } from '../../base/data/schemas.js';
import { jobReportSchema } from '../../monitoring/api/status-report.js';
import { probeDisksNow } from '../api/members.js';
import { operation } from '../api/operation.js';

const { kind, state, message, result } = jobReportSchema.entries;
const amounts = { doneBytes: count, doneItems: count, message, result };
const jobSchema = v.object({
  ...{ kind, state, ...amounts, totalBytes: count, totalItems: count, ratePerSecond: decimal },
  ...{ secondsLeft: v.nullable(decimal), startedAt: v.nullable(count), finishedAt: v.nullable(count) },
});
const runSchema = v.object({ outcome: v.picklist(['done', 'failed', 'cancelled']), startedAt: count, finishedAt: count, ...amounts });

const findingSchema = v.object({
  code: text,
  severity: v.picklist(['error', 'warning']),
  message: text,
  repair: about('What the repair does, if there is one.', v.optional(text)),
  paths: about('The affected files, with one character for each byte.', texts),
  ...v.entriesFromList(['ino', 'blob', 'parent'], v.optional(count)),
  name: v.optional(text),
});

export const jobOperations = [
  operation({
    name: 'job',
    summary: 'Control or report a long job',
    access: 'console',
    extraScope: { name: 'index-export', when: (request) => request.kind === 'export' && request.action !== 'status' },
    changes: ({ action }) => action !== 'status',
    request: {
      kind: about('One of scrub, heal, drain, rebalance, convert, check, snapshot (an index backup) and export.', text),
      action: v.picklist(['start', 'pause', 'resume', 'cancel', 'status']),
      options: about(
        '`rate` in bytes per second; for a check `depth` and `repair`; for an export `path`.',
        v.optional(v.record(text, v.unknown())),
      ),
    },
    answer: v.object({ job: jobSchema, history: about('The finished runs, newest first.', v.array(runSchema)) }),
    audit: { fields: ['kind', 'action', 'options'], as: ({ action }) => `job-${action}` },
    async run(host, request) {
      if (request.action === 'start') await probeDisksNow(host);
      return host.pool.jobs.request(request.kind, request.action, request.options);
    },
  }),
  operation({
    name: 'findings',
    summary: 'List the findings of the last check, from the position `from`',
    access: 'console',
    changes: false,
    request: { list: v.picklist(['found', 'steps', 'repaired', 'left']), from: v.optional(integer(0), 0) },
    answer: v.object({ findings: v.array(findingSchema), total: count }),
    run: ({ pool }, { list, from }) => pool.check.findings(list, from),
  }),
];
