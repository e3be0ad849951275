/**
 * Derives from the command tree what may follow each verb, option and argument. The completion script of each shell
 * embeds this table and looks up the words that were typed. PATH stands for a command such as "ostraka disk add".
 *
 *   enter PATH WORD    the path of the sub-command that the word names, also by an alias
 *   options PATH       the options
 *   option PATH FLAG   the values of an option; there is no entry if the option takes none
 *   argument PATH N    the values of argument N, counted from 0; the sub-commands are argument 0
 *   rest PATH          the values of all further arguments
 *
 * A value is a word, optionally followed by a tab and a description, or one of these markers:
 *
 *   :pools :directories :files   the shell finds the names
 *   :text                        nothing can be suggested
 *   :several                     the option takes all words up to the next option
 *   :commas                      the word is a list, and its last item is completed
 */
import type { Argument, Command, Option } from 'commander';
import { mountOptionNames } from '../../pool/config/mount-options.js';
import { settingKeys } from '../../pool/config/settings.js';
import { BINDINGS } from '../../frontend/api/mount.js';

export type CompletionTable = ReadonlyMap<string, readonly string[]>;

/** Keeps the first clause of a description, because a menu has only one line for it. */
function described(word: string, description: string): string {
  return `${word}\t${description.replace(/\s+/g, ' ').replace(/(;| \().*/, '')}`;
}

function mountOptions(): string[] {
  const names = mountOptionNames.split(', ').filter((name) => !name.endsWith('=FILE'));
  return names.flatMap((name) => (name === 'binding=NAME' ? BINDINGS.map((each) => `binding=${each}`) : name));
}

/**
 * Returns the values for a placeholder of the help, such as DIR or NAME|MOUNTPOINT. A word in lower case stands for
 * itself.
 */
function valuesOf(placeholder: string, namesPool: boolean): string[] {
  const values = placeholder.split('|').flatMap((name) => {
    if (/^(NAME|POOL)\b/.test(name)) return namesPool ? [':pools'] : [];
    if (/^(\w*DIR|MOUNTPOINT|DISK|OLD)\b/.test(name)) return [':directories'];
    if (/^(FILE|PATH)\b/.test(name)) return [':files'];
    if (/^OPT\b/.test(name)) return [':commas', ...mountOptions()];
    if (/^KEY\b/.test(name)) return settingKeys.map(({ key, summary }) => described(key, summary));
    return /^[a-z][a-z-]*$/.test(name) ? [name] : [];
  });
  return values.length > 0 ? values : [':text'];
}

function optionValues({ argChoices, flags, long, variadic }: Option): string[] {
  const choices = argChoices ?? (long === '--binding' ? BINDINGS : undefined);
  const placeholder = /[<[](.*)[>\]]/.exec(flags)?.[1] ?? '';
  const values = choices ?? valuesOf(placeholder, false);
  return variadic ? [':several', ...values] : [...values];
}

function argumentValues(command: Command, argument: Argument): string[] {
  // The pool that `init` names does not exist yet.
  const values = argument.argChoices ?? valuesOf(argument.name(), command.name() !== 'init');
  // An optional pool may be left out in favour of the path that follows it.
  return argument.name() === 'POOL' && !argument.required ? [...values, ':files'] : values;
}

function addCommand(table: Map<string, readonly string[]>, command: Command, path: string): void {
  const help = command.createHelp();
  const options = help.visibleOptions(command);
  const flagsOf = ({ long, short }: Option): string[] => [long, short].filter((flag) => flag !== undefined);
  table.set(
    `options ${path}`,
    options.flatMap((option) => flagsOf(option).map((flag) => described(flag, option.description))),
  );
  for (const option of command.options.filter(({ required, optional }) => required || optional)) {
    for (const flag of flagsOf(option)) table.set(`option ${path} ${flag}`, optionValues(option));
  }
  for (const [position, argument] of command.registeredArguments.entries()) {
    table.set(argument.variadic ? `rest ${path}` : `argument ${path} ${position}`, argumentValues(command, argument));
  }

  const children = help.visibleCommands(command);
  if (children.length === 0) return;
  const namesOf = (child: Command): string[] => [child.name(), ...child.aliases()];
  const verbs = children.flatMap((child) => namesOf(child).map((name) => described(name, child.description())));
  table.set(`argument ${path} 0`, verbs);
  for (const child of children) {
    const childPath = `${path} ${child.name()}`;
    for (const name of namesOf(child)) table.set(`enter ${path} ${name}`, [childPath]);
    // commander's own `help` is the only visible command that is not registered. Its argument is a verb.
    if (command.commands.includes(child)) addCommand(table, child, childPath);
    else table.set(`argument ${childPath} 0`, verbs);
  }
}

export function completionTable(program: Command): CompletionTable {
  const table = new Map<string, readonly string[]>();
  addCommand(table, program, program.name());
  return table;
}
