/** Runs a command that stays in the foreground, so that a test can interrupt it at a chosen moment. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { mainProgram, until, type Teardown } from './pool.js';
import { kill } from './run.js';

export function isMounted(path: string): boolean {
  return readFileSync('/proc/mounts', 'utf8').includes(` ${path} `);
}

export class ForegroundCommand {
  /** Standard output and standard error. */
  output = '';
  /** Resolves with the exit code or the signal. */
  readonly ended: Promise<unknown>;
  readonly #group: number;

  constructor(t: Teardown, args: readonly string[], env: NodeJS.ProcessEnv) {
    const child = spawn(process.execPath, [mainProgram, ...args], { env, detached: true });
    this.#group = -Number(child.pid);
    t.teardown(() => void child.kill('SIGKILL'));
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding('utf8').on('data', (text: string) => (this.output += text));
    }
    // The daemon shares the pipes, so `close` would wait for it too.
    this.ended = once(child, 'exit').then(([code, signal]: unknown[]) => code ?? signal);
  }

  /** Signals the process group, as a terminal does. */
  signal(name: NodeJS.Signals): void {
    kill(this.#group, name);
  }

  prints(pattern: RegExp): Promise<void> {
    return until(`it prints ${String(pattern)}`, async () => pattern.test(this.output), 120_000);
  }

  /** Resolves as soon as the kernel has the mount, which is before the daemon has finished its start. */
  mounts(path: string): Promise<void> {
    return until(`${path} is mounted`, async () => isMounted(path), 120_000, 1);
  }
}
