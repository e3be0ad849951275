/** The entry point of `npm run package`. It prints the path of the package that it has built. */
import { join, resolve } from 'node:path';
import { Command } from 'commander';
import { asOperatingError, OperatingError } from '../base/errors.js';
import { packageRoot } from '../base/package-root.js';
import { buildProgram } from '../cli/program.js';
import { exitCodeOf } from '../cli/shared/exit-codes.js';
import { Output } from '../cli/shared/output.js';
import { ownFolders } from '../config/folders.js';
import { buildPackage, releaseOf } from './debian-package.js';

const { out, revision } = new Command('npm run package --')
  .description('build the Debian package')
  .option('--out <DIR>', 'the directory for the package', join(packageRoot, 'dist'))
  .option('--revision <REVISION>', 'the part of the version after the dash; raise it for another build of one version', '1')
  .addHelpText('after', '\nExample:\n  npm run package -- --revision 2\n')
  .parse()
  .opts<{ out: string; revision: string }>();

const output = new Output();
// The package's directories must be readable by all users.
process.umask(0o022);
try {
  if (!/^\d[A-Za-z0-9+.]*$/.test(revision))
    throw new OperatingError('EINVAL', `"${revision}" is not a revision`, {
      hint: 'Give a digit, then digits, letters, dots or plus signs.',
    });
  const program = await buildProgram({ folders: ownFolders(), output });
  output.note('Building the Debian package…');
  // npm runs this script in the project's folder, and names the user's working directory in INIT_CWD.
  output.line(await buildPackage(program, await releaseOf(revision, process.env), resolve(process.env.INIT_CWD ?? '.', out)));
} catch (thrown) {
  const error = asOperatingError(thrown);
  output.error(error);
  process.exitCode = exitCodeOf(error);
}
