/** The operations on background tasks, and on long jobs such as scrub, heal and check. */
import * as v from 'valibot';
import { count, decimal, flag, text, about, texts, integer } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import { DAY_MS, DAY_SECONDS } from '../../base/limits.js';
import { SCRUB_DAYS_MAX } from '../../pool/config/settings.js';
import type { JobOptions } from '../../engine/durability/jobs/job.js';
import type { Deadline } from '../../engine/durability/scrub/deadline.js';
import { jobReportSchema } from '../monitoring/api/status-report.js';
import { CONTROL_NAME } from '../../engine/namespace/api/namespace.js';
import { nextScrub, timedScrubSeconds } from '../../pool/jobs/scrub-schedule.js';
import type { Pool } from '../../pool/pool.js';
import type { OperationContext } from '../api/operation-context.js';
import { probeDisksNow } from '../api/members.js';
import { nothing, operation, scoped } from '../api/operation.js';
import { lookUp } from '../api/paths.js';

/** A scrub must end within this time if the pool has no schedule. */
const SCRUB_DAYS_USUAL = 30;

const { kind, state, priority, message, result } = jobReportSchema.entries;
const amounts = { doneBytes: count, doneItems: count, message, result };
const jobSchema = v.object({
  kind,
  state,
  priority,
  ...amounts,
  totalBytes: count,
  totalItems: count,
  ratePerSecond: decimal,
  secondsLeft: v.nullable(decimal),
  startedAt: v.nullable(count),
  finishedAt: v.nullable(count),
});
const runSchema = v.object({
  outcome: v.picklist(['done', 'failed', 'cancelled']),
  startedAt: count,
  finishedAt: count,
  ...amounts,
});

const findingSchema = v.object({
  code: text,
  severity: v.picklist(['error', 'warning']),
  message: text,
  repair: about('What the repair does, if there is one.', v.optional(text)),
  paths: about('The affected files, with one character for each byte.', texts),
  ...v.entriesFromList(['ino', 'blob', 'parent'], v.optional(count)),
  name: v.optional(text),
});

/**
 * Replaces the path by its inode, so that a run follows a directory that is renamed.
 * @throws OperatingError EINVAL, ENOENT, ENOTDIR
 */
async function dedupOptions(pool: Pool, { path, ...options }: JobOptions = {}): Promise<JobOptions> {
  const unknown = Object.keys(options).find((name) => !['rate', 'priority', 'dryRun'].includes(name));
  if (unknown !== undefined) {
    refuse('EINVAL', `dedup has no option "${unknown}"`, 'Its options are path, dryRun, rate and priority.');
  }
  if (path === undefined) return options;
  if (typeof path !== 'string') refuse('EINVAL', 'the option "path" of dedup must be a text');
  if (path.split('/').find((name) => name !== '' && name !== '.') === CONTROL_NAME) {
    refuse(
      'EINVAL',
      `${path} is not part of the present files`,
      'Give a present directory. The run includes its snapshots.',
    );
  }

  const { ino, isDirectory, name } = await lookUp(pool, path, 'directory');
  if (!isDirectory) refuse('ENOTDIR', `${path} is not a directory`);
  return name === undefined ? options : { ...options, directory: ino };
}

const taskSchema = v.object({
  name: text,
  description: text,
  state: v.picklist(['idle', 'running', 'failing', 'held', 'stopped']),
  last_success_at: about('Seconds since 1970.', v.nullable(count)),
  reason: about('Why the task fails or is held.', v.nullable(text)),
});

/**
 * Gives a new scrub its deadline, because a timer may have started it. The option `within` also moves that of a running
 * one.
 */
function scrubOptions(
  { jobs, settings }: Pool,
  nowSeconds: number,
  { within, ...options }: JobOptions = {},
): JobOptions {
  if (within === undefined && jobs.isActive('scrub')) return options;
  const seconds = within ?? (settings.scrubIntervalMs / 1000 || SCRUB_DAYS_USUAL * DAY_SECONDS);
  if (typeof seconds !== 'number' || !Number.isSafeInteger(seconds) || seconds < 1) {
    refuse('EINVAL', 'the option "within" of scrub must be a number of seconds, at least 1');
  }
  const deadline: Deadline = { from: nowSeconds, at: nowSeconds + seconds };
  return { ...options, deadline };
}

async function startOptions(
  { pool, clock }: OperationContext,
  kind: string,
  options: JobOptions | undefined,
): Promise<JobOptions | undefined> {
  if (kind === 'dedup') return dedupOptions(pool, options);
  return kind === 'scrub' ? scrubOptions(pool, clock.now().seconds, options) : options;
}

export const jobOperations = [
  operation({
    name: 'task-list',
    onStore: true,
    summary: 'List the background tasks',
    route: 'each',
    access: 'console',
    changes: false,
    request: {},
    answer: v.object({ items: v.array(taskSchema) }),
    async run({ pool }) {
      const statuses = await pool.namespace.tasks.statuses();
      const items = statuses.map(({ name, what, state, succeededAt = null, reason = null }) => {
        return { name, description: what, state, last_success_at: succeededAt, reason };
      });
      return { items };
    },
  }),
  operation({
    name: 'clock-trust',
    summary: 'Accept the date that the clock shows',
    route: 'each',
    access: 'named',
    changes: true,
    request: {},
    answer: v.object({ now: about('Seconds since 1970.', count) }),
    audit: { fields: [], answer: ['now'] },
    async run({ pool: { namespace, index }, clock }) {
      namespace.objects.checkWritable();
      await namespace.metadataStore.clockWatch.trust();
      await index.durable();
      return { now: clock.now().seconds };
    },
  }),
  operation({
    name: 'job',
    onStore: true,
    summary: 'Control or report a long job',
    route: 'each',
    access: 'console',
    extraScope: { name: 'index-export', when: (request) => request.kind === 'export' && request.action !== 'status' },
    changes: ({ action }) => action !== 'status',
    request: {
      kind: about(
        'One of scrub, heal, drain, rebalance, convert, dedup, compact, check, snapshot (an index backup) and export.',
        text,
      ),
      action: v.picklist(['start', 'pause', 'resume', 'cancel', 'status']),
      options: about(
        '`rate` in bytes per second and `priority` (low, normal or high), which a start also changes in a running job; ' +
          'for a scrub `within`, the seconds in which it must end; for a check `depth` and `repair`; ' +
          'for an export `path`; for dedup `path` and `dryRun`.',
        v.optional(v.record(text, v.unknown())),
      ),
    },
    answer: v.object({ job: jobSchema, history: about('The finished runs, newest first.', v.array(runSchema)) }),
    audit: { fields: ['kind', 'action', 'options'], as: ({ action }) => `job-${action}` },
    async run(context, request) {
      const starts = request.action === 'start';
      if (starts) await probeDisksNow(context);
      const options = starts ? await startOptions(context, request.kind, request.options) : request.options;
      return context.pool.jobs.request(request.kind, request.action, options);
    },
  }),
  // The console may not call `settings`, with which a stolen session could turn the audit log off.
  operation({
    name: 'dedup-set',
    summary: 'Turn the setting `dedup` on or off',
    access: 'console',
    changes: true,
    request: { enabled: flag, ...scoped },
    route: { definition: 'new' },
    answer: nothing,
    audit: { fields: ['enabled'] },
    async run({ pool }, { enabled }) {
      await pool.changeSettings({ dedup: enabled });
      return {};
    },
  }),
  operation({
    name: 'scrub-schedule',
    onStore: true,
    summary: 'Change the setting `scrub-interval` if `days` is given, and report it',
    access: 'console',
    changes: ({ days }) => days !== undefined,
    request: { days: about('0 turns the schedule off.', v.optional(integer(0, SCRUB_DAYS_MAX))), ...scoped },
    route: { definition: 'new' },
    answer: v.object({
      days: count,
      next_at: about('When the next scrub is due, in seconds since 1970.', v.nullable(count)),
      is_due: about('A timer should start a scrub now.', v.optional(flag)),
      is_preset: about('The pool began with this interval, and nobody has set it since.', v.optional(flag)),
    }),
    audit: { fields: ['days'] },
    async run({ pool, clock }, request) {
      if (request.days !== undefined) await pool.changeSettings({ scrubIntervalMs: request.days * DAY_MS });
      const days = pool.settings.scrubIntervalMs / DAY_MS;
      const { scrubPresetAt, stored } = pool.settingsStore;
      const { seconds } = clock.now();
      const intervalSeconds = timedScrubSeconds(stored);
      const nextAt = nextScrub(pool.jobs.history('scrub'), intervalSeconds, seconds, scrubPresetAt);
      return {
        days,
        next_at: days === 0 ? null : nextAt,
        is_due: intervalSeconds > 0 && nextAt <= seconds,
        is_preset: scrubPresetAt !== undefined,
      };
    },
  }),
  operation({
    name: 'findings',
    onStore: true,
    summary: 'List the findings of the last check, from the position `from`',
    route: 'each',
    access: 'console',
    changes: false,
    request: { list: v.picklist(['found', 'steps', 'repaired', 'left']), from: v.optional(integer(0), 0) },
    answer: v.object({ findings: v.array(findingSchema), total: count }),
    run: ({ pool }, { list, from }) => pool.check.findings(list, from),
  }),
];
