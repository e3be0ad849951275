/** `ostraka share FILE`: prints a presigned URL for a file in a bucket. The daemon signs it, so the command never has the secret. */
import { realpath, stat } from 'node:fs/promises';
import { basename, dirname } from 'node:path';
import { Option, type Command } from 'commander';
import type { ShareReport } from '../../admin/access/reports.js';
import type { ObjectPlace } from '../../admin/api/paths.js';
import type { ControlClient } from '../../admin/socket/control-client.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { formatMoment } from '../../base/values/moment.js';
import { PRESIGNED_SECONDS_MAX } from '../../frontend/s3/protocol/limits.js';
import type { Context } from '../shared/context.js';
import { withPath } from '../shared/path-on-pool.js';
import { withPool } from '../shared/with-pool.js';
import { parseSeconds } from './common.js';

const HELP = `
Anyone who has the URL can download the file until the URL expires. It gives
whatever file has that name at the time. Disabling or deleting the access key
revokes it. Only the URL goes to standard output.

Example:
  ostraka share /srv/photos/albums/2031.zip --expires 1d
  ostraka share /srv/photos/albums/2031.zip --endpoint https://s3.example.com
  ostraka share s3://albums/2031.zip --pool photos --user links
`;

interface Options {
  readonly expires: string;
  readonly user?: string;
  readonly accessKey?: string;
  readonly endpoint?: string;
  readonly pool?: string;
}

export function addShare(program: Command, context: Context): void {
  const { output } = context;
  program
    .command('share')
    .description('print a URL from which a file can be downloaded for a while')
    .argument('<FILE>', 'a file in a bucket of a mounted pool, or s3://BUCKET/KEY')
    .option('--expires <DURATION>', 'how long the URL works, at most 7d', '1h')
    .option('--user <USER>', "sign with a key of this user (default: the bucket's owner)")
    .addOption(new Option('--access-key <KEY>', "sign with this key (default: the user's key that lasts longest)").conflicts('user'))
    .option('--endpoint <URL>', 'the address at which others reach the S3 server')
    .option('--pool <NAME>', 'the pool of s3://BUCKET/KEY; it need not be mounted')
    .option('--json', 'print JSON')
    .addHelpText('after', HELP)
    .action(async (file: string, { expires, user, accessKey, endpoint, pool: named }: Options, command: Command) => {
      const seconds = parseLifetime(expires);
      if (endpoint?.includes('@') === true) command.error("error: option '--endpoint <URL>' takes no user name or password");
      const ask = async (client: ControlClient, pool: string, place: ObjectPlace): Promise<ShareReport & { pool: string }> => ({
        pool,
        ...((await client.request({ verb: 'share', ...place, seconds, user, accessKey, endpoint })) as ShareReport),
      });
      const [, bucket, key = ''] = /^s3:\/\/([^/]*)\/?(.*)$/s.exec(file) ?? [];
      if ((bucket === undefined) !== (named === undefined))
        command.error("error: s3://BUCKET/KEY and option '--pool <NAME>' need each other");
      const shared =
        named === undefined || bucket === undefined
          ? await withFile(context, file, ask)
          : await withPool(context, named, 'share', (client) => ask(client, named, { bucket, key }), { quiet: true });
      output.result(shared);
      output.line(shared.url);
      for (const warning of shared.warnings) output.warning(warning);
      output.note(`The URL expires at ${formatMoment(shared.expires_at * 1000)}, and is signed by user "${shared.user}".`);
      output.note('To revoke it earlier, rename the file, or disable the key for all of its clients:');
      output.note(`  ostraka key disable ${shared.pool} ${shared.access_key}`);
    });
}

function parseLifetime(text: string): number {
  const seconds = parseSeconds('--expires', text);
  if (seconds >= 1 && seconds <= PRESIGNED_SECONDS_MAX) return seconds;
  throw new OperatingError('EINVAL', `"${text}" is not a valid value for --expires`, { hint: 'A URL can last from 1s to 7d.' });
}

/** Follows symbolic links, and runs `work` with the daemon, the bucket and the key of a file. */
async function withFile<T>(
  { folders }: Context,
  file: string,
  work: (client: ControlClient, pool: string, place: ObjectPlace) => Promise<T>,
): Promise<T> {
  const [real, found] = await Promise.all([realpath(file), stat(file)]).catch((error: unknown) => {
    throw asOperatingError(error, { path: file });
  });
  if (found.isDirectory())
    throw new OperatingError('EINVAL', `${file} is a directory`, { hint: 'A URL gives one file. Share an archive of the directory.' });
  if (!found.isFile()) throw new OperatingError('EINVAL', `${file} is not a regular file`);
  return withPath(folders, dirname(real), async (client, { pool, ino }) => {
    client.path = real;
    return work(client, pool, (await client.request({ verb: 'share-locate', ino, name: basename(real), file: found.ino })) as ObjectPlace);
  });
}
