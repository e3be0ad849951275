/** The entry point of `npm run package`. It prints one path: that of the Debian package, or else of the archive. */
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { Command, Option } from 'commander';
import { systemClock } from '../base/async/clock.js';
import { asOperatingError, OperatingError } from '../base/errors.js';
import { packageRoot } from '../base/package-root.js';
import { buildProgram } from '../cli/program.js';
import { chooseExitCode } from '../cli/shared/exit-codes.js';
import { Output } from '../cli/shared/output.js';
import { ownFolders } from '../pool/config/folders.js';
import { buildArchive } from './archive.js';
import { buildPackage, describeRelease } from './debian-package.js';
import { findNodeLicence, identifyNode, supportWarning, type PackagedNode } from './packaged-node.js';
import { collectProgramFiles } from './program-files.js';

const { out, only, revision, node, strict } = new Command('npm run package --')
  .description('build the archive and the Debian package')
  .addOption(new Option('--only <KIND>', 'build only one of them').choices(['archive', 'deb']))
  .option('--out <DIR>', 'the directory for them', join(packageRoot, 'dist'))
  .option(
    '--revision <REVISION>',
    'the part of the version after the dash; raise it for another build of one version',
    '1',
  )
  .option(
    '--node <FILE>',
    'the Node that they contain, such as bin/node of an official archive; it may be for arm64',
    process.execPath,
  )
  .option('--strict', 'fail if that Node is not maintained, lacks its licence, or needs files of the system', false)
  .addHelpText('after', '\nExample:\n  npm run package -- --node /opt/node-26/bin/node --revision 2\n')
  .parse()
  .opts<{ out: string; only?: 'archive' | 'deb'; revision: string; node: string; strict: boolean }>();

const output = new Output();

/** Reports a flaw that a local build may have, but a release may not. */
function reportFlaw(message: string): void {
  if (strict) throw new OperatingError('EINVAL', message);
  output.warning(message);
}

async function build(packaged: PackagedNode, work: string, folder: string): Promise<void> {
  output.note(`Packaging Ostraka with Node ${packaged.version}…`);
  if (findNodeLicence(packaged) === undefined) {
    reportFlaw(
      'this Node was installed without its licence, which you must pass on with the package. Choose an official build with "npm run package -- --node FILE".',
    );
  }
  const files = await collectProgramFiles(packaged, work);
  if (only !== 'deb') {
    if (files.external.length > 0) {
      reportFlaw(
        `the archive is not self-contained, because this Node needs ${files.external.join(', ')}. Choose an official build with "npm run package -- --node FILE".`,
      );
    }
    const archive = await buildArchive(files, work, folder);
    output.note(`Wrote ${archive}, which needs glibc ${files.glibc} or later.`);
    if (only === 'archive') output.line(archive);
  }
  if (only !== 'archive') {
    const program = await buildProgram({ folders: ownFolders(), output });
    const release = await describeRelease(revision, process.env);
    output.line(await buildPackage(program, release, files, work, folder));
  }
}

// The package's directories must be readable by all users.
process.umask(0o022);
try {
  if (!/^\d[A-Za-z0-9+.]*$/.test(revision)) {
    throw new OperatingError('EINVAL', `"${revision}" is not a revision`, {
      hint: 'Give a digit, then digits, letters, dots or plus signs.',
    });
  }
  // npm runs this script in the project's folder, and names the user's working directory in INIT_CWD.
  const { INIT_CWD: cwd = '.' } = process.env;
  const packaged = await identifyNode(resolve(cwd, node));
  const warning = supportWarning(packaged, new Date(systemClock.now().seconds * 1000));
  if (warning !== undefined) reportFlaw(warning);
  const folder = resolve(cwd, out);
  await mkdir(folder, { recursive: true });
  const work = await mkdtemp(resolve(tmpdir(), 'ostraka-package-'));
  try {
    await build(packaged, work, folder);
  } finally {
    await rm(work, { recursive: true, force: true });
  }
} catch (thrown) {
  const error = asOperatingError(thrown);
  output.error(error);
  process.exitCode = chooseExitCode(error);
}
