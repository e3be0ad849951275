/** The entry point of `npm run package`. It prints the path of the package that it has built. */
import { join, resolve } from 'node:path';
import { Command } from 'commander';
import { systemClock } from '../base/async/clock.js';
import { asOperatingError, OperatingError } from '../base/errors.js';
import { packageRoot } from '../base/package-root.js';
import { buildProgram } from '../cli/program.js';
import { exitCodeOf } from '../cli/shared/exit-codes.js';
import { Output } from '../cli/shared/output.js';
import { ownFolders } from '../pool/config/folders.js';
import { buildPackage, releaseOf } from './debian-package.js';
import { identifyNode, supportWarning } from './packaged-node.js';

const { out, revision, node } = new Command('npm run package --')
  .description('build the Debian package')
  .option('--out <DIR>', 'the directory for the package', join(packageRoot, 'dist'))
  .option(
    '--revision <REVISION>',
    'the part of the version after the dash; raise it for another build of one version',
    '1',
  )
  .option(
    '--node <FILE>',
    'the Node that the package contains, such as bin/node of an official archive',
    process.execPath,
  )
  .addHelpText('after', '\nExample:\n  npm run package -- --node /opt/node-24/bin/node --revision 2\n')
  .parse()
  .opts<{ out: string; revision: string; node: string }>();

const output = new Output();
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
  if (warning !== undefined) output.warning(warning);
  const program = await buildProgram({ folders: ownFolders(), output });
  output.note(`Building the Debian package with Node ${packaged.version}…`);
  output.line(await buildPackage(program, await releaseOf(revision, process.env), packaged, resolve(cwd, out)));
} catch (thrown) {
  const error = asOperatingError(thrown);
  output.error(error);
  process.exitCode = exitCodeOf(error);
}
