/** `ostraka upload`: lists and aborts the unfinished multipart uploads of S3 clients. */
import type { DaemonClient, AnswerOf } from '../../../admin/operations.js';
import { allPages } from '../../../admin/paging.js';
import type { UploadReport } from '../../../admin/uploads/operations.js';
import { refuse, isErrno } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { parseDuration } from '../../../base/values/duration.js';
import { formatBytes } from '../../../base/values/readable.js';
import { noun, remoteCommand } from '../../shared/command.js';
import type { Cell } from '../../shared/output.js';
import { POOL, refuseValue, forEach } from '../../shared/parameters.js';
import { nowSeconds, formatTime } from '../../shared/values.js';

export const upload = noun('upload', 'list and abort unfinished multipart uploads', { examples: ['list photos'] }).of([
  remoteCommand('list', 'list the unfinished uploads of a bucket, or of all buckets', {
    takes: {
      ...POOL,
      '[BUCKET]': 'the bucket (default: all buckets)',
      '--prefix <PREFIX>': forEach('only the uploads whose keys begin with this'),
    },
    help: `
The parts of an unfinished upload take space and count in quotas, although no
listing of objects shows them. The setting upload-expiry aborts idle uploads.`,
    examples: ['photos', 'photos backups --prefix db/'],
  }).action(async ({ output, read }, { bucket: name, prefix = '' }) => {
    const uploads: UploadReport[] = [];
    await read(async (client) => {
      const buckets = name === undefined ? await bucketNames(client) : [name];
      for (const bucket of buckets) {
        for await (const each of uploadsOf(client, bucket, prefix)) uploads.push(each);
      }
    });
    output.list(
      uploads,
      'There are no unfinished uploads.',
      ['OBJECT', 'ID', 'SIZE', 'PARTS', 'USER', 'STARTED', 'LAST ACTIVE'],
      rowOf,
    );
  }),
  remoteCommand('abort', 'abort uploads and free their parts', {
    takes: {
      ...POOL,
      '<BUCKET>': 'the bucket',
      '[ID]': 'the id that "ostraka upload list" shows',
      '--prefix <PREFIX>': forEach('only the uploads whose keys begin with this'),
      '--idle <DURATION>': { about: 'abort the uploads that have received no part for this long', parse: parseIdle },
      '--all': 'abort all uploads',
    },
    help: `
Give the id of one upload, --idle or --all. The parts are deleted, and a client
that is still sending them has to start again.`,
    examples: ['photos backups --idle 2d', 'photos backups --prefix db/ --all'],
  }).action(async ({ output, open }, { bucket, id: wanted, prefix = '', idle: idleMs, all }) => {
    if ([wanted, idleMs, all].filter((given) => given !== undefined).length !== 1) {
      refuse('EINVAL', 'give either the id of an upload, --idle or --all');
    }
    const aborted: UploadReport[] = [];
    await open(async (client) => {
      const idleSince = idleMs === undefined ? Infinity : nowSeconds() - Math.floor(idleMs / 1000);
      for await (const { key, id, active_at: active } of uploadsOf(client, bucket, prefix)) {
        if (wanted !== undefined && id !== wanted) continue;
        if (active > idleSince) continue;
        try {
          aborted.push(await client.request({ verb: 'upload-abort', bucket, key, id, idleMs }));
          output.line(`Aborted the upload ${id} of ${bucket}/${key}.`);
        } catch (error) {
          // The client has ended or continued the upload since it was listed.
          const hasContinued = idleMs !== undefined && isErrno(error, 'EBUSY');
          if (!isErrno(error, 'ENOENT') && !hasContinued) throw error;
        }
      }
    });
    if (wanted !== undefined && aborted.length === 0) {
      refuse('ENOENT', `the bucket "${bucket}" has no upload "${wanted}"`, '"ostraka upload list" shows the ids.');
    }
    const bytes = aborted.reduce((sum, each) => sum + each.bytes, 0);
    output.result(aborted);
    output.line(`Done: ${plural(aborted.length, 'upload')} aborted, with ${formatBytes(bytes)} in parts.`);
  }),
]);

function parseIdle(text: string, option: string): number {
  const ms = Math.round(parseDuration(text) ?? NaN);
  return Number.isSafeInteger(ms) ? ms : refuseValue(option, text, 'Give a time such as 12h or 2d.');
}

async function bucketNames(client: DaemonClient): Promise<string[]> {
  const buckets = await allPages(client, 'bucket-list');
  return buckets.map(({ bucket }) => bucket);
}

async function* uploadsOf(client: DaemonClient, bucket: string, prefix: string): AsyncGenerator<UploadReport> {
  let from: AnswerOf<'upload-list'>['next'] | undefined;
  while (from !== null) {
    const page: AnswerOf<'upload-list'> = await client.request({ verb: 'upload-list', bucket, prefix, from });
    yield* page.items;
    from = page.next;
  }
}

function rowOf({
  bucket,
  id,
  started_at: started,
  active_at: active,
  initiator,
  parts,
  bytes,
  key,
}: UploadReport): Cell[] {
  return [`${bucket}/${key}`, id, formatBytes(bytes), parts, initiator, formatTime(started), formatTime(active)];
}
