/**
 * Runs the commands of a page's console blocks in their order, and checks each exit code and the shape of each output.
 * A test names only the commands at which it has something to do:
 *
 *     const guide = await Guide.open(t, page, machine);
 *     await guide.runUntil('ostraka status');
 *     await machine.pool.pullDisk(1);
 *     await guide.run('ostraka status', { eventually: true, exitCode: 7 });
 *     await guide.finish();
 *
 * A mismatch fails the test and prints the real output, and the run goes on. With OSTRAKA_RECORD=1, a command that
 * shows no output gets its real output written into the page.
 */
import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { sleep } from '../pool.js';
import { readSource } from '../sources.js';
import { parseExamples, type Example } from './examples.js';
import { Machine } from './machine.js';
import { layOut, record } from './record.js';
import { hasShape } from './shape.js';

const IS_RECORDING = process.env.OSTRAKA_RECORD === '1';
/** While a page is recorded, its output may never match. */
const EVENTUALLY_MS_MAX = IS_RECORDING ? 15_000 : 180_000;
const RETRY_PAUSE_MS = 2000;

interface Expectation {
  /** The default is 0. */
  readonly exitCode?: number;
  /** Repeats the command until it matches. This is for a command that only reports on work in the background. */
  readonly eventually?: boolean;
  /** Arguments that only the test adds, such as a file in the place of a typed password. */
  readonly append?: string;
}

/** Machines by the name in their prompt. That of a plain `$` is ''. */
type Machines = Readonly<Record<string, Machine>>;

export class Guide {
  /** Everything that the commands have printed, with the test's own paths and keys. */
  printed = '';
  #next = 0;

  private constructor(
    private readonly t: Test,
    private readonly page: string,
    private readonly examples: readonly Example[],
    private readonly machines: Machines,
  ) {}

  static async open(t: Test, page: string, machines: Machine | Machines): Promise<Guide> {
    const { text } = await readSource(page);
    const byPrompt = machines instanceof Machine ? { '': machines } : machines;
    return new Guide(t, page, parseExamples(text), byPrompt);
  }

  /** Runs the commands before the next one that contains `text`. */
  async runUntil(text: string): Promise<void> {
    const end = this.examples.findIndex(({ command }, at) => at >= this.#next && command.includes(text));
    if (end < 0) {
      throw new Error(`${this.page} has no further command with "${text}"`);
    }
    while (this.#next < end) {
      await this.#runNext({});
    }
  }

  /** Like `runUntil`, but also runs that command, to which alone `expectation` applies. Returns its real output. */
  async run(text: string, expectation: Expectation = {}): Promise<string> {
    await this.runUntil(text);
    return this.#runNext(expectation);
  }

  /** Like `runUntil`, but then passes over that command and returns it, for a test that runs it in its own way. */
  async skip(text: string): Promise<Example> {
    await this.runUntil(text);
    return this.#take();
  }

  /** Runs the remaining commands. */
  async finish(): Promise<void> {
    while (this.#next < this.examples.length) {
      await this.#runNext({});
    }
  }

  /** Compares what a command has printed, in the manual's terms, with the page. */
  async check(example: Example, output: string): Promise<void> {
    const matches = hasShape(output, example.output.join('\n'));
    if (!matches && IS_RECORDING && example.output.join('') === '') {
      await record(this.page, this.examples.indexOf(example), example.command, output);
      return;
    }
    this.t.ok(matches, this.#titleOf(example), { diagnostic: false });
    if (!matches) {
      this.t.comment(['It printed:', ...layOut(output)].join('\n'));
    }
  }

  #titleOf({ line, command }: Example): string {
    return `${this.page}:${line}: ${command.replace(/\n[^]*/, '')}`;
  }

  #take(): Example {
    const example = must(this.examples[this.#next], 'a command is left');
    this.#next += 1;
    return example;
  }

  async #runNext({ exitCode = 0, eventually = false, append }: Expectation): Promise<string> {
    const example = this.#take();
    const machine = must(this.machines[example.machine], `the test has the machine "${example.machine}"`);
    const command = append === undefined ? example.command : `${example.command} ${append}`;
    const deadlineMs = performance.now() + EVENTUALLY_MS_MAX;
    for (;;) {
      const { code, stdout } = await machine.shell(command, { mayFail: true });
      const output = machine.shown(stdout);
      const isAsShown = code === exitCode && hasShape(output, example.output.join('\n'));
      if (eventually && !isAsShown && performance.now() < deadlineMs) {
        await sleep(RETRY_PAUSE_MS);
        continue;
      }
      this.printed += stdout;
      if (code !== exitCode) {
        this.t.fail(`${this.#titleOf(example)} exited with ${code ?? 'a signal'}`, { diagnostic: false });
      }
      await this.check(example, output);
      return stdout;
    }
  }
}
