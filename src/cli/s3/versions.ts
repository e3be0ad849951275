/** `ostraka versions FILE`: lists, restores and deletes the versions of a file in a versioned bucket. */
import { Buffer } from 'node:buffer';
import { open, realpath, stat, unlink, type FileHandle } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { Option, type Command } from 'commander';
import type { ObjectPlace } from '../../admin/api/paths.js';
import type { ControlClient } from '../../admin/socket/control-client.js';
import type { VersionReport, VersionPage, VersionPiece } from '../../admin/versions/operations.js';
import { asOperatingError, ignoreFailure, isErrno, OperatingError } from '../../base/errors.js';
import { formatMoment } from '../../base/values/moment.js';
import { formatBytes } from '../../base/values/size.js';
import type { Context } from '../shared/context.js';
import type { Output } from '../shared/output.js';
import { withPath } from '../shared/path-on-pool.js';
import { progressView } from '../shared/progress.js';

const HELP = `
FILE need not exist any more. For a directory, the versions of all files below
it are listed. A restored version becomes a new version, so nothing is lost.

Example:
  ostraka versions /srv/photos/docs/plan.odt
  ostraka versions /srv/photos/docs/plan.odt --restore 00000000000004d2
  ostraka versions /srv/photos/docs/plan.odt --restore null --to ~/old.odt
`;

interface Options {
  readonly restore?: string;
  readonly to?: string;
  readonly delete?: string;
  readonly bypassGovernance?: boolean;
}

type VersionName = ObjectPlace & { readonly id: string };

export function addVersions(program: Command, { folders, output }: Context): void {
  program
    .command('versions')
    .description('list or restore the versions of a file in a versioned bucket')
    .argument('<FILE>', 'a file or directory on a mounted pool')
    .option('--restore <ID>', 'make a copy of this version the current one')
    .option('--to <PATH>', 'with --restore: write the version to this new file or into this directory, and leave FILE as it is')
    .addOption(new Option('--delete <ID>', 'delete this version or delete marker permanently').conflicts('restore'))
    .option('--bypass-governance', 'with --delete: delete a version that is retained in governance mode')
    .option('--json', 'print JSON')
    .addHelpText('after', HELP)
    .action(async (file: string, { restore, to, delete: removed, bypassGovernance = false }: Options, command: Command) => {
      if (to !== undefined && restore === undefined) command.error("error: option '--to <PATH>' needs option '--restore <ID>'");
      if (bypassGovernance && removed === undefined) command.error("error: option '--bypass-governance' needs option '--delete <ID>'");
      const { directory, rest } = await splitPath(file);
      await withPath(folders, directory, async (client, { pool, ino }) => {
        const place = (await client.request({ verb: 'version-locate', ino, rest })) as ObjectPlace;
        const subject = { file, pool, ...place };
        if (restore !== undefined && to !== undefined) {
          const path = await copyOut(client, { ...place, id: restore }, to, basename(rest));
          output.line(`Wrote version ${restore} of ${file} to ${path}.`);
          output.result({ ...subject, restored: restore, to: path });
        } else if (restore !== undefined) {
          const version = (await client.request({ verb: 'version-restore', ...place, id: restore })) as VersionReport;
          output.line(`Restored version ${restore} of ${file} as the new version ${version.id}.`);
          output.result({ ...subject, restored: restore, version });
        } else if (removed !== undefined) {
          await client.request({ verb: 'version-delete', ...place, id: removed, bypassGovernance });
          output.line(`Deleted version ${removed} of ${file}.`);
          output.result({ ...subject, deleted: removed });
        } else {
          const versions = await versionsAt(client, place, file);
          if (output.wantsJson) output.json({ ...subject, versions });
          else print(output, place.key, versions);
        }
      });
    });
}

/** Splits a path into its last directory that exists and the names below that. Symbolic links are followed as far as they lead. */
async function splitPath(file: string): Promise<{ directory: string; rest: string }> {
  const names: string[] = [];
  for (let path = file; ; path = dirname(path))
    try {
      const real = await realpath(path);
      if ((await stat(real)).isDirectory()) return { directory: real, rest: names.join('/') };
      return { directory: dirname(real), rest: [basename(real), ...names].join('/') };
    } catch (thrown) {
      const error = asOperatingError(thrown, { path: file });
      const isMissing = isErrno(error, 'ENOENT') || isErrno(error, 'ENOTDIR');
      if (!isMissing || ['', '.', '..'].includes(basename(path))) throw error;
      names.unshift(basename(path));
    }
}

async function fetchAll(client: ControlClient, place: ObjectPlace, below: boolean): Promise<VersionReport[]> {
  const found: VersionReport[] = [];
  for (;;) {
    const last = found.at(-1);
    const after = last && { key: Buffer.from(last.key).toString('base64'), id: last.id };
    const { items } = (await client.request({ verb: 'version-list', ...place, below, after })) as VersionPage;
    if (items.length === 0) return found;
    found.push(...items);
  }
}

/** A path may have been a file at one time and a directory at another. */
async function versionsAt(client: ControlClient, { bucket, key }: ObjectPlace, file: string): Promise<VersionReport[]> {
  const own = key === '' ? [] : await fetchAll(client, { bucket, key }, false);
  const all = own.concat(await fetchAll(client, { bucket, key: key === '' ? '' : `${key}/` }, true));
  if (all.length > 0 || (await stat(file).catch(ignoreFailure))?.isDirectory() === true) return all;
  throw new OperatingError('ENOENT', `${file} has no versions in the bucket "${bucket}"`, {
    hint: 'Give its directory to list the versions of all files there.',
  });
}

/** The mount can give a file a time that is no date. */
function timeText(seconds: number): string {
  return seconds >= 0 && seconds < Date.UTC(9999, 0) / 1000 ? formatMoment(seconds * 1000) : `@${seconds}`;
}

function notesOf({ latest, delete_marker: isMarker, retention, legal_hold: isHeld }: VersionReport): string {
  return [
    ...(latest ? ['latest'] : []),
    ...(isMarker ? ['delete marker'] : []),
    ...(retention === null ? [] : [`${retention.mode} until ${timeText(retention.until)}`]),
    ...(isHeld ? ['legal hold'] : []),
  ].join(', ');
}

function print(output: Output, key: string, versions: readonly VersionReport[]): void {
  const isTree = versions.some((each) => each.key !== key);
  const rows = versions.map((each) => [
    each.id,
    ...(isTree ? [each.key.slice(key === '' ? 0 : key.length + 1) || '.'] : []),
    timeText(each.modified_at),
    each.size === null ? '-' : formatBytes(each.size),
    notesOf(each),
  ]);
  if (rows.length === 0) output.line('There are no versions below this directory.');
  else output.table(['VERSION', ...(isTree ? ['FILE'] : []), 'MODIFIED', 'SIZE', 'NOTES'], rows, [isTree ? 3 : 2]);
}

/** Writes a version to a new file, which may be on any file system, and returns its path. A failure removes the file. */
async function copyOut(client: ControlClient, version: VersionName, to: string, name: string): Promise<string> {
  const read = (from: number): Promise<VersionPiece> => client.request({ verb: 'version-read', ...version, from }) as Promise<VersionPiece>;
  const first = await read(0);
  const path = (await stat(to).catch(ignoreFailure))?.isDirectory() === true ? join(to, name) : to;
  const target = await open(path, 'wx', 0o600).catch((thrown: unknown) => {
    const error = asOperatingError(thrown, { path });
    if (error.code !== 'EEXIST') throw error;
    throw new OperatingError('EEXIST', `${path} exists`, { hint: 'Give a new name with --to.' });
  });
  try {
    await fill(target, first, read);
    await target.sync();
    return path;
  } catch (error) {
    await unlink(path).catch(ignoreFailure);
    throw asOperatingError(error, { path });
  } finally {
    await target.close();
  }
}

async function fill(target: FileHandle, first: VersionPiece, read: (from: number) => Promise<VersionPiece>): Promise<void> {
  const { size, etag, modified } = first;
  const view = progressView();
  try {
    for (let at = 0; at < size;) {
      const piece = at === 0 ? first : await read(at);
      if (piece.etag !== etag || piece.size !== size) throw new OperatingError('ESTALE', 'the file changed while it was copied');
      const data = Buffer.from(piece.data, 'base64');
      // Leaving out the zeros keeps a sparse file sparse.
      if (!data.some((byte) => byte !== 0)) at += data.length;
      else for (const start = at; at < start + data.length;) at += (await target.write(data, at - start, undefined, at)).bytesWritten;
      view.show({ label: 'Restoring', fraction: at / size, secondsLeft: null, details: [`${formatBytes(at)} of ${formatBytes(size)}`] });
    }
  } finally {
    view.end();
  }
  await target.truncate(size);
  // Node takes a negative number for the current time, but not a negative string.
  const time = String(modified.seconds + modified.nanoseconds / 1e9);
  await target.utimes(time, time);
}
