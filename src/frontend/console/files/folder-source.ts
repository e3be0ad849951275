/** A directory of the pool or of a snapshot as the source of an archive. */
import { Buffer } from 'node:buffer';
import type { Clock } from '../../../base/async/clock.js';
import { autoClose } from '../../../base/auto-close.js';
import { refuse } from '../../../base/errors.js';
import { S_IFDIR } from '../../../engine/namespace/api/modes.js';
import type { PoolPath, PathStore } from '../../../engine/namespace/api/path-store.js';
import type { Snapshot } from '../../../engine/namespace/api/snapshots.js';
import type { ArchiveEntry, ArchiveSource } from '../api/archive-source.js';

/** The entries that are listed between two yields. */
const STEP_ENTRIES = 100;

export class FolderSource implements ArchiveSource {
  constructor(
    private readonly paths: Pick<PathStore, 'list' | 'open'>,
    private readonly clock: Pick<Clock, 'yield'>,
    private readonly top: PoolPath,
    private readonly snapshot: Snapshot | undefined,
  ) {}

  async *entries(): AsyncGenerator<ArchiveEntry, void, undefined> {
    const folders = [this.top];
    for (const folder of folders) {
      let after: string | undefined = '';
      while (after !== undefined) {
        const page = await this.paths.list(folder, { prefix: '', after, limit: STEP_ENTRIES }, this.snapshot);
        for (const { name, type, details } of page.entries) {
          const path = [...folder, name];
          yield { path, type, details };
          if (type === S_IFDIR) folders.push(path);
        }
        after = page.next;
        await this.clock.yield();
      }
    }
  }

  async *read(path: PoolPath, size: number): AsyncGenerator<Buffer, void, undefined> {
    await using reader = autoClose(await this.paths.open(path, this.snapshot));
    if (reader.size !== size) refuse('ESTALE', 'the file has changed since it was listed');
    // The streams keep a piece for longer than the reader does.
    for await (const piece of reader.read(0, size)) yield Buffer.from(piece);
  }
}
