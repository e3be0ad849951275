/**
 * Names the files with which processes and threads start. The program normally runs from a bundle for each of them
 * (packaging/bundle.ts). In a checkout it also runs from the compiler's modules, and then starts those.
 */
import { join } from 'node:path';
import { packageRoot } from './package-root.js';

/** The module below src/ of each bundle. Units and keepers record the bundles' paths, so their names must stay. */
export const ENTRY_POINTS = {
  ostraka: 'cli/main',
  client: 'admin/http/client',
  daemon: 'daemon/main',
  partition: 'daemon/partition-main',
  's3-worker': 'daemon/s3-worker-main',
  'transfer-worker': 'daemon/transfer-worker-main',
  'replica-thread': 'metadata/index/sqlite/replica-worker',
  'heap-option': 'pool/process/print-heap-option',
} as const;

export type EntryPoint = keyof typeof ENTRY_POINTS;

export const BUNDLE_FOLDER: string = join(packageRoot, 'dist/bundle');

const isBundled = import.meta.dirname === BUNDLE_FOLDER;

export const bundlePath = (entry: EntryPoint): string => join(BUNDLE_FOLDER, `${entry}.js`);

export function entryPath(entry: EntryPoint): string {
  return isBundled ? bundlePath(entry) : join(packageRoot, 'dist/src', `${ENTRY_POINTS[entry]}.js`);
}
