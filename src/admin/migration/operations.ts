/**
 * The operations that copy buckets from another S3 server. In a cluster, each bucket is copied by the leader of its
 * partition.
 */
import * as v from 'valibot';
import { about, flag, integer, text, texts } from '../../base/data/schemas.js';
import { credentialsSchema } from '../../copies/backup/common/definitions.js';
import { PROFILE_NAME } from '../../copies/migration/access.js';
import {
  faultOfSource,
  migrationSchema,
  normaliseSource,
  problemSchema,
  type Migration,
} from '../../copies/migration/reports.js';
import { defaultOwner } from '../accounts/users.js';
import { always, operation } from '../api/operation.js';
import { pageFields, buildPage, pageSchema, type ListPage } from '../api/page.js';

/** Even with the longest keys and reasons, this many fit in one answer. */
const PROBLEMS_AT_A_TIME = 50;

const sourceFields = {
  /** The audit log records it, so one that may contain a secret must not get that far. */
  from: about(
    'The URL of an S3 server.',
    v.pipe(
      text,
      v.check((url) => faultOfSource(url) === undefined, 'the URL is not valid'),
    ),
  ),
  credentials: about(
    'The keys for the source. They stay in memory.',
    v.optional(v.object({ ...credentialsSchema.entries, expiresSeconds: v.optional(integer(0)) })),
  ),
  profile: about(
    "The profile in the daemon's AWS files. " +
      'It is used without `credentials`, and to renew temporary ones before their `expiresSeconds`.',
    v.optional(v.pipe(text, v.regex(PROFILE_NAME))),
  ),
  region: v.optional(v.pipe(text, v.regex(/^[\w-]{1,63}$/))),
  ca: about('The certificates of the authorities that the source is checked against, in PEM.', v.optional(text)),
};

const pageOfRuns = (runs: readonly Migration[], after: string): ListPage<Migration> =>
  buildPage(
    runs,
    ({ bucket }) => bucket,
    after,
    (run) => run,
  );

export const migrationOperations = [
  operation({
    name: 'migrate-buckets',
    summary: 'List the buckets of another S3 server',
    route: 'one',
    access: 'named',
    changes: false,
    discloses: true,
    request: sourceFields,
    answer: v.object({ buckets: texts }),
    audit: { fields: ['from'], when: always },
    run: async ({ migrations }, request) => ({
      buckets: await migrations.bucketsAt({ ...request, from: normaliseSource(request.from) }),
    }),
  }),
  operation({
    name: 'migrate-start',
    summary: 'Start to copy a bucket from another S3 server, or what has changed in it',
    access: 'named',
    changes: true,
    request: {
      ...sourceFields,
      bucket: text,
      dryRun: v.optional(flag, false),
      delete: about('Removes the copied versions that the source no longer has.', v.optional(flag, false)),
      recopy: about('Copies the keys again whose copies were deleted in this pool.', v.optional(flag)),
      newAddress: about('The source is that of the earlier runs, under another URL.', v.optional(flag, false)),
    },
    answer: migrationSchema,
    route: { bucket: ({ bucket }) => bucket, creates: true },
    audit: { fields: ['from', 'bucket', 'dryRun', 'delete', 'recopy', 'newAddress'] },
    run({ migrations, server }, request) {
      const { bucket, dryRun, delete: deletes, recopy = false, newAddress, ...access } = request;
      const source = { ...access, from: normaliseSource(access.from) };
      return migrations.begin(source, {
        bucket,
        dryRun,
        deletes,
        recopies: recopy,
        hasNewAddress: newAddress,
        owner: defaultOwner(),
        blocksPublic: server?.block_public_access === true,
      });
    },
  }),
  operation({
    name: 'migrate-list',
    summary: 'Show the last migration of each bucket',
    access: 'console',
    changes: false,
    request: pageFields,
    answer: pageSchema(migrationSchema),
    route: {
      merge(pages, { after }) {
        // Several partitions can have made a dry run for a bucket that did not exist.
        const oldestFirst = pages.flatMap((page) => page.items).sort((a, b) => a.started_at - b.started_at);
        const newest = new Map(oldestFirst.map((run) => [run.bucket, run]));
        const { items, next } = pageOfRuns([...newest.values()], after);
        const hasMore = pages.some((page) => page.next !== null);
        const last = items.at(-1)?.bucket ?? null;
        return { items, next: next ?? (hasMore ? last : null) };
      },
    },
    run: ({ migrations }, { after }) => pageOfRuns(migrations.reports(), after),
  }),
  operation({
    name: 'migrate-problems',
    summary: 'List what a migration has not copied',
    access: 'console',
    changes: false,
    request: { id: about('The `id` of a run.', text), skip: v.optional(integer(0), 0) },
    answer: v.object({
      items: about(
        'The next items that were not copied. Empty after the last one, and once the daemon has restarted.',
        v.array(problemSchema),
      ),
    }),
    route: { merge: (answers) => ({ items: answers.flatMap(({ items }) => items) }) },
    run: ({ migrations }, { id, skip }) => ({ items: migrations.problems(id).slice(skip, skip + PROBLEMS_AT_A_TIME) }),
  }),
  operation({
    name: 'migrate-cancel',
    summary: 'End migrations, and keep what they have copied',
    access: 'console',
    changes: true,
    request: { buckets: about('The default is all.', v.optional(texts)) },
    answer: v.object({ cancelled: texts }),
    route: { merge: (answers) => ({ cancelled: answers.flatMap(({ cancelled }) => cancelled) }) },
    audit: { answer: ['cancelled'] },
    run: async ({ migrations }, { buckets }) => ({ cancelled: await migrations.cancel(buckets) }),
  }),
];
