/** The components of a namespace on which the layers above it build. Their options pick those that they need. */
import type { LockedFiles } from './files/locked-files.js';
import type { CoreDependencies } from './inodes/core-dependencies.js';
import type { Packer } from './packing/packer.js';
import type { Fetcher } from './read/fetcher.js';
import type { Directories } from './tree/directories.js';
import type { Xattrs } from './tree/xattrs.js';

export interface NamespaceDependencies extends CoreDependencies {
  readonly directories: Directories;
  readonly xattrs: Xattrs;
  readonly fetcher: Fetcher;
  readonly packer: Packer;
  readonly lockedFiles: LockedFiles;
}
