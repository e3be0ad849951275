/**
 * Checks the rows of older versions and delete markers. The version row and the link row of an inode hold the same
 * facts, so either one restores the other. No repair frees content: an inode that loses its version row goes to
 * /lost+found.
 */
import { INODE_HIDDEN } from '../../../metadata/index/schema/inode-row.js';
import { direntKey, TABLES } from '../../../metadata/index/schema/tables.js';
import { decodeDirent } from '../../../metadata/index/schema/dirent-row.js';
import {
  decodeVersion,
  encodeVersion,
  encodeVersionLink,
  versionKey,
  versionLinkKey,
  type VersionRow,
} from '../../../metadata/index/schema/version-rows.js';
import { DecodeError, tryDecode } from '../../../base/data/bytes.js';
import { versionIdText } from '../../namespace/api/version-ids.js';
import { newestOlder, putVersion } from '../../objects/history.js';
import { findObject, type TreeReader } from '../../objects/key-lookup.js';
import { toText } from '../../objects/keys.js';
import { isChanging } from '../../namespace/transactions/mirror-set.js';
import { surveyInode, scanTableRows, type Reading } from '../survey/rows.js';
import type { Census } from './encoding.js';
import type { FindingCollector } from './finding.js';
import { dropRow, restoreRow } from './repairs.js';

const shown = ({ key, version, ino }: VersionRow): string =>
  `${ino === 0 ? 'delete marker' : 'version'} ${versionIdText(version)} of the key ${JSON.stringify(toText(key))}`;

export async function checkVersions(
  reading: Reading,
  findings: FindingCollector,
  { damaged }: Pick<Census, 'damaged'>,
): Promise<void> {
  // A damaged row may be the bucket of these versions.
  if (damaged.has(TABLES.bucket)) return;
  const versioned = new Set<number>();
  for await (const { directory, versioning } of scanTableRows(reading, 'bucket')) {
    if (versioning !== undefined) versioned.add(directory);
  }
  // A mirror gets the versions of a key one by one.
  let isSettled = true;
  for await (const mirror of scanTableRows(reading, 'replica')) isSettled &&= !isChanging(mirror);
  let previous: VersionRow | undefined;
  for await (const row of scanTableRows(reading, 'version')) {
    await checkVersion(reading, findings, row, versioned.has(row.bucket));
    if (isSettled && versioned.has(row.bucket) && (previous?.bucket !== row.bucket || previous.key !== row.key)) {
      await checkLatest(reading, findings, row);
    }
    previous = row;
  }
  for await (const link of scanTableRows(reading, 'versionLink')) {
    await checkLink(reading, findings, link, versioned.has(link.bucket));
  }
}

async function isHidden(reading: Reading, ino: number): Promise<boolean> {
  const inode = await surveyInode(reading, ino);
  return inode === 'damaged' || (inode !== undefined && (inode.flags & INODE_HIDDEN) !== 0);
}

async function checkVersion(
  reading: Reading,
  findings: FindingCollector,
  row: VersionRow,
  hasBucket: boolean,
): Promise<void> {
  const { bucket, key, version, ino } = row;
  const place = ino === 0 ? {} : { ino };
  const drop = dropRow(versionKey(bucket, key, version));
  if (!hasBucket) {
    const repair = ino === 0 ? 'it is removed' : 'it is removed, and its content is moved to /lost+found';
    findings.add('version-stray', place, `${shown(row)} has no versioned bucket`, repair, drop);
  } else if (ino === 0) {
    return;
  } else if (!(await isHidden(reading, ino))) {
    findings.add(
      'version-dangling',
      place,
      `${shown(row)} points to inode ${ino}, which is missing or is no older version`,
      'it is removed',
      drop,
    );
  } else if ((await reading.view.get(versionLinkKey(ino))) === undefined) {
    const message = `inode ${ino} does not record that it is ${shown(row)}`;
    findings.add(
      'version-link',
      place,
      message,
      'the record is restored',
      restoreRow(versionLinkKey(ino), encodeVersionLink(row)),
    );
  }
}

async function checkLink(
  reading: Reading,
  findings: FindingCollector,
  link: VersionRow,
  hasBucket: boolean,
): Promise<void> {
  const { ino } = link;
  const key = versionKey(link.bucket, link.key, link.version);
  const value = await reading.view.get(key);
  // A damaged row is removed first.
  if (value !== undefined && (tryDecode(() => decodeVersion({ key, value }))?.ino ?? ino) === ino) return;
  if (value === undefined && hasBucket && (await isHidden(reading, ino))) {
    findings.add(
      'version-link',
      { ino },
      `${shown(link)} is missing from its bucket`,
      'it is restored',
      restoreRow(key, encodeVersion(link)),
    );
  } else {
    findings.add(
      'version-link',
      { ino },
      `inode ${ino} is wrongly recorded as ${shown(link)}`,
      'the record is removed',
      dropRow(versionLinkKey(ino)),
    );
  }
}

/**
 * Returns true if the key has no file although its newest version row is no delete marker. A damaged row leaves that
 * open.
 */
async function lacksLatest({ view }: Pick<Reading, 'view'>, { bucket, key }: VersionRow): Promise<boolean> {
  const tree: TreeReader = {
    dirent: async (parent, name) => {
      const value = await view.get(direntKey(parent, name));
      return value && decodeDirent(value);
    },
    inode: async (ino) => {
      const row = await surveyInode({ view }, ino);
      if (typeof row !== 'object') throw new DecodeError('the inode is damaged or missing');
      return row;
    },
  };
  return (
    (await tryDecode(
      async () =>
        ((await newestOlder(view, bucket, key))?.ino ?? 0) !== 0 && (await findObject(tree, bucket, key)) === undefined,
    )) ?? false
  );
}

async function checkLatest(reading: Reading, findings: FindingCollector, row: VersionRow): Promise<void> {
  if (!(await lacksLatest(reading, row))) return;
  const message = `the key ${JSON.stringify(toText(row.key))} has older versions, but neither a file nor a delete marker`;
  findings.add('version-latest', {}, message, 'a delete marker is added', async (change) => {
    const newest = (await lacksLatest({ view: change }, row))
      ? await newestOlder(change, row.bucket, row.key)
      : undefined;
    const inode = newest && (await surveyInode({ view: change }, newest.ino));
    if (typeof inode !== 'object') return false;
    const version = change.newIno();
    putVersion(change, {
      ...row,
      version,
      order: version,
      ino: 0,
      deleted: { ...inode.ctime, seconds: Math.max(0, inode.ctime.seconds) },
    });
    return true;
  });
}
