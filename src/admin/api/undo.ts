/** What the operations that restore share: the fields of their requests, and the report of the way back. */
import { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { about, flag } from '../../base/data/schemas.js';
import { decodeName, shellWordForMessage } from '../../base/printable.js';
import type { UndoReport } from '../../engine/namespace/api/undo-report.js';
import { OVERWRITE_RULES, type Undo } from '../../engine/namespace/api/undo.js';
import type { OperationContext } from './operation-context.js';

export const overwriteField = v.optional(v.picklist(OVERWRITE_RULES));
export const dryRunField = about('Changes nothing, and tells what would happen.', v.optional(flag));

/** Returns the argument for a path from the pool's root, which a command must not take for one in the mount. */
export function pathArgument(path: string, mountpoint: string | undefined): string {
  return mountpoint !== undefined && `${path}/`.startsWith(`${mountpoint}/`) ? mountpoint + path : path;
}

export function undoReport({ name, cluster, mount }: OperationContext, undo: Undo): UndoReport {
  const { snapshot, by, partition = cluster?.partition } = undo;
  const path = `/${decodeName(Buffer.from(undo.path.join('/'), 'latin1'))}`;
  // The name of a cluster would stand for all partitions, of which only one has the snapshot.
  const pool = partition === undefined ? name : `${name.replace(/\.\d+$/, '')}.${partition}`;
  const argument = pathArgument(path, mount?.mountpoint);
  const rest = by === 'restore' ? [argument, '--undo'] : ['--path', argument];
  const words = ['ostraka', 'snapshot', by, pool, snapshot, ...rest];
  return { snapshot, path, command: words.map(shellWordForMessage).join(' ') };
}
