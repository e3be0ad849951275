/**
 * Runs programs for tests without a shell and with a time limit. It never blocks, because the test's process may be
 * serving or probing the file system that the program waits for.
 */
import { spawn } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { describeThreads } from './threads.js';

export interface RunResult {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
  readonly stdout: string;
  readonly stderr: string;
}

export interface RunOptions {
  readonly cwd?: string;
  readonly env?: NodeJS.ProcessEnv;
  /** The time after which the program is killed (default 120 s). */
  readonly limitMs?: number;
  /** Do not throw on a non-zero exit. */
  readonly mayFail?: boolean;
}

/** The limit on a program's output. It is enough for the names and metadata of a large tree. */
const OUTPUT_LENGTH_MAX = 256 * 1024 * 1024;
const DESCRIPTION_LIMIT_MS = 5000;

/**
 * Runs a program until it exits.
 * @throws Error if it fails (with its output) and `mayFail` is not set, or if its output exceeds the limit.
 */
export function run(command: string, args: readonly string[], options: RunOptions = {}): Promise<RunResult> {
  return new Promise((resolve, reject) => {
    const limitMs = options.limitMs ?? 120_000;
    const child = spawn(command, args, {
      cwd: options.cwd,
      env: options.env ?? process.env,
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    let stdout = '';
    let stderr = '';
    let late = false;
    const bound = (): void => {
      if (stdout.length + stderr.length <= OUTPUT_LENGTH_MAX) return;
      child.kill('SIGKILL');
      reject(
        new Error(
          `${command} ${args.join(' ')}: an output without end: ${stdout.slice(-4000)}\n${stderr.slice(-4000)}`,
        ),
      );
    };
    child.stdout.setEncoding('utf8').on('data', (text: string) => {
      stdout += text;
      bound();
    });
    child.stderr.setEncoding('utf8').on('data', (text: string) => {
      stderr += text;
      bound();
    });
    let threads: readonly string[] = [];
    const rejectAsLate = (): void => {
      const lines = [`${command} ${args.join(' ')}: no end within ${limitMs} ms`, stdout, stderr, ...threads];
      reject(new Error(lines.join('\n')));
    };
    const giveUp = async (): Promise<void> => {
      late = true;
      // The test's own thread pool may be stuck in the same mount as the program.
      const undescribed = sleep(DESCRIPTION_LIMIT_MS, [], { ref: false });
      threads = await Promise.race([describeThreads(String(child.pid)), undescribed]);
      child.kill('SIGKILL');
      // A program stuck in a dead mount does not die: do not wait for its pipes.
      setTimeout(rejectAsLate, 1000).unref();
    };
    const timer = setTimeout(() => void giveUp(), limitMs);
    child.on('error', (error) => {
      clearTimeout(timer);
      reject(error);
    });
    child.on('close', (code, signal) => {
      clearTimeout(timer);
      if (late) {
        rejectAsLate();
      } else if (code !== 0 && options.mayFail !== true) {
        reject(
          new Error(
            `${command} ${args.join(' ')}: exit ${code ?? signal ?? '?'}\n${stdout.slice(-4000)}\n${stderr.slice(-4000)}`,
          ),
        );
      } else {
        resolve({ code, signal, stdout, stderr });
      }
    });
  });
}

/** Sends a signal to a process that may already have exited. */
export function kill(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch {
    // It is gone.
  }
}
