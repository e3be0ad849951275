/**
 * `ostraka lost`: lists the files that have lost data, and puts that data back or gives it up. It works on locked files
 * too.
 */
import { whileOfflineText } from '../../../base/values/disk-text.js';
import { meaningNotHere } from '../../../admin/api/fan-out.js';
import type { ListedLoss, LostList } from '../../../admin/lost/reports.js';
import type { DaemonClient, ControlRequest } from '../../../admin/operations.js';
import { must } from '../../../base/assert.js';
import { OperatingError, refuse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { SUBCODES } from '../../../base/subcodes.js';
import { formatBytes } from '../../../base/values/size.js';
import { respell } from '../../../base/values/spellings.js';
import type { LostFileId } from '../../../engine/durability/recover/lost-file.js';
import { noun, remoteCommand, type CommandSession } from '../../shared/command.js';
import { forPartitions, inEachPartition, type Show } from '../../shared/each-partition.js';
import { exitCodes } from '../../shared/exit-codes.js';
import { typedPaths } from '../../shared/output.js';
import { POOL, needsConfirmation, onlyOne, poolPath } from '../../shared/parameters.js';
import { serverPath } from '../../shared/path-on-pool.js';
import { awaitTransferOutcome, progressBar, incompleteLines } from '../backups/transfers.js';

const FILE_HELP = 'the ID or the path that "lost list" shows';

export const lost = noun('lost', 'list the files that have lost data, and put it back or give it up', {
  examples: ['list photos'],
}).of([
  remoteCommand('list', 'list the files that cannot be read', {
    clusterName: 'whole',
    takes: {
      ...POOL,
      '--given-up': 'list the files whose lost data was given up',
      '--all': 'do not cut a long list off',
    },
    help: `
The list includes older versions, and files that only a snapshot has. It shows
the damage that is known; "ostraka scrub" finds all of it. A file is either
lost, or may be readable again when offline disks return.`,
  }).action((session, { givenUp = false, all = false }) => {
    const show: Show = async ({ output, pool }, client) => {
      const list = all ? allListed : listed;
      const { more, ...found } = await list(client, givenUp);
      const files = found.files.map((file) => ({
        id: idText(file),
        path: pathText(file),
        bytes: file.bytes,
        waits_for: file.waits_for,
      }));
      showFiles(output, files, givenUp);
      if (more) output.line('There are more, which --all lists.');
      output.result({ pool, files, more });
    };
    return forPartitions(session, { verb: 'lost-list', givenUp }, show, { quiet: true });
  }),
  remoteCommand('put-back', 'restore lost data from a backup or from a copy, also in locked files', {
    clusterName: 'whole',
    takes: {
      ...POOL,
      '[FILE]': poolPath(FILE_HELP),
      '[COPY]': 'a complete copy of the file',
      '--from <BACKUP>': onlyOne('repair all files from this backup of the pool, in place of FILE and COPY'),
      '--unverified': 'accept the copy even if the pool has no checksum of the lost bytes',
    },
    help: `
Only the lost data is replaced. The file keeps its lock, times, ETag and
version. All disks must be online or replaced. The daemon reads COPY, and
compares it with the file's size, readable bytes, ETag and checksums.

--from also covers data that was given up. Run "ostraka scrub" first, so that
all damage is known. The exit code is 10 if files are left, which it names.`,
    examples: ['photos --from cloud', 'photos /records/tax.pdf /backup/tax.pdf'],
  }).action(async ({ context, usage }, { unverified = false, from, file: named = '', ...given }) => {
    const hasNeither = from === undefined && given.copy === undefined;
    const hasBoth = from !== undefined && named !== '';
    if (hasNeither || hasBoth) {
      usage('give either a file and its copy, or --from');
    }
    if (from !== undefined) {
      const request = { verb: 'lost-from-backup', name: from, unverified } as const;
      return forPartitions(context, request, (own, client) => fromBackup(own, client, request));
    }
    const copy = serverPath(context, given.copy ?? '');
    // A file has another id in each partition.
    return inEachPartition(context, async ({ output, pool, open }) => {
      const result = await open(async (client) => {
        const file = await findFile(client, named);
        output.note('Comparing the copy with the file…');
        return client.request({ verb: 'lost-put-back', file, copy, unverified }).catch(meaningNotHere);
      });
      const checks = ['size', 'readable bytes', ...result.verified_by];
      output.line(`Put back ${formatBytes(result.bytes)}, verified by: ${checks.join(', ')}.`);
      output.result({ pool, ...result });
    });
  }),
  remoteCommand('give-up', 'accept that the lost data of a file is gone, even if it is locked', {
    clusterName: 'whole',
    takes: {
      ...POOL,
      '[FILE]': poolPath(FILE_HELP),
      '--all': 'give up the lost data of all files',
      '--yes': 'make the change',
    },
    help: `
The file stays, with its lock and all bytes that can be read. Reading the others
fails with EIO, but they no longer count against the pool's health. They can
still be put back later. All disks must be online or replaced.`,
    examples: ['photos /records/tax.pdf --yes', 'photos --all --yes'],
  }).action(async (session, { file, all = false, yes }) => {
    if ((file === undefined) !== all) refuse('EINVAL', 'give either a file or --all');
    if (!yes) throw needsConfirmation('What is left of the lost shards would be deleted permanently.');
    await inEachPartition(session, async ({ output, pool, open }) => {
      const total = { files: 0, bytes: 0 };
      await open(async (client) => {
        for (;;) {
          const page =
            file === undefined ? await listed(client, false) : { files: [await findFile(client, file)], more: false };
          if (page.files.length === 0) return;
          output.note(`Saving what can be read of ${plural(page.files.length, 'file')}…`);
          const { bytes } = await client
            .request({ verb: 'lost-give-up', files: page.files.map(idOf) })
            .catch(meaningNotHere);
          total.bytes += bytes;
          total.files += page.files.length;
          if (!page.more) return;
        }
      });
      output.line(`Gave up ${formatBytes(total.bytes)} of ${plural(total.files, 'file')}.`);
      output.result({ pool, ...total });
    });
  }),
]);

interface ShownFile extends Pick<ListedLoss, 'bytes' | 'waits_for' | 'path'> {
  readonly id: string;
}

function showFiles(output: CommandSession['output'], files: readonly ShownFile[], givenUp: boolean): void {
  if (files.length === 0) {
    output.line(givenUp ? 'No data was given up.' : 'No file is known to have lost data.');
    return;
  }
  const table = (some: readonly ShownFile[]): void => {
    const rows = some.map(({ id, path, bytes }) => [id, formatBytes(bytes), path ?? '(no name)']);
    output.table(['ID', 'AFFECTED', 'PATH'], rows);
  };
  const lostFiles = files.filter(({ waits_for }) => waits_for.length === 0);
  const waiting = files.filter(({ waits_for }) => waits_for.length > 0);
  if (lostFiles.length > 0 && waiting.length > 0) output.line('These files have lost data:');
  if (lostFiles.length > 0) table(lostFiles);
  if (waiting.length === 0) return;
  const disks = waiting.flatMap(({ waits_for }) => waits_for);
  output.line(`These files cannot be read ${whileOfflineText(disks)}:`);
  table(waiting);
}

async function fromBackup(
  { output, pool }: CommandSession,
  client: DaemonClient,
  request: ControlRequest<'lost-from-backup'>,
): Promise<void> {
  const { name } = request;
  await client.request(request);
  const outcome = await awaitTransferOutcome(client, progressBar(output));
  const result = must(outcome.put_back, 'a finished repair has a result');
  const { files, bytes, incomplete, notes } = result;
  output.warnings(notes);
  if (bytes === 0 && incomplete === undefined) {
    output.line('No file is known to have lost data. "ostraka scrub" finds all damage.');
  } else {
    output.line(`Put back ${formatBytes(bytes)} from backup "${name}", which repairs ${plural(files, 'file')}.`);
  }
  if (incomplete !== undefined) {
    output.warning(
      `the repair is incomplete, because the backup has no usable copy of ${plural(incomplete.count, 'file')}:`,
    );
    for (const line of incompleteLines(incomplete)) output.note(line);
    output.note('Try another backup, or a copy of each file.');
    process.exitCode = exitCodes.incomplete.code;
  }
  output.result({ pool, name, ...result });
}

async function allListed(client: DaemonClient, givenUp: boolean): Promise<LostList> {
  const files: ListedLoss[] = [];
  for (;;) {
    const last = files.at(-1);
    const after = last === undefined ? undefined : idOf(last);
    const page = await client.request({ verb: 'lost-list', givenUp, after });
    files.push(...page.files);
    if (!page.more) return { files, more: false };
  }
}

const idText = ({ ino, snapshot }: LostFileId): string => (snapshot === undefined ? String(ino) : `${ino}@${snapshot}`);
const pathText = ({ path }: ListedLoss): string | null => (path === null ? null : typedPaths([path]).join());
const listed = (client: DaemonClient, givenUp: boolean): Promise<LostList> =>
  client.request({ verb: 'lost-list', givenUp });
const idOf = ({ ino, snapshot }: LostFileId): LostFileId => ({ ino, snapshot });

/** @throws OperatingError ENOENT */
async function findFile(client: DaemonClient, text: string): Promise<LostFileId> {
  const [, ino, snapshot] = /^(\d{1,15})(?:@(\d{1,15}))?$/.exec(text) ?? [];
  if (ino !== undefined) return { ino: Number(ino), snapshot: snapshot === undefined ? undefined : Number(snapshot) };
  for (const givenUp of [false, true]) {
    const { files } = await allListed(client, givenUp);
    const paths = files.map((each) => `${pathText(each) ?? ''}/`);
    const isListed = async (names: readonly string[]): Promise<boolean> =>
      paths.some((path) => path.startsWith(`${names.join('/')}/`));
    const names = await respell(text.split('/'), isListed);
    const file = files.find((each) => pathText(each) === names.join('/'));
    if (file !== undefined) return idOf(file);
  }
  throw new OperatingError('ENOENT', `"${text}" is not among the files that have lost data`, {
    subcode: SUBCODES.notHere,
    hint: 'Give an ID or a path from "ostraka lost list". Paths start at the root of the pool.',
  });
}
