/** The operations that move and split the buckets of a cluster. A move continues in the background. */
import * as v from 'valibot';
import { KEYS_END, type KeySpan } from '../../base/data/bucket-layout.js';
import { about, count, flag, integer, text, type Infer } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import { toText } from '../../engine/objects/keys.js';
import type { OperationContext, RestOfCluster } from '../api/operation-context.js';
import { operation } from '../api/operation.js';
import { getName } from '../api/page.js';

const spanFields = {
  start: about('The first key.', text),
  end: about('The first key after the range, or null for none.', v.nullable(text)),
};

/** Which partition owns each range of a bucket's keys, and the move that is in progress. */
export const rangesReportSchema = v.object({
  bucket: text,
  ranges: v.array(v.object({ ...spanFields, partition: count })),
  move: about(
    'Null unless a move is unfinished.',
    v.nullable(
      v.object({
        ...spanFields,
        to: count,
        files: about('The objects, older versions and parts that have moved.', count),
        error: about(
          'Why the last step has failed. It is tried again.',
          v.nullable(v.object({ code: text, message: text })),
        ),
      }),
    ),
  ),
});
export type RangesReport = Infer<typeof rangesReportSchema>;

const clusterOf = ({ cluster }: OperationContext): RestOfCluster =>
  cluster ?? refuse('EINVAL', 'the pool is not a cluster, so it has no partitions');
const shown = ({ start, end }: KeySpan): { start: string; end: string | null } => ({
  start: toText(start),
  end: end === KEYS_END ? null : toText(end),
});

export async function rangesReport(context: OperationContext, name: string): Promise<RangesReport> {
  const { layout, failure } = await clusterOf(context).ranges.status(name);
  const { ranges, move } = layout;
  const error = failure === undefined ? null : { code: failure.code, message: failure.message };
  return {
    bucket: name,
    ranges: ranges.map((range) => ({ ...shown(range), partition: range.partition })),
    move: move === undefined ? null : { ...shown(move), to: move.to, files: move.files, error },
  };
}

const forceSchema = about(
  'Moves the keys even if that leaves them without a backup, or stops one.',
  v.optional(flag, false),
);
const common = { access: 'console', answer: rangesReportSchema, route: { bucket: getName } } as const;

export const rangeOperations = [
  operation({
    ...common,
    name: 'bucket-ranges',
    summary: "Show the partitions of a bucket's keys, and the progress of its move",
    changes: false,
    request: { name: text },
    run: (context, { name }) => rangesReport(context, name),
  }),
  operation({
    ...common,
    name: 'bucket-move',
    summary: 'Start to move a bucket to another partition',
    changes: true,
    request: {
      name: text,
      to: integer(0),
      at: about('Moves only the range that holds this key.', v.optional(text)),
      force: forceSchema,
    },
    audit: { fields: ['name', 'to', 'at', 'force'] },
    async run(context, { name, to, at, force }) {
      context.migrations.checkIdle(name);
      await clusterOf(context).ranges.move(name, clusterOf(context).existing(to), at, force);
      return rangesReport(context, name);
    },
  }),
  operation({
    ...common,
    name: 'bucket-split',
    summary: "Start to move the later keys of a bucket's range to another partition",
    changes: true,
    request: {
      name: text,
      to: v.optional(integer(0)),
      at: about('The first key to move. The default halves the largest range.', v.optional(text)),
      force: forceSchema,
    },
    audit: { fields: ['name', 'to', 'at', 'force'] },
    async run(context, { name, to, at, force }) {
      context.migrations.checkIdle(name);
      const cluster = clusterOf(context);
      const candidates = to === undefined ? await cluster.byLoad() : [cluster.existing(to)];
      await cluster.ranges.split(name, at, candidates, force);
      return rangesReport(context, name);
    },
  }),
];
