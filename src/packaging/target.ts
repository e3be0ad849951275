/** Describes the architecture for which the program is packaged, and builds the native code for it. */
import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { OperatingError } from '../base/errors.js';
import { packageRoot } from '../base/package-root.js';
import { nodePrefix, type PackagedNode } from './packaged-node.js';
import { runTool } from './tree.js';

export interface BuildTarget {
  /** Debian's name, such as amd64. */
  readonly architecture: string;
  /** The name of its compiler and of its folder of libraries, such as x86_64-linux-gnu. */
  readonly triplet: string;
  /** The folder in which Debian's packages for it are installed. */
  readonly systemRoot: string;
}

const SQLITE_MODULE = 'native/sqlite/build/better_sqlite3.node';

const OWN_BINARIES = [
  'native/io/build/Release/ostraka_io.node',
  'native/io/build/Release/ostraka_rows.node',
  'native/fuse/build/Release/ostraka_fuse.node',
  'native/fuse/build/Release/ostraka-keeper',
  'native/fuse/build/Release/ostraka-waiter',
];

/** Returns a folder into which native/setup.sh unpacks Debian's packages. */
export function unpackedFolder(name: string): string {
  const { XDG_CACHE_HOME: cache = '' } = process.env;
  return join(cache === '' ? join(homedir(), '.cache') : cache, 'ostraka', name);
}

export async function describeBuildTarget(node: PackagedNode): Promise<BuildTarget> {
  if (!node.isForeign) {
    const architecture = await runTool('dpkg', ['--print-architecture']);
    return { architecture, triplet: await runTool('g++', ['-print-multiarch']), systemRoot: '/' };
  }
  const systemRoot = unpackedFolder('arm64-libraries');
  if (!existsSync(systemRoot)) {
    throw new OperatingError('ENOENT', 'the compiler and the libraries for arm64 are not set up', {
      hint: 'Run "npm run setup -- arm64".',
    });
  }
  return { architecture: 'arm64', triplet: 'aarch64-linux-gnu', systemRoot };
}

/**
 * Returns the native files that suit this Node, as a map from the path in the program to the built file.
 * @param work a folder for those that the checkout lacks
 */
export async function nativeFiles(node: PackagedNode, target: BuildTarget, work: string): Promise<Map<string, string>> {
  let builtIn = packageRoot;
  let sqlite = join(packageRoot, 'node_modules/better-sqlite3/build/Release/better_sqlite3.node');
  // All modules use Node-API, so those of the checkout suit any Node of this architecture.
  if (node.isForeign) {
    await runTool('sh', [join(packageRoot, 'native/cross.sh'), nodePrefix(node.path), target.systemRoot, work]);
    builtIn = work;
    sqlite = join(work, SQLITE_MODULE);
  }
  const files = new Map(OWN_BINARIES.map((path) => [path, join(builtIn, path)]));
  return files.set(SQLITE_MODULE, sqlite);
}
