/**
 * Builds the Debian package: adds the documentation, the completion scripts and the control files to the tree, and runs
 * dpkg-deb.
 */
import { readFile, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Command } from 'commander';
import { packageRoot } from '../base/package-root.js';
import { DEBIAN_FOLDER, DEBIAN_COMMAND } from '../base/packaged-layout.js';
import { HELPERS, PACKAGE_MARK } from '../cli/commands/mounting/install-helper.js';
import { buildUnits, type Unit } from '../cli/commands/mounting/service-units.js';
import { completionScript } from '../cli/completion/scripts.js';
import { resolveUserFolders } from '../pool/config/folders.js';
import { unitNames } from '../pool/config/units.js';
import { readPackageManifest } from './licences.js';
import { manPages } from './man-pages.js';
import type { ProgramFiles } from './program-files.js';
import { filesBelow, publish, runTool, PackageTree } from './tree.js';

const DOCUMENTS = '/usr/share/doc/ostraka';

const DESCRIPTION = `file system on several disks that survives disk failures
 Ostraka combines several ordinary disks into one FUSE file system. It
 erasure-codes files across the disks, verifies every read, and repairs damage
 in the background. With six disks, any two can fail.
 .
 The package contains its own copies of Node.js and of its libraries.`;
const COMMAND = `#!/bin/sh
root=$(command -p readlink -e ${DEBIAN_FOLDER}/current) || {
  echo 'ostraka: the package is not configured. Run "dpkg --configure ostraka".' >&2
  exit 1
}
exec "$root/ostraka" "$@"
`;

export interface PackageRelease {
  /** The Debian version, such as 0.2.0-1. */
  readonly version: string;
  /** A name and an address, as in "Name <address>". */
  readonly maintainer: string;
  readonly date: Date;
}

async function addCommandHelp(tree: PackageTree, program: Command, { date }: PackageRelease): Promise<void> {
  for (const { file, links, text } of manPages(program, date)) {
    const folder = `/usr/share/man/man${file.slice(-1)}`;
    await tree.writeCompressed(`${folder}/${file}`, text);
    for (const link of links) await tree.link(`${folder}/${link}.gz`, `${file}.gz`);
  }
  await tree.write('/usr/share/bash-completion/completions/ostraka', completionScript(program, 'bash'));
  await tree.write('/usr/share/zsh/vendor-completions/_ostraka', completionScript(program, 'zsh'));
  await tree.write('/usr/share/fish/vendor_completions.d/ostraka.fish', completionScript(program, 'fish'));
}

async function addDocuments(
  tree: PackageTree,
  { version, maintainer, date }: PackageRelease,
  notices: string,
): Promise<void> {
  await tree.copy(join(packageRoot, 'README.md'), `${DOCUMENTS}/README.md`);
  await tree.copyFolder(join(packageRoot, 'docs'), `${DOCUMENTS}/docs`);
  await tree.writeCompressed(`${DOCUMENTS}/changelog`, await readFile(join(packageRoot, 'CHANGELOG.md'), 'utf8'));
  const signature = ` -- ${maintainer}  ${date.toUTCString().replace('GMT', '+0000')}`;
  const entry = `ostraka (${version}) unstable; urgency=medium\n\n  * See changelog.gz for the changes.\n\n${signature}\n`;
  await tree.writeCompressed(`${DOCUMENTS}/changelog.Debian`, entry);
  const own = `Ostraka is licensed under the Apache License, Version 2.0. See /usr/share/common-licenses/Apache-2.0.
The package also contains the following software.\n`;
  await tree.write(`${DOCUMENTS}/copyright`, own + notices);
}

/** Returns the packages of the shared libraries that the program does not contain. */
async function libraryPackages(work: string, { architecture, glibc, external, node }: ProgramFiles): Promise<string> {
  const libc = `libc6 (>= ${glibc})`;
  if (external.length === 0) return libc;
  // dpkg-shlibdeps requires the control file of a source package.
  await writeFile(join(work, 'debian/control'), `Source: ostraka\n\nPackage: ostraka\nArchitecture: ${architecture}\n`);
  const ofNode = await runTool('dpkg-shlibdeps', ['-O', '--warnings=0', '-xlibc6', node.path], work);
  return ofNode.replace('shlibs:Depends=', `${libc}, `);
}

async function addControlFiles(
  tree: PackageTree,
  { version, maintainer }: PackageRelease,
  architecture: string,
  libraries: string,
): Promise<void> {
  const files = await filesBelow(tree.root);
  let sizeKiB = 0;
  for (const file of files) sizeKiB += Math.ceil((await stat(join(tree.root, file))).size / 1024);
  await tree.write('/DEBIAN/md5sums', `${await runTool('md5sum', files, tree.root)}\n`);
  const fields = {
    Package: 'ostraka',
    Version: version,
    Architecture: architecture,
    Maintainer: maintainer,
    'Installed-Size': sizeKiB,
    Depends: `${libraries}, fuse3`,
    Suggests: 'etcd-server, openssl',
    Section: 'admin',
    Priority: 'optional',
    Description: DESCRIPTION,
  };
  const lines = Object.entries(fields).map(([name, value]) => `${name}: ${value}\n`);
  await tree.write('/DEBIAN/control', lines.join(''));
  const source = (name: string): Promise<string> =>
    readFile(join(packageRoot, 'src/packaging/debian', `${name}.sh`), 'utf8');
  for (const name of ['postinst', 'prerm', 'postrm']) {
    await tree.write(
      `/DEBIAN/${name}`,
      `#!/bin/sh\nset -e\nversion=${version}\n\n${await source('common')}\n${await source(name)}`,
      0o755,
    );
  }
}

/** Returns the release of this checkout. The variables are those of Debian's own tools. */
export async function describeRelease(revision: string, env: NodeJS.ProcessEnv): Promise<PackageRelease> {
  const { version } = await readPackageManifest(packageRoot);
  const epoch = env.SOURCE_DATE_EPOCH ?? '';
  return {
    // In Debian's order of versions, a tilde puts a pre-release before its release.
    version: `${version.replace('-', '~')}-${revision}`,
    maintainer: `${env.DEBFULLNAME ?? 'Local build'} <${env.DEBEMAIL ?? 'root@localhost'}>`,
    date: /^\d+$/.test(epoch) ? new Date(Number(epoch) * 1000) : (await stat(join(packageRoot, 'CHANGELOG.md'))).mtime,
  };
}

/**
 * Writes the package into the folder `out`, and returns its path.
 * @param program the command with all verbs
 */
export async function buildPackage(
  program: Command,
  release: PackageRelease,
  files: ProgramFiles,
  work: string,
  out: string,
): Promise<string> {
  const tree = new PackageTree(join(work, 'debian/ostraka'));
  await tree.shareFolder(files.folder, `${DEBIAN_FOLDER}/files`);
  await addSystemFiles(tree);
  await addCommandHelp(tree, program, release);
  await addDocuments(tree, release, files.notices);
  await addControlFiles(tree, release, files.architecture, await libraryPackages(work, files));
  const path = join(out, `ostraka_${release.version}_${files.architecture}.deb`);
  return publish(path, (temporary) => runTool('dpkg-deb', ['--root-owner-group', '--build', tree.root, temporary]));
}

/** Returns the units that `ostraka systemd install` would write, as templates for a pool of root at /srv/NAME. */
function templateUnits(): Unit[] {
  const pool = 'INSTANCE';
  const { config, state } = resolveUserFolders({}, 0);
  const units = buildUnits({
    pool,
    mountpoint: `/srv/${pool}`,
    mountOptions: '',
    diskMounts: [],
    folders: [config, state],
    command: [DEBIAN_COMMAND],
    environment: {},
    user: false,
    key: {},
  });
  const head =
    '# "ostraka systemd install" writes a unit for one pool, which takes precedence over this template.\n[Unit]\n';
  const { service, scrub } = unitNames(pool);
  return units.map(({ name, text }) => {
    let body = text.slice(text.indexOf('[Unit]\n') + '[Unit]\n'.length);
    if (name === service) body = `After=local-fs.target\n${body}`;
    // A scrub of an unmounted pool locks its disks, which could make a mount from /etc/fstab fail at boot.
    if (name === scrub) {
      body = body.replace(
        'ExecStart=',
        `ExecCondition=findmnt --types fuse.ostraka,fuseblk.ostraka --source ${pool}\n$&`,
      );
    }
    return {
      name: name.replace(pool, ''),
      text: `${head}Documentation=man:ostraka-systemd(1)\n${body.replaceAll(pool, '%i')}`,
    };
  });
}

async function addSystemFiles(tree: PackageTree): Promise<void> {
  await tree.write(DEBIAN_COMMAND, COMMAND, 0o755);
  for (const [name, verb] of Object.entries(HELPERS)) {
    await tree.write(`/usr/sbin/${name}`, `#!/bin/sh\n${PACKAGE_MARK}\nexec ${DEBIAN_COMMAND} ${verb} "$@"\n`, 0o755);
  }
  for (const { name, text } of templateUnits()) await tree.write(`/lib/systemd/system/${name}`, text);
}
