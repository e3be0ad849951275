/** The operations behind `ostraka apply` and `ostraka server --config`. README.md describes the design. */
import { Buffer } from 'node:buffer';
import { promisify } from 'node:util';
import { gunzip } from 'node:zlib';
import * as v from 'valibot';
import type { Clock } from '../../base/async/clock.js';
import { about, text } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import { REQUEST_DEPTH_MAX } from '../../base/limits.js';
import { measureJson } from '../../base/values/json-shape.js';
import type { OperationContext, Origin } from '../api/operation-context.js';
import { operation } from '../api/operation.js';
import { PagedTask } from '../api/paged-task.js';
import { FILE_CONTENTS_BYTES_MAX, FILE_ENTRIES_MAX } from '../limits.js';
import { steps as taskSteps, taskPageSchema } from '../snapshots/task-pages.js';
import {
  applyModeFields,
  applyProgressSchema,
  entryId,
  fileContentsSchema,
  findingSchema,
  type ApplyMode,
  type ApplyProgress,
  type FileContents,
  type ApplyFinding,
} from './entries.js';

/** The items of all lists and objects in that JSON. An entry has about 7, and a lifecycle rule up to 30 more. */
const FILE_ITEMS_MAX = 50 * FILE_ENTRIES_MAX;

/** A message names the place of a bad value but not the value, which may be a secret. */
async function unpackContents(packed: string, clock: Clock): Promise<FileContents> {
  const limit = { maxOutputLength: FILE_CONTENTS_BYTES_MAX };
  const json = await promisify(gunzip)(Buffer.from(packed, 'base64'), limit).catch((thrown: unknown) => {
    // The errors of zlib have codes of their own.
    if (!/^(Z_|ERR_BUFFER_TOO_LARGE)/.test(String((thrown as { code?: unknown }).code))) throw thrown;
    return refuse('EINVAL', 'the contents are too large, or not compressed with gzip');
  });
  const { items, depth } = await measureJson(json, clock);
  if (items > FILE_ITEMS_MAX || depth > REQUEST_DEPTH_MAX) {
    refuse('EINVAL', `the contents have more than ${FILE_ITEMS_MAX} items or ${REQUEST_DEPTH_MAX} levels`);
  }
  const parsed = v.safeParse(v.pipe(text, v.parseJson(), fileContentsSchema), json.toString());
  if (!parsed.success) refuse('EINVAL', `the contents are not valid at "${v.getDotPath(parsed.issues[0]) ?? ''}"`);

  const { getField, isKnownField } = await import('./fields.js');
  const invalid = parsed.output.entries.find((each) => !isKnownField(each) || !v.is(getField(each).schema, each.value));
  if (invalid !== undefined) refuse('EINVAL', `the entry "${entryId(invalid)}" is not valid`);
  return parsed.output;
}

async function startApplying(context: OperationContext, { caller }: Origin, packed: string, mode: ApplyMode) {
  const file = await unpackContents(packed, context.clock);
  const { applyFile } = await import('./run.js');
  const progress = { total: 0, examined: 0, unchanged: 0, unapplied: 0, stops_server: false };
  return new PagedTask<ApplyFinding, ApplyProgress>(context.clock, progress, async (task) => {
    let isCancelled = false;
    void task.cancelled.then(() => (isCancelled = true));
    // The run holds the record, so it must not wait for a slow reader. The limit on entries bounds its findings.
    const observer = {
      progress,
      report: (finding: ApplyFinding) => task.add(finding),
      checkWanted(): void {
        if (isCancelled) refuse('ECANCELED', 'the run was interrupted', 'Run the command again to complete it.');
      },
    };
    // A step that has begun is completed and recorded even if the caller goes, so it needs a connection of its own.
    const ended = new AbortController();
    await applyFile(context, { connection: ended.signal, caller }, file, mode, observer).finally(() => ended.abort());
  });
}

const common = {
  access: 'token',
  route: 'accounts',
  answer: taskPageSchema(findingSchema, applyProgressSchema),
  steps: { ...taskSteps, verb: 'apply-more' },
} as const;

export const applyOperations = [
  operation({
    name: 'apply-config',
    summary: 'Compare the entries of a file with the pool and its record, and apply them',
    ...common,
    changes: ({ dryRun }) => !dryRun,
    // A dry run says whether a secret is the right one.
    discloses: true,
    request: {
      contents: about('The entries that "ostraka apply" reads from a file: JSON, with gzip, in base64.', text),
      ...applyModeFields,
    },
    audit: { fields: ['prune', 'atStart', 'partition'] },
    async run(context, { contents, ...mode }, origin) {
      const task = await startApplying(context, origin, contents, mode);
      return context.tasks.begin(origin.connection, 'apply', task);
    },
  }),
  operation({
    name: 'apply-more',
    summary: 'Fetch the next page of apply-config',
    ...common,
    answer: taskPageSchema(v.unknown(), v.unknown()),
    changes: false,
    request: {},
    run: ({ tasks }, _, { connection }) => tasks.more(connection),
  }),
];
