/** `ostraka versions FILE`: lists, restores and deletes the versions of a file in a versioned bucket. */
import { Buffer } from 'node:buffer';
import { lstat, open, realpath, stat, unlink, type FileHandle } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import type { ObjectPlace } from '../../../admin/api/paths.js';
import type { AnswerOf, DaemonClient, Verb } from '../../../admin/operations.js';
import { listVersions } from '../../../admin/paging.js';
import type { VersionReport, VersionPiece } from '../../../admin/versions/operations.js';
import { asOperatingError, isErrno, OperatingError, refuse } from '../../../base/errors.js';
import { shellWordForMessage } from '../../../base/printable.js';
import { formatBytes } from '../../../base/values/size.js';
import { ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import { remoteCommand } from '../../shared/command.js';
import type { Output } from '../../shared/output.js';
import { withPath, ON_POOL } from '../../shared/path-on-pool.js';
import { DRY_RUN_LINE, restoreOptions, undoLines } from '../../shared/undo.js';
import { formatTime, present, formatSize } from '../../shared/values.js';
import { ignoreAbsent, ignoreInCleanup } from '../../../base/expected-errors.js';

export const versions = remoteCommand('versions', 'list or restore the versions of a file in a versioned bucket', {
  takes: {
    ...ON_POOL,
    '<FILE>': 'a file or directory on a mounted pool or in POOL',
    '--restore <ID>': 'make a copy of this version the current one',
    '--to <PATH>': 'with --restore: write the version to this new file or into this directory, and leave FILE as it is',
    ...restoreOptions('the default is always'),
    '--delete <ID>': {
      about: 'delete this version or delete marker permanently; may be repeated',
      repetition: 'each',
      conflicts: ['restore'],
    },
    '--bypass-governance': 'with --delete: delete a version that is retained in governance mode',
  },
  help: `
FILE need not exist any more. For a directory, the versions of all files below
it are listed. A restored version becomes a new version, so nothing is lost.
While versioning is suspended, it replaces the version "null", which a snapshot
then keeps for 14 days.`,
  examples: [
    '/srv/photos/docs/plan.odt',
    '/srv/photos/docs/plan.odt --restore 00000000000004d2',
    '/srv/photos/docs/plan.odt --restore null --to ~/old.odt',
  ],
}).action(async ({ context, output, usage }, given) => {
  const { pool: named, file, restore, to, overwrite, dryRun, delete: removed, bypassGovernance = false } = given;
  if (restore === undefined && (overwrite ?? dryRun) !== undefined) {
    usage("options '--overwrite <WHEN>' and '--dry-run' need option '--restore <ID>'");
  }
  if (to !== undefined && (overwrite ?? 'never') !== 'never') usage("option '--to <PATH>' never overwrites a file");
  if (to !== undefined && restore === undefined) usage("option '--to <PATH>' needs option '--restore <ID>'");
  if (bypassGovernance && removed === undefined) usage("option '--bypass-governance' needs option '--delete <ID>'");
  const local = named === undefined ? await splitPath(file) : undefined;
  let verb: Verb = 'version-list';
  if (removed !== undefined) verb = 'version-delete';
  else if (restore !== undefined && to === undefined) verb = 'version-restore';

  await withPath(context, named, local?.directory ?? file, verb, async (found) => {
    const { client, pool } = found;
    const ino = found.place.ino ?? ROOT_INO;
    const rest = [found.place.path?.slice(1), local?.rest].filter(Boolean).join('/');
    const place = await client.request({ verb: 'version-locate', ino, rest });
    const subject = { file, pool, ...place };
    if (restore !== undefined && to !== undefined) {
      const copy = await copyOut(output, client, { ...place, id: restore }, to, basename(rest), dryRun);
      output.line(`${dryRun ? 'Would write' : 'Wrote'} version ${restore} of ${file} to ${copy}.`);
      if (dryRun) output.line(DRY_RUN_LINE);
      output.result({ ...subject, restored: restore, to: copy, dry_run: dryRun });
    } else if (restore !== undefined) {
      const version = await client.request({ verb: 'version-restore', ...place, id: restore, overwrite, dryRun });
      const command = ['ostraka', 'versions', ...present(named), file].map(shellWordForMessage).join(' ');
      output.lines(restoreLines(`version ${restore} of ${file}`, version, command, dryRun));
      output.result({ ...subject, restored: restore, version, dry_run: dryRun });
    } else if (removed !== undefined) {
      await client.request({ verb: 'version-delete', ...place, id: removed, bypassGovernance });
      output.line(`Deleted version ${removed} of ${file}.`);
      output.result({ ...subject, deleted: removed });
    } else {
      const all = await versionsAt(client, place);
      if (all.length === 0 && (local?.rest ?? place.key) !== '') {
        throw new OperatingError('ENOENT', `${file} has no versions in the bucket "${place.bucket}"`, {
          hint: 'Give its directory to list the versions of all files there.',
        });
      }
      output.result({ ...subject, versions: all });
      print(output, place.key, all);
    }
  });
});

/** @param command the words that name this file to this command */
function restoreLines(what: string, answer: AnswerOf<'version-restore'>, command: string, isDryRun = false): string[] {
  const { id, skipped, previous, replaces_null: replacesNull, undo } = answer;
  if (skipped === true) return [`The present file stays, so ${what} is not restored.`];
  const lines = [isDryRun ? `Would restore ${what}.` : `Restored ${what} as the new version ${id}.`];
  if (replacesNull === true) return [...lines, ...undoLines({ replaced: 1, undo }, isDryRun)];
  if (isDryRun) {
    const replacing = previous !== undefined && `Would replace 1 file, which would stay as version ${previous}.`;
    return present(...lines, replacing, DRY_RUN_LINE);
  }
  if (previous === undefined) return lines;
  const wayBack = `To undo this, run: ${command} --restore ${previous}`;
  return [...lines, `Replaced 1 file, which stays as version ${previous}.`, wayBack];
}

type VersionName = ObjectPlace & { readonly id: string };

/**
 * Splits a path into its last directory that exists and the names below that. Symbolic links are followed as far as
 * they lead.
 */
async function splitPath(file: string): Promise<{ directory: string; rest: string }> {
  const names: string[] = [];
  for (let path = file; ; path = dirname(path)) {
    try {
      const real = await realpath(path);
      const found = await stat(real);
      if (found.isDirectory()) return { directory: real, rest: names.join('/') };
      return { directory: dirname(real), rest: [basename(real), ...names].join('/') };
    } catch (thrown) {
      const error = asOperatingError(thrown, { path: file });
      const isMissing = isErrno(error, 'ENOENT') || isErrno(error, 'ENOTDIR');
      if (!isMissing || ['', '.', '..'].includes(basename(path))) throw error;
      names.unshift(basename(path));
    }
  }
}

/** A path may have been a file at one time and a directory at another. */
async function versionsAt(client: DaemonClient, { bucket, key }: ObjectPlace): Promise<VersionReport[]> {
  const own = key === '' ? [] : await Array.fromAsync(listVersions(client, { bucket, key, below: false }));
  const prefix = key === '' ? '' : `${key}/`;
  const below = await Array.fromAsync(listVersions(client, { bucket, key: prefix, below: true }));
  return own.concat(below);
}

/** The mount can give a file a time that is no date. */
function timeText(seconds: number): string {
  return seconds >= 0 && seconds < Date.UTC(9999, 0) / 1000 ? formatTime(seconds) : `@${seconds}`;
}

function notesOf({ latest, delete_marker: isMarker, retention, legal_hold: isHeld }: VersionReport): string {
  const retained = retention !== null && `${retention.mode} until ${timeText(retention.until)}`;
  return present(latest && 'latest', isMarker && 'delete marker', retained, isHeld && 'legal hold').join(', ');
}

function print(output: Output, key: string, versions: readonly VersionReport[]): void {
  const isTree = versions.some((each) => each.key !== key);
  const prefixLength = key === '' ? 0 : key.length + 1;
  const rows = versions.map((each) => {
    const file = each.key.slice(prefixLength) || '.';
    const details = [timeText(each.modified_at), formatSize(each.size), notesOf(each)];
    return isTree ? [each.id, file, ...details] : [each.id, ...details];
  });
  if (rows.length === 0) output.line('There are no versions below this directory.');
  else if (isTree) output.table(['VERSION', 'FILE', 'MODIFIED', 'SIZE', 'NOTES'], rows, [3]);
  else output.table(['VERSION', 'MODIFIED', 'SIZE', 'NOTES'], rows, [2]);
}

/**
 * Writes a version to a new file, which may be on any file system, and returns its path. A failure removes the file.
 */
async function copyOut(
  output: Output,
  client: DaemonClient,
  version: VersionName,
  to: string,
  name: string,
  isDryRun = false,
): Promise<string> {
  const read = (from: number): Promise<VersionPiece> => client.request({ verb: 'version-read', ...version, from });
  const first = await read(0);
  const existing = await stat(to).catch(ignoreAbsent);
  const path = existing?.isDirectory() === true ? join(to, name) : to;
  const taken = new OperatingError('EEXIST', `${path} exists`, { hint: 'Give a new name with --to.' });
  if (isDryRun) {
    const found = await lstat(path).catch(ignoreAbsent);
    if (found !== undefined) throw taken;
    return path;
  }
  await using target = await open(path, 'wx', 0o600).catch((thrown: unknown) => {
    const error = asOperatingError(thrown, { path });
    throw error.code === 'EEXIST' ? taken : error;
  });
  try {
    await fill(output, target, first, read);
    await target.sync();
    return path;
  } catch (error) {
    await unlink(path).catch(ignoreInCleanup);
    throw asOperatingError(error, { path });
  }
}

async function writeFully(target: FileHandle, data: Buffer, position: number): Promise<void> {
  let written = 0;
  while (written < data.length) {
    const { bytesWritten } = await target.write(data, written, undefined, position + written);
    written += bytesWritten;
  }
}

async function fill(
  output: Output,
  target: FileHandle,
  first: VersionPiece,
  read: (from: number) => Promise<VersionPiece>,
): Promise<void> {
  const { size, etag, modified } = first;
  let at = 0;
  while (at < size) {
    const piece = at === 0 ? first : await read(at);
    if (piece.etag !== etag || piece.size !== size) refuse('ESTALE', 'the file changed while it was copied');
    const data = Buffer.from(piece.data, 'base64');
    // Leaving out the zeros keeps a sparse file sparse.
    if (data.some((byte) => byte !== 0)) await writeFully(target, data, at);
    at += data.length;
    output.progress('Restoring', { fraction: at / size, details: [`${formatBytes(at)} of ${formatBytes(size)}`] });
  }
  await target.truncate(size);
  // Node takes a negative number for the current time, but not a negative string.
  const time = String(modified.seconds + modified.nanoseconds / 1e9);
  await target.utimes(time, time);
}
