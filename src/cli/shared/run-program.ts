/** Runs a system program such as systemctl, mount or umount, without a shell. */
import { spawn } from 'node:child_process';
import { OperatingError, asOperatingError } from '../../base/errors.js';

/** How much of a failed program's standard error is kept for the message. */
const STDERR_CHARACTERS_MAX = 2000;

/**
 * Resolves if the program exits with 0. Its error output is shown only if it fails, and its standard output never.
 * @throws OperatingError EIO with the program's error output; ENOENT if the program does not exist
 */
export function runProgram(program: string, args: readonly string[], hint?: string): Promise<void> {
  return new Promise((done, reject) => {
    const child = spawn(program, args, { stdio: ['ignore', 'ignore', 'pipe'] });
    let stderr = '';
    child.stderr.setEncoding('utf8').on('data', (text: string) => (stderr = (stderr + text).slice(-STDERR_CHARACTERS_MAX)));
    child.on('error', (error) => {
      reject(asOperatingError(error, { path: program }));
    });
    child.on('close', (code, signal) => {
      if (code === 0) done();
      else
        reject(
          new OperatingError(
            'EIO',
            `${program} ${args.join(' ')}: ${stderr.trim().replace(/\s*\n\s*/g, ' ') || `it exited with ${code ?? signal ?? '?'}`}`,
            {
              hint,
            },
          ),
        );
    });
  });
}
