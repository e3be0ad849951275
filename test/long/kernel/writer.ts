/** Runs writer-main.ts in a guest. The host keeps the list of acknowledged files, so a power cut cannot shorten it. */
import { readFile, rm, writeFile } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import type { Guest } from '../../support/guest/guest.js';
import { until } from '../../support/pool.js';
import { lines, MOUNTPOINT, WAIT_MS } from './guest-pool.js';

const PROGRAM = fileURLToPath(new URL('./writer-main.js', import.meta.url));
/** A power cut should follow an acknowledgement closely. */
const POLL_MS = 10;
/** The runner's own limit comes first. */
const RUN_LIMIT_MS = 3_600_000;

export class Writer {
  readonly #guest: Guest;
  readonly #report: ReturnType<Guest['sharedFile']>;
  readonly #stop: ReturnType<Guest['sharedFile']>;
  #runs = 0;
  #isRunning = false;
  /** Resolves when the program has ended, with its error if it has failed. */
  #ended: Promise<string | undefined> = Promise.resolve(undefined);

  constructor(guest: Guest) {
    this.#guest = guest;
    this.#report = guest.sharedFile('report');
    this.#stop = guest.sharedFile('stop');
  }

  /** Starts to write into a new directory of the pool. */
  async start(): Promise<void> {
    await rm(this.#stop.onHost, { force: true });
    this.#runs++;
    const args = [PROGRAM, 'write', `${MOUNTPOINT}/run-${this.#runs}`, this.#report.inGuest, this.#stop.inGuest];
    this.#isRunning = true;
    this.#ended = this.#guest
      .run(process.execPath, args, { limitMs: RUN_LIMIT_MS })
      .then(() => undefined, String)
      .finally(() => (this.#isRunning = false));
  }

  async #acknowledgedFiles(): Promise<number> {
    const report = await readFile(this.#report.onHost, 'utf8').catch(() => '');
    return lines(report).filter((line) => !line.includes('/log ')).length;
  }

  /** Waits until this many more files are acknowledged. @throws Error if the program ends first */
  async advance(files: number): Promise<void> {
    const goal = (await this.#acknowledgedFiles()) + files;
    const isOver = async (): Promise<boolean> => !this.#isRunning || (await this.#acknowledgedFiles()) >= goal;
    await until(`${files} more files are acknowledged`, isOver, WAIT_MS, POLL_MS);
    if (!this.#isRunning) throw new Error(`the writer has ended: ${await this.#ended}`);
  }

  /** Waits for the end of the program, and returns its error if it has failed. */
  async stop(): Promise<string | undefined> {
    await writeFile(this.#stop.onHost, '');
    return this.#ended;
  }

  /** Returns "PATH: FAULT" for each acknowledged file of any run that is not intact. */
  async faults(): Promise<string[]> {
    const { stdout } = await this.#guest.run(process.execPath, [PROGRAM, 'verify', this.#report.inGuest]);
    return lines(stdout);
  }
}
