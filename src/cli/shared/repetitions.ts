/** Sees to it that no value of a repeated option is dropped in silence (I20). */
import type { Command } from 'commander';
import { OperatingError } from '../../base/errors.js';
import { chooseExitCode } from './exit-codes.js';
import type { Output } from './output.js';
import type { CommandParameter } from './parameters.js';

/** A command runs at most this often for the values of its options. */
const TURNS_MAX = 1000;

interface Mention {
  /** The option as it was given, such as `--owner` or `--no-owner`. */
  readonly flag: string;
  readonly value: string | undefined;
  readonly isVariadic: boolean;
}

/** How each option was given, by the name of its value. */
type Mentions = Map<string, Mention[]>;

/** The values that differ between the runs of a command. */
type Turn = Readonly<Record<string, unknown>>;

const mentionsByCommand = new WeakMap<Command, Mentions>();

/** Has commander report the options of a command while it reads the command line. */
export function watchOptions(command: Command): void {
  const mentions: Mentions = new Map();
  mentionsByCommand.set(command, mentions);
  for (const option of command.options) {
    const key = option.attributeName();
    const flag = option.long ?? option.flags.slice(0, 2);
    command.on(`option:${option.name()}`, (value?: string) => {
      const earlier = mentions.getOrInsert(key, []);
      earlier.push({ flag, value, isVariadic: option.variadic });
    });
  }
}

/** A noun takes `--endpoint` before its sub-command sees it. */
function mentionsOf(command: Command | null): Mentions {
  if (command === null) return new Map();
  const own = mentionsByCommand.get(command) ?? [];
  return new Map([...mentionsOf(command.parent), ...own]);
}

/**
 * Reports the values that do not count, without quoting them, because one may be a secret. Returns a turn for each
 * combination of the values for which the command runs.
 */
export function splitIntoTurns(
  command: Command,
  parameters: readonly (CommandParameter & { readonly key: string })[],
  output: Output,
  usage: (message: string) => never,
): Turn[] {
  let turns: Turn[] = [{}];
  for (const [key, all] of mentionsOf(command)) {
    const { collect, repetition } = parameters.find((each) => each.key === key) ?? {};
    const flags = [...new Set(all.map(({ flag }) => flag))];
    const values = [...new Set(all.map(({ value }) => value))];
    const addsUp = collect !== undefined || all.some(({ isVariadic }) => isVariadic);
    if (flags.length > 1) {
      output.warning(`${flags.join(' and ')} contradict each other, so only the last one counts.`);
    } else if (values.length === 1 || addsUp) {
      continue;
    } else if (repetition === 'refused') {
      usage(`this command takes only one ${flags.join()}; run it once for each`);
    } else if (repetition === 'each') {
      if (turns.length * values.length > TURNS_MAX) usage(`the options have more than ${TURNS_MAX} combinations`);
      turns = turns.flatMap((turn) => values.map((value) => ({ ...turn, [key]: value })));
    } else {
      output.warning(`${flags.join()} is given more than once, and only its last value counts.`);
    }
  }
  return turns;
}

/** Runs a command several times. A failure does not stop the later runs. The JSON documents form one array. */
export async function runInTurns(
  output: Output,
  runs: readonly ((output: Output) => Promise<unknown>)[],
): Promise<void> {
  if (runs.length === 1) {
    await runs[0]?.(output);
    return;
  }
  const documents: unknown[] = [];
  let exitCode = 0;
  for (const run of runs) {
    const own = output.forPart();
    try {
      await run(own).finally(() => own.endProgress());
      exitCode ||= Number(process.exitCode ?? 0);
      if (own.document !== undefined) documents.push(own.document);
    } catch (thrown) {
      if (!(thrown instanceof OperatingError)) throw thrown;
      output.error(thrown);
      exitCode ||= chooseExitCode(thrown);
    }
  }
  output.result(documents.flat());
  process.exitCode = exitCode;
}
