/**
 * Adds the shared libraries that the program's binaries load, apart from glibc. A binary finds them through a relative
 * run path. LD_LIBRARY_PATH would also reach the programs that Ostraka starts, such as ssh.
 */
import { existsSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { refuse } from '../base/errors.js';
import { readLicenceNotice } from './licences.js';
import type { BuildTarget } from './target.js';
import { runTool, type PackageTree } from './tree.js';

const GLIBC = /^(ld-linux|ld64|lib(c|dl|m|pthread|rt)\.so)/;

/** The libraries that work in any folder, each with a Debian package that states its licence. */
const MOVABLE: Readonly<Record<string, string>> = {
  'libatomic.so.1': 'libatomic1',
  'libcrypto.so.3': 'libssl-dev',
  'libgcc_s.so.1': 'libgcc-s1',
  'libisal.so.2': 'libisal2',
  'libstdc++.so.6': 'libstdc++6',
  'libxxhash.so.0': 'libxxhash0',
  'libz.so.1': 'zlib1g',
  'libzstd.so.1': 'libzstd1',
};

/** What the binaries still need of the system, and the licence notices of the libraries that were added. */
export interface Libraries {
  /** The oldest glibc that can load the binaries, such as 2.36. */
  readonly glibc: string;
  /** The other libraries that the system must provide. A distribution's Node has some. */
  readonly external: readonly string[];
  readonly notices: string;
}

async function requirementsOf(path: string, target: BuildTarget): Promise<{ needed: string[]; glibcMinors: number[] }> {
  const headers = await runTool(`${target.triplet}-objdump`, ['--private-headers', path]);
  const names = [...headers.matchAll(/^ +NEEDED +(\S+)/gm)].map(([, name = '']) => name);
  const glibcMinors = [...headers.matchAll(/ GLIBC_2\.(\d+)/g)].map(([, minor]) => Number(minor));
  return { needed: names.filter((name) => !GLIBC.test(name)), glibcMinors };
}

function findLibrary(name: string, { systemRoot, triplet }: BuildTarget): string {
  const candidates = ['usr/lib', 'lib'].map((folder) => join(systemRoot, folder, triplet, name));
  return candidates.find((path) => existsSync(path)) ?? refuse('ENOENT', `there is no ${candidates.join(' or ')}`);
}

export const copyrightPath = (debianPackage: string, { systemRoot }: BuildTarget): string =>
  join(systemRoot, 'usr/share/doc', debianPackage, 'copyright');

/**
 * Copies the shared libraries that the binaries need into the tree.
 * @param binaries their paths in the tree
 */
export async function addLibraries(
  tree: PackageTree,
  binaries: readonly string[],
  target: BuildTarget,
): Promise<Libraries> {
  const external = new Set<string>();
  let glibcMinor = 0;
  let notices = '';
  // The loop also visits the libraries that it adds.
  const files = new Set(binaries);
  for (const file of files) {
    const path = join(tree.root, file);
    const { needed, glibcMinors } = await requirementsOf(path, target);
    glibcMinor = Math.max(glibcMinor, ...glibcMinors);
    for (const name of needed) {
      const debianPackage = MOVABLE[name];
      const copy = join('lib', name);
      if (debianPackage === undefined) {
        external.add(name);
      } else if (!files.has(copy)) {
        await tree.copy(findLibrary(name, target), copy);
        files.add(copy);
        notices += await readLicenceNotice(`${name}, from Debian`, copyrightPath(debianPackage, target));
      }
    }
    if (needed.some((name) => name in MOVABLE)) {
      await runTool('patchelf', ['--set-rpath', `$ORIGIN/${relative(dirname(file), 'lib')}`, path]);
    }
  }
  return { glibc: `2.${glibcMinor}`, external: [...external], notices };
}
