/** `ostraka backup extract`: restores a point in time into an ordinary directory. */
import { realpath } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { splitBackupPath } from '../../../admin/backups/fields.js';
import { refuse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import type { ExtractionProblem, Renaming } from '../../../copies/backup/restore/extract/tally.js';
import { isDirectoryAddress, isInsideDirectory } from '../../../data/disk/object/directory-address.js';
import { INCLUDED_PATHS_MAX } from '../../../engine/namespace/api/included-paths.js';
import { command } from '../../shared/command.js';
import { exitCodes } from '../../shared/exit-codes.js';
import { onlyOne } from '../../shared/parameters.js';
import { formatSize, formatTime } from '../../shared/values.js';
import { pointChoice, withReader } from './direct.js';
import { LIMIT } from './places.js';
import { POINT_CHOICE, POINT_PATHS } from './restore.js';
import { findBackupSource, FROM_BACKUP, sourceArguments } from './source.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

/** Only the last name of the path may be missing. */
async function physical(path: string): Promise<string> {
  const own = await realpath(path).catch(ignoreAsUnknown);
  if (own !== undefined) return own;
  const parent = await realpath(dirname(path)).catch(ignoreAsUnknown);
  return parent === undefined ? path : join(parent, basename(path));
}

export const extract = command('extract', 'restore a point in time into an ordinary directory, also without a pool', {
  takes: {
    ...sourceArguments(),
    ...FROM_BACKUP,
    '--to <DIR>': { ...onlyOne('the directory that gets the files; it is made if its parent exists'), required: true },
    ...POINT_CHOICE,
    ...POINT_PATHS,
    ...LIMIT,
  },
  help: `
It needs neither FUSE nor root, and chooses the point as "backup restore" does.
A single file becomes DIR/NAME. With several paths, DIR stands for their common
directory.

Files keep their modes, times, holes, links and extended attributes, and as root
their owners. They appear together at the end. If the command is interrupted,
run it again.

On a file system such as exFAT, hard links become copies, and a name that it
cannot store is changed. The command reports each such name.

Nothing is replaced. A name that DIR already has, and a file that is damaged or
cannot be written, is named and left out, and the exit code is 10.`,
  examples: [
    'photos usb --to restored',
    '--from /mnt/usb/nas --to restored',
    '--from s3://backups/nas --to . --path 2024/a.jpg',
  ],
}).action(async (session, given) => {
  const { output } = session;
  if (given.to === '') refuse('EINVAL', 'the directory after --to is empty', 'Write . for the current directory.');
  const paths = (given.path ?? ['/']).map(splitBackupPath);
  if (paths.length > INCLUDED_PATHS_MAX) session.usage(`give --path at most ${INCLUDED_PATHS_MAX} times`);
  const to = await physical(given.to);
  const source = await findBackupSource(session, given, 0);
  if (isDirectoryAddress(source.address) && isInsideDirectory(to, await physical(source.address))) {
    refuse('EINVAL', `${to} is inside the backup`, 'Choose another directory.');
  }

  const extraction = await import('../../../copies/backup/restore/extract/extraction.js');
  const onProblem = ({ path, reason }: ExtractionProblem): void => output.warning(`${path}: ${reason}.`);
  const onRenaming = ({ path, to: stored, reason }: Renaming): void =>
    output.warning(`${path} is extracted as ${stored}: ${reason}.`);
  const result = await withReader(session, source, given, (reader, work) =>
    extraction.extract(reader, { choice: pointChoice(source, given), paths, to, onProblem, onRenaming }, work),
  );
  output.warnings(result.notes);
  const amount = `${plural(result.files, 'file')} (${formatSize(result.bytes)})`;
  output.line(`Extracted ${amount} in the state of ${formatTime(result.state_at)} into ${to}.`);
  if (result.problem_count > 0) {
    output.warning(`the copy is incomplete, because of the ${plural(result.problem_count, 'item')} above.`);
    process.exitCode = exitCodes.incomplete.code;
  }
  output.result(result);
});
