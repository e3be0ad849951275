#!/usr/bin/env node
/**
 * The entry point of the `ostraka` command. It loads the requested verb, runs it, and turns an error into a message and
 * an exit code.
 */
import { CommanderError } from 'commander';
import { mayHaveStraySockets } from '../base/async/stray-sockets.js';
import { isBug, onBug, reportIfBug } from '../base/bugs.js';
import { asOperatingError, OperatingError } from '../base/errors.js';
import { isSupportedNode, NODE_MAJOR_MIN } from '../base/node-version.js';
import { ownFolders } from '../pool/config/folders.js';
import { surviveHangups } from '../pool/process/stop-signals.js';
import { runCommand } from './program.js';
import { chooseExitCode, exitCodes } from './shared/exit-codes.js';
import { Output } from './shared/output.js';
import { ownArguments } from './input/typed-paths.js';

/** A unit names the Node that installed it, and does not run bin/ostraka.js. */
function refuseOldNode(): void {
  if (isSupportedNode(process.versions.node)) return;
  throw new OperatingError('ENOTSUP', `Node ${process.versions.node} is too old`, {
    path: process.execPath,
    hint: `Install Node ${NODE_MAJOR_MIN} or later. For a service, then run "ostraka systemd install" again.`,
  });
}

async function main(): Promise<void> {
  // The code of the verb takes a while to load, and a server must not end meanwhile.
  if (process.argv[2] === 'server') surviveHangups();
  const output = new Output();
  const crash = (thrown: unknown): never => {
    output.error(thrown);
    process.exit(exitCodes.internal.code);
  };
  onBug(crash);
  for (const event of ['uncaughtException', 'unhandledRejection'] as const) process.on(event, crash);
  for (const stream of [process.stdout, process.stderr]) {
    stream.on('error', (error: NodeJS.ErrnoException) => {
      // The reader of the output may stop reading, as head(1) does.
      if (error.code === 'EPIPE' || output.isLog) return;
      const { code, message } = asOperatingError(error);
      const failure = new OperatingError(code, `the output cannot be written: ${message}`);
      output.error(failure);
      process.exit(chooseExitCode(failure));
    });
  }
  try {
    refuseOldNode();
    await runCommand({ folders: ownFolders(), output }, await ownArguments());
  } catch (error) {
    reportIfBug(error);
    // commander prints its own errors, and `crash` prints a programmer error.
    if (!(error instanceof CommanderError) && !isBug(error)) output.error(error);
    process.exitCode = chooseExitCode(error);
  }
}

await main();
if (mayHaveStraySockets()) {
  for (const stream of [process.stdout, process.stderr]) await new Promise((resolve) => stream.write('', resolve));
  process.exit();
}
