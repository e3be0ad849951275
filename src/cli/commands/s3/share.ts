/**
 * `ostraka share FILE`: prints a presigned URL for a file in a bucket. The daemon signs it, so the command never has
 * the secret.
 */
import { realpath, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import type { ShareReport } from '../../../admin/access/reports.js';
import type { FileReference, ObjectPlace } from '../../../admin/api/paths.js';
import type { DaemonClient } from '../../../admin/operations.js';
import { asOperatingError, refuse } from '../../../base/errors.js';
import { PRESIGNED_SECONDS_MAX } from '../../../frontend/s3/protocol/limits.js';
import { remoteCommand } from '../../shared/command.js';
import type { Output } from '../../shared/output.js';
import { parseSeconds, refuseValue } from '../../shared/parameters.js';
import { ON_POOL, withPath } from '../../shared/path-on-pool.js';
import { formatTime } from '../../shared/values.js';

export const share = remoteCommand('share', 'print a URL from which a file can be downloaded for a while', {
  takes: {
    ...ON_POOL,
    '<FILE>': 'a file in a bucket, on a mounted pool or in POOL, or s3://BUCKET/KEY',
    '--expires <DURATION>': { about: 'how long the URL works, at most 7d', default: '1h', parse: parseLifetime },
    '--user <USER>': "sign with a key of this user (default: the bucket's owner)",
    '--access-key <KEY>': {
      about: "sign with this key (default: the user's key that lasts longest)",
      conflicts: ['user'],
    },
    '--endpoint <URL>': 'the address at which others reach the S3 server',
  },
  help: `
Anyone who has the URL can download the file until the URL expires. It gives
whatever file has that name at the time. Disabling or deleting the access key
revokes it. Only the URL goes to standard output.`,
  examples: [
    '/srv/photos/albums/2031.zip --expires 1d',
    '/srv/photos/albums/2031.zip --endpoint https://s3.example.com',
    's3://albums/2031.zip --pool photos --user links',
  ],
}).action(
  async ({ context, output, read, usage }, { pool: named, file, expires: seconds, user, accessKey, endpoint }) => {
    if (endpoint?.includes('@')) usage("option '--endpoint <URL>' takes no user name or password");
    const sign = (client: DaemonClient, place: ObjectPlace): Promise<ShareReport> =>
      client.request({ verb: 'share', ...place, seconds, user, accessKey, endpoint });
    const [, bucket, key = ''] = /^s3:\/\/([^/]*)\/?(.*)$/s.exec(file) ?? [];
    if (bucket !== undefined && named === undefined) {
      usage("s3://BUCKET/KEY needs the argument POOL or option '--pool <NAME>'");
    }
    const local = named === undefined ? await regularFile(file) : undefined;

    if (bucket !== undefined) {
      const signed = await read((client) => sign(client, { bucket, key }));
      return printShare(output, { pool: named, ...signed });
    }
    const path = local ? dirname(local.path) : file;
    await withPath(context, named, path, 'share', async ({ client, pool, place }) => {
      client.path = local?.path;
      const object = await client.request({ verb: 'share-locate', ...(local ? inDirectory(place, local) : place) });
      const signed = await sign(client, object);
      printShare(output, { pool, ...signed });
    });
  },
);

/** Returns the fields that name a file of this machine, given those of its directory. */
function inDirectory(directory: FileReference, { path, ino }: { readonly path: string; readonly ino: number }) {
  const name = basename(path);
  return directory.path === undefined ? { ...directory, name, file: ino } : { path: join(directory.path, name) };
}

function printShare(output: Output, shared: ShareReport & { pool: string | undefined }): void {
  output.result(shared);
  output.line(shared.url);
  output.warnings(shared.warnings);
  output.note(`The URL expires at ${formatTime(shared.expires_at)}, and is signed by user "${shared.user}".`);
  output.note('To revoke it earlier, rename the file, or disable the key for all of its clients:');
  output.note(`  ostraka key disable ${shared.pool} ${shared.access_key}`);
}

function parseLifetime(text: string, option: string): number {
  const seconds = parseSeconds(text, option);
  return seconds >= 1 && seconds <= PRESIGNED_SECONDS_MAX
    ? seconds
    : refuseValue(option, text, 'A URL can last from 1s to 7d.');
}

/** Follows symbolic links to a file of this machine. */
async function regularFile(file: string): Promise<{ readonly path: string; readonly ino: number }> {
  const [path, found] = await Promise.all([realpath(file), stat(file)]).catch((error: unknown) => {
    throw asOperatingError(error, { path: file });
  });
  if (found.isDirectory()) {
    refuse('EINVAL', `${file} is a directory`, 'A URL gives one file. Share an archive of the directory.');
  }
  return found.isFile() ? { path, ino: found.ino } : refuse('EINVAL', `${file} is not a regular file`);
}
