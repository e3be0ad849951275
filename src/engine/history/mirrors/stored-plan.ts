/**
 * Keeps the plan of a restore in extended attributes of its spool, so that the next daemon completes the same restore.
 * The receipt is written with every step, and has no room for it.
 */
import { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { refuse } from '../../../base/errors.js';
import { XATTR_VALUE_BYTES_MAX } from '../../../base/limits.js';
import { decodeBytes, encodeBytes } from '../../../metadata/index/schema/dirent-row.js';
import { changedInode, INODE_HAS_XATTRS } from '../../../metadata/index/schema/inode-row.js';
import { xattrKey, xattrRange } from '../../../metadata/index/schema/tables.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { type RestorePlan, restorePlanSchema } from '../../namespace/api/restore-plan.js';
import { asReceiver, type ReceiverDependencies } from './receipts.js';
import { spoolRow } from './spool.js';

const pieceKey = (spool: Ino, number: number): Buffer => xattrKey(spool, `trusted.plan.${number}`);

export async function storePlan(dependencies: ReceiverDependencies, spool: Ino, plan: RestorePlan): Promise<void> {
  await dropPlan(dependencies, spool);
  for (
    let rest = Buffer.from(JSON.stringify(plan)), number = 0;
    rest.length > 0;
    rest = rest.subarray(XATTR_VALUE_BYTES_MAX), number++
  ) {
    await dependencies.metadataStore.change(async (change) => {
      asReceiver(change);
      const row = await spoolRow(change, spool);
      change.put(pieceKey(spool, number), encodeBytes(rest.subarray(0, XATTR_VALUE_BYTES_MAX)));
      change.putInode(changedInode(row, { flags: row.flags | INODE_HAS_XATTRS }));
    });
  }
}

export async function loadPlan({ metadataStore }: ReceiverDependencies, spool: Ino): Promise<RestorePlan> {
  const pieces: Uint8Array[] = [];
  for (;;) {
    const value = await metadataStore.index.get(pieceKey(spool, pieces.length));
    if (value === undefined) break;
    pieces.push(decodeBytes(value, 'xattr'));
  }
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), restorePlanSchema), Buffer.concat(pieces).toString());
  return parsed.success ? parsed.output : refuse('EIO', 'the plan of the restore cannot be read');
}

export async function dropPlan({ metadataStore }: ReceiverDependencies, spool: Ino): Promise<void> {
  while ((((await metadataStore.inode(spool))?.flags ?? 0) & INODE_HAS_XATTRS) !== 0) {
    await metadataStore.cleanUp(async (change) => {
      asReceiver(change);
      const row = await spoolRow(change, spool);
      const [first, second] = await change.scan(xattrRange(spool, 2));
      if (first !== undefined) change.delete(first.key, first.value.length);
      change.putInode(second === undefined ? changedInode(row, { flags: row.flags & ~INODE_HAS_XATTRS }) : row);
    });
  }
}
