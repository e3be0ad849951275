/** `ostraka lost`: lists the files that have lost data, and puts that data back or gives it up. It works on locked files too. */
import { resolve } from 'node:path';
import type { Command } from 'commander';
import type { ListedLoss, LostList, PutBack } from '../../admin/lost/reports.js';
import type { AnswerOf } from '../../admin/operations.js';
import type { ControlClient } from '../../admin/socket/control-client.js';
import { OperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { formatBytes } from '../../base/values/size.js';
import type { FileId } from '../../durability/recover/lost-file.js';
import type { Context } from '../shared/context.js';
import { typedPaths } from '../shared/output.js';
import { withPool } from '../shared/with-pool.js';
import { needsConfirmation } from './recover.js';

const FILE_HELP = 'the ID or the path that "lost list" shows';

const LIST_HELP = `
The list includes older versions, and files that only a snapshot has. It shows
the damage that is known; "ostraka scrub" finds all of it.

Example:
  ostraka lost list photos
`;

const PUT_BACK_HELP = `
Only the lost data is replaced. The file keeps its lock, times, ETag and
version. All disks must be online or replaced. The daemon reads COPY, and
compares it with the file's size, readable bytes, ETag and checksums.

Example:
  ostraka lost put-back photos /records/tax.pdf /backup/tax.pdf
`;

const GIVE_UP_HELP = `
The file stays, with its lock and all bytes that can be read. Reading the others
fails with EIO, but they no longer count against the pool's health. They can
still be put back later. All disks must be online or replaced.

Example:
  ostraka lost give-up photos /records/tax.pdf --yes
  ostraka lost give-up photos --all --yes
`;

export function addLost(program: Command, context: Context): void {
  const command = program.command('lost').description('list the files that have lost data, and put it back or give it up');
  command.addHelpText('after', '\nExample:\n  ostraka lost list photos\n');
  command
    .command('list')
    .description('list the files that have lost data')
    .argument('<NAME>', 'the pool')
    .option('--given-up', 'list the files whose lost data was given up')
    .option('--json', 'print JSON')
    .addHelpText('after', LIST_HELP)
    .action((name: string, options: { givenUp?: boolean }) => printList(context, name, options.givenUp === true));
  command
    .command('put-back')
    .description('restore the lost data of a file from a copy, even if it is locked')
    .argument('<NAME>', 'the pool')
    .argument('<FILE>', FILE_HELP)
    .argument('<COPY>', 'a complete copy of the file')
    .option('--unverified', 'accept the copy even if the pool has no checksum of the lost bytes')
    .option('--json', 'print JSON')
    .addHelpText('after', PUT_BACK_HELP)
    .action((name: string, file: string, copy: string, options: { unverified?: boolean }) =>
      putBack(context, name, file, resolve(copy), options.unverified === true),
    );
  command
    .command('give-up')
    .description('accept that the lost data of a file is gone, even if it is locked')
    .argument('<NAME>', 'the pool')
    .argument('[FILE]', FILE_HELP)
    .option('--all', 'give up the lost data of all files')
    .option('--yes', 'make the change')
    .option('--json', 'print JSON')
    .addHelpText('after', GIVE_UP_HELP)
    .action(async (name: string, file: string | undefined, options: { all?: boolean; yes?: boolean }) => {
      if ((file === undefined) !== (options.all === true)) throw new OperatingError('EINVAL', 'give either a file or --all');
      if (options.yes !== true) throw needsConfirmation('What is left of the lost shards would be deleted permanently.');
      await giveUp(context, name, file);
    });
}

const idText = ({ ino, snapshot }: FileId): string => (snapshot === undefined ? String(ino) : `${ino}@${snapshot}`);
const pathText = ({ path }: ListedLoss): string | null => (path === null ? null : typedPaths([path]).join());
const idOf = ({ ino, snapshot }: FileId): FileId => ({ ino, snapshot });

async function listed(client: ControlClient, givenUp: boolean): Promise<LostList> {
  return (await client.request({ verb: 'lost-list', givenUp })) as LostList;
}

async function printList(context: Context, name: string, givenUp: boolean): Promise<void> {
  const { output } = context;
  const found = await withPool(context, name, 'lost list', (client) => listed(client, givenUp), { quiet: true });
  const files = found.files.map((file) => ({ id: idText(file), path: pathText(file), bytes: file.bytes }));
  if (files.length === 0) output.line(givenUp ? 'No data was given up.' : 'No file is known to have lost data.');
  else
    output.table(
      ['ID', 'AFFECTED', 'PATH'],
      files.map(({ id, path, bytes }) => [id, formatBytes(bytes), path ?? '(no name)']),
    );
  if (found.more) output.line('There are more. They are listed when these are resolved.');
  output.result({ pool: name, files, more: found.more });
}

/** @throws OperatingError ENOENT */
async function findFile(client: ControlClient, text: string): Promise<FileId> {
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

async function putBack(context: Context, name: string, text: string, copy: string, unverified: boolean): Promise<void> {
  const { output } = context;
  const result = await withPool(context, name, 'lost put-back', async (client) => {
    const file = await findFile(client, text);
    output.note('Comparing the copy with the file…');
    return (await client.request({ verb: 'lost-put-back', file, copy, unverified })) as PutBack;
  });
  output.line(`Put back ${formatBytes(result.bytes)}, verified by: ${['size', 'readable bytes', ...result.verified_by].join(', ')}.`);
  output.result({ pool: name, ...result });
}

async function giveUp(context: Context, name: string, text: string | undefined): Promise<void> {
  const { output } = context;
  const total = { files: 0, bytes: 0 };
  await withPool(context, name, 'lost give-up', async (client) => {
    for (let more = true; more;) {
      const page = text === undefined ? await listed(client, false) : { files: [await findFile(client, text)], more: false };
      if (page.files.length === 0) return;
      output.note(`Saving what can be read of ${plural(page.files.length, 'file')}…`);
      total.bytes += ((await client.request({ verb: 'lost-give-up', files: page.files.map(idOf) })) as AnswerOf<'lost-give-up'>).bytes;
      total.files += page.files.length;
      ({ more } = page);
    }
  });
  output.line(`Gave up ${formatBytes(total.bytes)} of ${plural(total.files, 'file')}.`);
  output.result({ pool: name, ...total });
}
