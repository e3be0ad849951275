/**
 * Implements a client's operations on file ranges: fallocate(2), copy_file_range(2), and lseek(2) with SEEK_DATA and
 * SEEK_HOLE.
 */
import { must } from '../../../src/base/assert.js';
import type { Random } from '../../../src/base/async/clock.js';
import type { AllocateMode, OpenHandle, OpenFileOffset } from '../../../src/engine/namespace/api/namespace.js';
import { ContentOperations, FILE_BYTES_MAX } from './content-operations.js';
import type { ModelFile } from './model.js';
import { expect } from '../violation.js';

const allocateModes: readonly AllocateMode[] = [
  { keepSize: false, punch: false, zero: false },
  { keepSize: true, punch: false, zero: false },
  { keepSize: true, punch: true, zero: false },
  { keepSize: false, punch: false, zero: true },
  { keepSize: true, punch: false, zero: true },
];

export class RangeOperations extends ContentOperations {
  protected async allocate(random: Random): Promise<void> {
    const file = this.openFile(random);
    if (file === undefined) return;
    const mode = must(this.pick(random, allocateModes), 'there are some');
    const offset = random.below(file.content.length + 5000);
    const bytes = 1 + random.below(60_000);
    const end = offset + bytes;
    if (end > FILE_BYTES_MAX) return;
    this.touched(file);
    const { head } = this;
    if (!mode.keepSize && end > file.content.length) file.change({ kind: 'size', size: end }, head);
    if (mode.punch || mode.zero) {
      file.change({ kind: 'clear', offset, bytes }, head);
    }
    const { version } = file;
    const handle = must(this.pick(random, file.handles), 'it is open');
    const working = this.call(() => this.namespace.allocate(file.ino, handle, offset, bytes, mode, this.caller));
    await this.writeBeside(file, random, offset, end, working);
    const { error } = await working;
    if (error === undefined) return this.settled(file, version);
    this.excuse(error, 'allocate');
    await this.fallBack(file);
  }

  /** From one file to another, or within one. */
  protected async copyRange(random: Random): Promise<void> {
    const source = this.openFile(random);
    const target = this.openFile(random);
    if (source === undefined || target === undefined) return;
    // A loss that has not been reported yet would otherwise be copied.
    if (this.troubled) await this.flushed(source, false, (handle) => this.namespace.flush(source.ino, handle));
    const from = random.below(source.content.length + 1);
    const data = source.content.subarray(from, from + random.below(100_000));
    const place = random.below(target.content.length + 5000);
    // The kernel refuses ranges of one file that overlap.
    const to = source === target && Math.abs(from - place) < data.length ? source.content.length : place;
    if (data.length === 0 || to + data.length > FILE_BYTES_MAX) return;
    this.touched(target);
    target.change(this.written(to, data), this.head);
    const at = ({ ino, handles }: ModelFile, offset: number): OpenFileOffset => ({
      ino,
      handle: must(handles[0], 'it is open'),
      offset,
    });
    const { version } = target;
    const working = this.call(() =>
      this.namespace.copyRange(at(source, from), at(target, to), data.length, this.caller),
    );
    if (source !== target) await this.writeBeside(target, random, to, to + data.length, working);
    const { value, error } = await working;
    if (error === undefined) {
      expect(value === data.length, 'bytes', `${this.name}: ${value} bytes were copied, expected ${data.length}`);
      return this.settled(target, version);
    }
    this.excuse(error, 'copyRange');
    await this.fallBack(target);
    if (source !== target) await this.fallBack(source);
  }

  /** These calls date a file first; so it stays where they fail. */
  protected touched(file: ModelFile): void {
    file.change(this.written(0, Buffer.alloc(0)), this.head);
  }

  /** They change what is committed. */
  protected settled(file: ModelFile, version: number): void {
    if (!this.troubled && this.names.tree.links(file.ino) > 0) file.committed(version, this.head);
  }

  /** Now and then the kernel writes back pages before or behind a range that is being changed. */
  protected async writeBeside(
    file: ModelFile,
    random: Random,
    start: number,
    end: number,
    working: Promise<unknown>,
  ): Promise<void> {
    const { length } = file.content;
    const [from, to] = random.below(2) === 0 ? [0, Math.min(start, length)] : [end, length];
    const bytes = 1 + random.below(9000);
    if (random.below(3) > 0 || from + bytes > to) return;
    file.unordered = true;
    await this.writeTo(file, random, from + random.below(to - from - bytes + 1), bytes, working);
  }

  /** Seeks through data and holes like a program that copies a sparse file. Skipped ranges must be zeros. */
  protected async seek(random: Random): Promise<void> {
    // A file that may still be written counts as all data.
    const closed = [...this.files.values()].filter(({ handles }) => handles.length === 0);
    const file = this.pick(random, closed);
    if (file === undefined) return;
    const { ino, content } = file;
    const handle = await this.must(() => this.namespace.open(ino, 0, this.caller));
    for (let at = 0; at < content.length;) {
      const data = await this.nextData(file, handle, at);
      const skipped = content.subarray(at, data);
      expect(
        skipped.equals(Buffer.alloc(skipped.length)),
        'bytes',
        `${this.name}: inode ${ino}: a hole from ${at} to ${data} hides data`,
      );
      at = data === content.length ? data : await this.must(() => this.namespace.seek(ino, handle, data, 'hole'));
      expect(
        at > data || data === content.length,
        'bytes',
        `${this.name}: inode ${ino}: data at ${data} ends at ${at}`,
      );
    }
    await this.must(() => this.namespace.release(ino, handle));
  }

  /** Or the end of the file. */
  protected async nextData({ ino, content }: ModelFile, handle: OpenHandle, at: number): Promise<number> {
    const { value, error } = await this.call(() => this.namespace.seek(ino, handle, at, 'data'));
    expect(
      error === undefined || error.code === 'ENXIO',
      'bytes',
      () => `${this.name}: inode ${ino}: cannot seek: ${error?.message ?? ''}`,
    );
    return value ?? content.length;
  }
}
