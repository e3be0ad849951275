/** `ostraka upload`: lists and aborts the unfinished multipart uploads of S3 clients. */
import type { Command } from 'commander';
import type { AnswerOf } from '../../admin/operations.js';
import { allPages } from '../../admin/paging.js';
import type { ControlClient } from '../../admin/socket/control-client.js';
import type { UploadReport } from '../../admin/uploads/operations.js';
import { systemClock } from '../../base/async/clock.js';
import { isErrno, OperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { parseDuration } from '../../base/values/duration.js';
import { formatMoment } from '../../base/values/moment.js';
import { formatBytes } from '../../base/values/size.js';
import { poolCommand } from '../s3/account-command.js';
import type { Context } from '../shared/context.js';
import type { Output } from '../shared/output.js';
import { withPool } from '../shared/with-pool.js';

const LIST_HELP = `
The parts of an unfinished upload take space and count in quotas, although no
listing of objects shows them. The setting upload-expiry aborts idle uploads.
`;

const ABORT_HELP = `
Give the id of one upload, --idle or --all. The parts are deleted, and a client
that is still sending them has to start again.
`;

interface Selection {
  readonly prefix?: string;
  readonly idle?: string;
  readonly all?: boolean;
}

export function addUpload(program: Command, context: Context): void {
  const { output } = context;
  const parent = program.command('upload').description('list and abort unfinished multipart uploads');
  parent.addHelpText('after', '\nExample:\n  ostraka upload list photos\n');
  const prefixOption = ['--prefix <PREFIX>', 'only the uploads whose keys begin with this'] as const;

  poolCommand(parent, 'list', 'list the unfinished uploads of a bucket, or of all buckets', ['', 'backups --prefix db/'], LIST_HELP)
    .argument('[BUCKET]', 'the bucket (default: all buckets)')
    .option(...prefixOption)
    .action((pool: string, bucket: string | undefined, { prefix = '' }: Selection) =>
      withPool(context, pool, 'upload list', (client) => list(output, client, bucket, prefix), { quiet: true }),
    );

  poolCommand(parent, 'abort', 'abort uploads and free their parts', ['backups --idle 2d', 'backups --prefix db/ --all'], ABORT_HELP)
    .argument('<BUCKET>', 'the bucket')
    .argument('[ID]', 'the id that "ostraka upload list" shows')
    .option(...prefixOption)
    .option('--idle <DURATION>', 'abort the uploads that have received no part for this long')
    .option('--all', 'abort all uploads')
    .action((pool: string, bucket: string, id: string | undefined, { prefix = '', idle, all }: Selection) => {
      if ([id, idle, all].filter((given) => given !== undefined).length !== 1)
        throw new OperatingError('EINVAL', 'give either the id of an upload, --idle or --all');
      const idleMs = idle === undefined ? undefined : idleMsOf(idle);
      return withPool(context, pool, 'upload abort', (client) => abort(output, client, { bucket, prefix, id, idleMs }));
    });
}

function idleMsOf(text: string): number {
  const ms = parseDuration(text);
  if (ms !== undefined && Number.isSafeInteger(Math.round(ms))) return Math.round(ms);
  throw new OperatingError('EINVAL', `"${text}" is not a valid value for --idle`, { hint: 'Give a time such as 12h or 2d.' });
}

async function* pagesOf(client: ControlClient, bucket: string, prefix: string): AsyncGenerator<readonly UploadReport[], void, undefined> {
  for (let from: AnswerOf<'upload-list'>['next'] | undefined; from !== null;) {
    const page = (await client.request({ verb: 'upload-list', bucket, prefix, from })) as AnswerOf<'upload-list'>;
    yield page.items;
    from = page.next;
  }
}

async function list(output: Output, client: ControlClient, name: string | undefined, prefix: string): Promise<void> {
  const buckets = name === undefined ? (await allPages(client, 'bucket-list')).map(({ bucket }) => bucket) : [name];
  const uploads: UploadReport[] = [];
  for (const bucket of buckets) for await (const items of pagesOf(client, bucket, prefix)) uploads.push(...items);
  if (output.wantsJson) output.json(uploads);
  else if (uploads.length === 0) output.line('There are no unfinished uploads.');
  else output.table(['OBJECT', 'ID', 'SIZE', 'PARTS', 'USER', 'STARTED', 'LAST ACTIVE'], uploads.map(rowOf));
}

function rowOf({ bucket, id, started_at: started, active_at: active, initiator, parts, bytes, key }: UploadReport): string[] {
  const times = [started, active].map((seconds) => formatMoment(seconds * 1000));
  return [`${bucket}/${key}`, id, formatBytes(bytes), String(parts), initiator ?? '-', ...times];
}

interface Abort {
  readonly bucket: string;
  readonly prefix: string;
  readonly id: string | undefined;
  readonly idleMs: number | undefined;
}

async function abort(output: Output, client: ControlClient, { bucket, prefix, id: wanted, idleMs }: Abort): Promise<void> {
  const idleSince = idleMs === undefined ? Infinity : systemClock.now().seconds - Math.floor(idleMs / 1000);
  const aborted: UploadReport[] = [];
  for await (const items of pagesOf(client, bucket, prefix))
    for (const { key, id, active_at: active } of items) {
      if ((wanted ?? id) !== id || active > idleSince) continue;
      try {
        aborted.push((await client.request({ verb: 'upload-abort', bucket, key, id, idleMs })) as UploadReport);
        output.line(`Aborted the upload ${id} of ${bucket}/${key}.`);
      } catch (error) {
        // The client has ended or continued the upload since it was listed.
        if (!isErrno(error, 'ENOENT') && !(idleMs !== undefined && isErrno(error, 'EBUSY'))) throw error;
      }
    }
  if (wanted !== undefined && aborted.length === 0)
    throw new OperatingError('ENOENT', `the bucket "${bucket}" has no upload "${wanted}"`, {
      hint: '"ostraka upload list" shows the ids.',
    });
  const bytes = aborted.reduce((sum, upload) => sum + upload.bytes, 0);
  if (output.wantsJson) output.json(aborted);
  else output.line(`Done: ${plural(aborted.length, 'upload')} aborted, with ${formatBytes(bytes)} in parts.`);
}
