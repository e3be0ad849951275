/**
 * The only code that writes the files of the audit log. It appends lines, starts a new file when one is full, and
 * deletes the oldest. It keeps no file open, so a command and a daemon can append at the same time, and an operator can
 * move files away.
 */
import { Buffer } from 'node:buffer';
import { constants, rm, stat, statfs, type FileHandle } from 'node:fs/promises';
import { dirname } from 'node:path';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { openToAppend } from '../../../base/owned-files.js';
import { formatBytes } from '../../../base/values/size.js';
import { ensureFolder, syncFolder, ensureStateFolder } from '../../../pool/config/folders.js';
import { filePath, listFiles, type AuditLineKind } from './line.js';
import { ignoreAbsent, ignoreAsUnknown } from '../../../base/expected-errors.js';

/** A kind's budget is divided into this many files, so a rotation deletes an eighth of its history. */
const FILES_PER_KIND = 8;
const NEWLINE = 0x0a;
const APPEND = constants.O_RDWR | constants.O_APPEND | constants.O_CREAT | constants.O_NOFOLLOW | constants.O_NONBLOCK;

export interface AppendOptions {
  /** The most bytes in all files of the kind. */
  readonly budgetBytes: number;
  /** Nothing is written unless the file system has this much free space. */
  readonly spareBytes: number;
  /** Whether the lines are made durable. */
  readonly sync: boolean;
}

/** The outcome of appending lines. */
export interface Appended {
  /** The number of lines, counted from the end, that were not written completely. */
  readonly unwritten: number;
  readonly failure: OperatingError | undefined;
}

export class FileWriter {
  /** The budget that the files were last trimmed to. */
  #trimmedToBytes = 0;
  /** The lines that the current call has not written yet. */
  #rest: Buffer = Buffer.alloc(0);

  constructor(
    private readonly folder: string,
    private readonly kind: AuditLineKind,
  ) {}

  /** Calls must not overlap. @param lines complete lines */
  async append(lines: Buffer, options: AppendOptions): Promise<Appended> {
    this.#rest = lines;
    try {
      await this.#appendRest(options);
      return { unwritten: 0, failure: undefined };
    } catch (thrown) {
      let unwritten = 0;
      for (let at = this.#rest.indexOf(NEWLINE); at >= 0; at = this.#rest.indexOf(NEWLINE, at + 1)) unwritten++;
      return { unwritten, failure: asOperatingError(thrown, { path: this.folder }) };
    } finally {
      this.#rest = Buffer.alloc(0);
    }
  }

  async #appendRest({ budgetBytes, spareBytes, sync }: AppendOptions): Promise<void> {
    const { folder, kind } = this;
    const fileBytes = Math.floor(budgetBytes / FILES_PER_KIND);
    const [listed, space] = await Promise.all([
      listFiles(folder, kind).catch(ignoreAsUnknown),
      spareBytes > 0 ? statfs(dirname(folder)).catch(ignoreAsUnknown) : undefined,
    ]);
    if (listed === undefined) await this.#createFolder();
    let file = listed?.at(-1) ?? 1;
    // A smaller budget frees space, so it comes before the check.
    if (budgetBytes !== this.#trimmedToBytes) await this.#trim(budgetBytes, fileBytes);
    if (space !== undefined && space.blocks > 0 && space.bavail * space.bsize < spareBytes) {
      throw new OperatingError('ENOSPC', `its file system has less than ${formatBytes(spareBytes)} free`, {
        path: folder,
      });
    }
    for (;;) {
      const handle = await openToAppend(filePath(folder, kind, file), APPEND);
      file++;
      try {
        const wasEmpty = await this.#fill(handle, fileBytes);
        if (sync) await handle.datasync();
        if (sync && wasEmpty) await syncFolder(folder);
      } finally {
        await handle.close();
      }
      if (this.#rest.length === 0) return;
      await this.#trim(budgetBytes, fileBytes);
    }
  }

  async #createFolder(): Promise<void> {
    await ensureFolder(dirname(this.folder), false);
    await ensureStateFolder(this.folder);
    await syncFolder(dirname(this.folder));
  }

  /** Writes as many lines as fit. Returns whether the file was empty. */
  async #fill(handle: FileHandle, fileBytes: number): Promise<boolean> {
    const { size } = await handle.stat();
    // One byte is kept for ending a torn line.
    const room = fileBytes - size - 1;
    let length = room > 0 ? this.#rest.lastIndexOf(NEWLINE, room - 1) + 1 : 0;
    if (length === 0 && size === 0) length = this.#rest.indexOf(NEWLINE) + 1;
    // A crash or a full disk may have cut the last line short. It must not swallow the next one.
    if (length > 0 && size > 0 && (await handle.read(Buffer.alloc(1), 0, 1, size - 1)).buffer[0] !== NEWLINE) {
      await handle.write('\n');
    }
    while (length > 0) {
      const { bytesWritten } = await handle.write(this.#rest, 0, length);
      this.#rest = this.#rest.subarray(bytesWritten);
      length -= bytesWritten;
    }
    return size === 0;
  }

  /**
   * Deletes the oldest files until a further full file fits into the budget. The newest file stays even if an earlier,
   * larger budget let it outgrow this one, until the rotation after it.
   */
  async #trim(budgetBytes: number, fileBytes: number): Promise<void> {
    const paths = (await listFiles(this.folder, this.kind))
      .map((file) => filePath(this.folder, this.kind, file))
      .reverse();
    let totalBytes = fileBytes;
    for (const [place, path] of paths.entries()) {
      totalBytes += (await stat(path).catch(ignoreAbsent))?.size ?? 0;
      if (place > 0 && totalBytes > budgetBytes) await rm(path, { force: true });
    }
    this.#trimmedToBytes = budgetBytes;
  }
}
