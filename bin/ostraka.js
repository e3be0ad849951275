#!/usr/bin/env node
/**
 * Starts the `ostraka` command of an installation by npm or of a checkout. npm may refuse to build a package, so this
 * file has the verb `build`, and needs nothing that is built.
 */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import process from 'node:process';
import { isatty } from 'node:tty';
import { fileURLToPath, pathToFileURL } from 'node:url';

const MAIN = 'dist/bundle/ostraka.js';

/** native/install.sh makes these files last. */
const BUILT_LAST = ['ostraka_fuse.node', 'ostraka-keeper', 'ostraka-waiter'];

const USAGE = `Usage: ostraka build

Compiles what this installation lacks, for the Node on the PATH.
`;

const root = dirname(dirname(fileURLToPath(import.meta.url)));
const has = (path) => existsSync(join(root, path));
const isHelp = (word) => word === '--help' || word === '-h';

function explain(cause, remedy) {
  process.stderr.write(`ostraka: ${cause}\n  what to do: ${remedy}\n`);
}

/** Returns whether the build succeeded. Its output goes to standard error, because another verb may follow. */
function build() {
  const script = has('native/setup.sh') ? 'native/setup.sh' : 'native/install.sh';
  const { status, error } = spawnSync('/bin/sh', [join(root, script)], { stdio: [0, 2, 2] });
  if (status === 0) return true;
  explain(error?.message ?? 'the build has failed', 'Correct the cause above, and run "ostraka build" again.');
  return false;
}

/** Returns the exit code. */
function runBuildVerb(args) {
  if (args.some(isHelp)) {
    process.stdout.write(USAGE);
    return 0;
  }
  if (args.length > 0) {
    explain(`"build" takes no arguments, but got "${args[0]}"`, 'Run "ostraka build".');
    return 2;
  }
  if (!build()) return 1;
  process.stdout.write('Ostraka is built.\n');
  return 0;
}

function userWantsBuild() {
  if (![0, 1, 2].every(isatty)) return false;
  process.stderr.write('Ostraka is installed, but not built yet. Build it now? This takes a few minutes. [Y/n] ');
  // The shell reads one line, and leaves further input to the verb.
  const { status, stdout } = spawnSync('/bin/sh', ['-c', 'read -r line && echo "$line"'], { stdio: [0, 'pipe', 2] });
  return status === 0 && /^(y|yes)?$/i.test(String(stdout).trim());
}

/** Returns whether the program can run with these arguments. */
function prepare(args) {
  if (has(MAIN) && BUILT_LAST.every((name) => has(`native/fuse/build/Release/${name}`))) return true;
  if (userWantsBuild()) return build();
  explain('the package was installed but not built', `Run "ostraka build" as the owner of ${root}.`);
  // The tarball has the JavaScript, which is enough for these.
  return has(MAIN) && (args[0] === '--version' || isHelp(args[0]));
}

const args = process.argv.slice(2);
if (parseInt(process.versions.node) < 26) {
  explain(`Node ${process.versions.node} is too old`, 'Install Node 26 or later.');
  process.exitCode = 1;
} else if (args[0] === 'build') {
  process.exitCode = runBuildVerb(args.slice(1));
} else if (prepare(args)) {
  await import(pathToFileURL(join(root, MAIN)).href);
} else {
  process.exitCode = 1;
}
