/**
 * Checks the rules for file contents: extents do not overlap, lie within their file, belong to an inode, and add up to
 * the inode's allocated size. It makes one merged pass over inodes and extents.
 */
import { tryDecode } from '../../../base/data/bytes.js';
import { plural } from '../../../base/plural.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { SAVED_GENERATION } from '../../../metadata/index/schema/snapshot-rows.js';
import { garbageKey, inodeKey } from '../../../metadata/index/schema/tables.js';
import { decodeNumber, encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import { S_IFREG } from '../../namespace/api/modes.js';
import type { FindingCollector } from './finding.js';
import { adopt, changeInode, madeInode } from './repairs.js';
import { extents, inodes, Peeked, type ContentExtent, type FoundInode, type Reading } from '../survey/rows.js';

/** The totals of the extents of one content. */
interface Content {
  readonly ino: number;
  readonly generation: number;
  bytes: number;
  end: number;
}

export async function checkContents(reading: Reading, findings: FindingCollector): Promise<void> {
  const rows = await Peeked.of(extents(reading));
  const found = await Peeked.of(inodes(reading));
  while (rows.current !== undefined || found.current !== undefined) {
    const ino = Math.min(rows.current?.ino ?? Infinity, found.current?.ino ?? Infinity);
    const inode = found.current?.ino === ino ? found.current : undefined;
    if (inode !== undefined) await found.advance();
    await checkInode(reading, findings, ino, inode, rows);
  }
}

/** Checks all contents of one inode. */
async function checkInode(
  reading: Reading,
  findings: FindingCollector,
  ino: number,
  inode: FoundInode | undefined,
  rows: Peeked<ContentExtent>,
): Promise<void> {
  const row = inode?.row;
  let allocatedBytes = 0;
  while (rows.current?.ino === ino) {
    const content = await nextContent(findings, rows, ino, rows.current.generation);
    // The extents that snapshots have saved belong to no file, and have rules of their own.
    if (content.generation >= SAVED_GENERATION) continue;
    // If the inode's row is damaged, it is unknown which content is the current one.
    if (inode !== undefined && row === undefined) continue;
    const value = await reading.view.get(garbageKey(ino, content.generation));
    const garbage = value === undefined ? undefined : tryDecode(() => decodeNumber(value));
    if (row?.generation === content.generation) {
      allocatedBytes = content.bytes;
      // An unfinished truncation leaves extents past the end of the file.
      if (value === undefined && content.end > row.size) beyond(findings, row, content);
    } else if (value === undefined || (garbage !== undefined && garbage !== 0)) {
      unowned(findings, row, content);
    }
  }
  if (row === undefined || row.allocatedBytes === allocatedBytes) return;
  findings.add(
    'allocated',
    { ino },
    `file ${ino} has an allocated size of ${row.allocatedBytes} bytes, but it should be ${allocatedBytes}`,
    'the allocated size is corrected',
    changeInode(row, { allocatedBytes }),
  );
}

async function nextContent(
  findings: FindingCollector,
  rows: Peeked<ContentExtent>,
  ino: number,
  generation: number,
): Promise<Content> {
  const content: Content = { ino, generation, bytes: 0, end: 0 };
  while (rows.current?.ino === ino && rows.current.generation === generation) {
    const { offset, bytes } = rows.current.extent;
    if (offset < content.end) {
      findings.add(
        'extent-overlap',
        { ino },
        `two extents of file ${ino} overlap at offset ${offset}, and it is unknown which one is right`,
      );
    }
    content.bytes += bytes;
    content.end = Math.max(content.end, offset + bytes);
    await rows.advance();
  }
  return content;
}

function beyond(findings: FindingCollector, row: InodeRow, { end }: Content): void {
  const message = `file ${row.ino} has a size of ${plural(row.size, 'byte')}, but has data up to offset ${end}`;
  findings.add(
    'extent-beyond',
    { ino: row.ino },
    message,
    `the size is set to ${end}`,
    changeInode(row, { size: end }),
  );
}

/** Reports data that no file shows, because its content was replaced or its inode is lost. */
function unowned(
  findings: FindingCollector,
  row: InodeRow | undefined,
  { ino, generation, bytes, end }: Content,
): void {
  if (row !== undefined) {
    const message = `file ${ino} still has ${bytes} bytes of replaced data (generation ${generation}) that are not queued to be freed`;
    findings.add('content-stray', { ino }, message, 'the replaced data is freed', async (change) => {
      const current = await change.inode(ino);
      if (current === undefined || current.generation === generation) return false;
      change.put(garbageKey(ino, generation), encodeNumber(0));
      return true;
    });
    return;
  }
  const message = `${plural(bytes, 'byte of data belongs', 'bytes of data belong')} to file ${ino}, whose inode is missing`;
  findings.add(
    'content-lost',
    { ino },
    message,
    `the file is recreated as /lost+found/#${ino}, accessible only to root`,
    async (change) => {
      if ((await change.get(inodeKey(ino))) !== undefined) return false;
      const root = await change.inode(1);
      if (root === undefined) return false;
      const made = { ...madeInode(root, ino, S_IFREG | 0o600), links: 1, size: end, allocatedBytes: bytes, generation };
      return adopt(ino, made)(change);
    },
  );
}
