/** `ostraka lost`: lists the files that have lost data, and puts that data back or gives it up. It works on locked files too. */
import type { ListedLoss, LostList } from '../../../admin/lost/reports.js';
import type { Client } from '../../../admin/operations.js';
import { OperatingError, refuse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { formatBytes } from '../../../base/values/size.js';
import type { FileId } from '../../../durability/recover/lost-file.js';
import { noun, remoteCommand } from '../../shared/command.js';
import { typedPaths } from '../../shared/output.js';
import { POOL, needsConfirmation } from '../../shared/parameters.js';
import { serverPath } from '../../shared/path-on-pool.js';

const FILE_HELP = 'the ID or the path that "lost list" shows';

export const lost = noun('lost', 'list the files that have lost data, and put it back or give it up', { examples: ['list photos'] }).of([
  remoteCommand('list', 'list the files that have lost data', {
    takes: { ...POOL, '--given-up': 'list the files whose lost data was given up' },
    help: `
The list includes older versions, and files that only a snapshot has. It shows
the damage that is known; "ostraka scrub" finds all of it.`,
  }).action(async ({ output, pool, send }, { givenUp = false }) => {
    const { more, ...found } = await send({ verb: 'lost-list', givenUp });
    const files = found.files.map((file) => ({ id: idText(file), path: pathText(file), bytes: file.bytes }));
    const rows = files.map(({ id, path, bytes }) => [id, formatBytes(bytes), path ?? '(no name)']);
    if (files.length === 0) output.line(givenUp ? 'No data was given up.' : 'No file is known to have lost data.');
    else output.table(['ID', 'AFFECTED', 'PATH'], rows);
    if (more) output.line('There are more. They are listed when these are resolved.');
    output.result({ pool, files, more });
  }),
  remoteCommand('put-back', 'restore the lost data of a file from a copy, even if it is locked', {
    takes: {
      ...POOL,
      '<FILE>': FILE_HELP,
      '<COPY>': 'a complete copy of the file',
      '--unverified': 'accept the copy even if the pool has no checksum of the lost bytes',
    },
    help: `
Only the lost data is replaced. The file keeps its lock, times, ETag and
version. All disks must be online or replaced. The daemon reads COPY, and
compares it with the file's size, readable bytes, ETag and checksums.`,
    examples: ['photos /records/tax.pdf /backup/tax.pdf'],
  }).action(async ({ context, output, pool, open }, { unverified = false, ...given }) => {
    const copy = serverPath(context, given.copy);
    const result = await open(async (client) => {
      const file = await findFile(client, given.file);
      output.note('Comparing the copy with the file…');
      return client.request({ verb: 'lost-put-back', file, copy, unverified });
    });
    output.line(`Put back ${formatBytes(result.bytes)}, verified by: ${['size', 'readable bytes', ...result.verified_by].join(', ')}.`);
    output.result({ pool, ...result });
  }),
  remoteCommand('give-up', 'accept that the lost data of a file is gone, even if it is locked', {
    takes: { ...POOL, '[FILE]': FILE_HELP, '--all': 'give up the lost data of all files', '--yes': 'make the change' },
    help: `
The file stays, with its lock and all bytes that can be read. Reading the others
fails with EIO, but they no longer count against the pool's health. They can
still be put back later. All disks must be online or replaced.`,
    examples: ['photos /records/tax.pdf --yes', 'photos --all --yes'],
  }).action(async ({ output, pool, open }, { file, all = false, yes }) => {
    if ((file === undefined) !== all) refuse('EINVAL', 'give either a file or --all');
    if (!yes) throw needsConfirmation('What is left of the lost shards would be deleted permanently.');
    const total = { files: 0, bytes: 0 };
    await open(async (client) => {
      for (let more = true; more;) {
        const page = file === undefined ? await listed(client, false) : { files: [await findFile(client, file)], more: false };
        if (page.files.length === 0) return;
        output.note(`Saving what can be read of ${plural(page.files.length, 'file')}…`);
        total.bytes += (await client.request({ verb: 'lost-give-up', files: page.files.map(idOf) })).bytes;
        total.files += page.files.length;
        ({ more } = page);
      }
    });
    output.line(`Gave up ${formatBytes(total.bytes)} of ${plural(total.files, 'file')}.`);
    output.result({ pool, ...total });
  }),
]);

const idText = ({ ino, snapshot }: FileId): string => (snapshot === undefined ? String(ino) : `${ino}@${snapshot}`);
const pathText = ({ path }: ListedLoss): string | null => (path === null ? null : typedPaths([path]).join());
const listed = (client: Client, givenUp: boolean): Promise<LostList> => client.request({ verb: 'lost-list', givenUp });
const idOf = ({ ino, snapshot }: FileId): FileId => ({ ino, snapshot });

/** @throws OperatingError ENOENT */
async function findFile(client: Client, text: string): Promise<FileId> {
  const [, ino, snapshot] = /^(\d{1,15})(?:@(\d{1,15}))?$/.exec(text) ?? [];
  if (ino !== undefined) return { ino: Number(ino), snapshot: snapshot === undefined ? undefined : Number(snapshot) };
  for (const givenUp of [false, true]) {
    const file = (await listed(client, givenUp)).files.find((each) => pathText(each) === text);
    if (file !== undefined) return idOf(file);
  }
  throw new OperatingError('ENOENT', `"${text}" is not among the files that have lost data`, {
    hint: 'Give an ID or a path from "ostraka lost list". Paths start at the root of the pool.',
  });
}
