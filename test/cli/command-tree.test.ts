/** Checks what holds for every command, and that every command which a message names exists. */
import type { Command } from 'commander';
import t from 'tap';
import { buildProgram } from '../../src/cli/program.js';
import { Output } from '../../src/cli/shared/output.js';
import { resolveUserFolders } from '../../src/pool/config/folders.js';
import { textAfterHelp } from '../../src/packaging/man-pages.js';
import { readSources } from '../support/sources.js';

const silent = { write: () => true };
const program = await buildProgram({ folders: resolveUserFolders({}, 0), output: new Output(silent, silent) });

const withDescendants = (command: Command): Command[] => [command, ...command.commands.flatMap(withDescendants)];
const nameOf = (command: Command): string =>
  command.parent === null ? command.name() : `${nameOf(command.parent)} ${command.name()}`;
const hasOption = (command: Command, flag: string): boolean =>
  flag === '--help' || command.options.some(({ long }) => long === flag);

function helpOf(command: Command): string {
  let help = '';
  command.configureOutput({ writeOut: (text) => (help += text) }).outputHelp();
  return help;
}

t.test('every command has --json, an example, and help that fits 80 columns', async (t) => {
  const commands = withDescendants(program);
  t.ok(commands.map(nameOf).includes('ostraka disk replace'), 'the walk reaches the subcommands');
  const faults: string[] = [];
  for (const command of commands) {
    const name = nameOf(command);
    const help = helpOf(command);
    if (command.commands.length === 0 && !hasOption(command, '--json')) faults.push(`${name} has no --json`);
    if (!/^Examples?:\n {2}\S/m.test(help)) faults.push(`${name} has no example`);
    for (const line of help.split('\n')) {
      if (line.length > 80) faults.push(`${name} has a wide line: ${line}`);
    }
  }
  t.same(faults, []);
});

/** Returns what is wrong with a command line that a message suggests. */
function faultOf(words: readonly string[]): string | undefined {
  let command = program;
  for (const word of words) {
    if (word.startsWith('--')) {
      if (!hasOption(command, word)) return `${nameOf(command)} has no option ${word}`;
    } else if (command.commands.length > 0 && /^[a-z][a-z\d-]*$/.test(word)) {
      const next = command.commands.find((each) => [each.name(), ...each.aliases()].includes(word));
      if (next === undefined) return `${nameOf(command)} has no command ${word}`;
      command = next;
    }
  }
  return undefined;
}

t.test('the commands and options that hints and examples name exist', async (t) => {
  t.equal(faultOf(['disk', 'fix']), 'ostraka disk has no command fix');
  t.equal(faultOf(['unmount', 'NAME', '--force']), 'ostraka unmount has no option --force');
  const suggestion = /(?:"|: |; |&& |^ {2}|\\n {2})ostraka ([a-z](?:(?! {2}|\\n)[^"'`|&;>\n])*)/gm;
  const helps = withDescendants(program).map((command) => ({ path: nameOf(command), text: textAfterHelp(command) }));
  const found = [...(await readSources('src', ['.ts'])), ...helps].flatMap(({ path, text }) =>
    [...text.matchAll(suggestion)].map(([, line = '']) => ({
      path,
      fault: faultOf(line.replace(/[.,]$/, '').split(' ')),
    })),
  );
  t.ok(found.length > 100, 'the pattern finds them');
  t.same(
    // bin/ostraka.js has the verb "build".
    found.filter(({ fault }) => fault !== undefined && fault !== faultOf(['build'])),
    [],
  );
});
