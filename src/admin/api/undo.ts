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

export function undoReport({ name, cluster }: OperationContext, undo: Undo): UndoReport {
  const { snapshot, by, partition = cluster?.partition } = undo;
  const path = `/${decodeName(Buffer.from(undo.path.join('/'), 'latin1'))}`;
  // The name of a cluster would stand for all partitions, of which only one has the snapshot.
  const pool = partition === undefined ? name : `${name.replace(/\.\d+$/, '')}.${partition}`;
  const rest = by === 'restore' ? [path, '--undo'] : ['--path', path];
  const words = ['ostraka', 'snapshot', by, pool, snapshot, ...rest];
  return { snapshot, path, command: words.map(shellWordForMessage).join(' ') };
}
