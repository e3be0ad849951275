/** Gives every verb the option `--key-file`. Its value goes into the context, where `unlockPool` finds it. */
import { Option, type Command } from 'commander';
import type { KeyContext } from './key-context.js';

/** These verbs never open a pool. They accept the option, so that a script can pass it to all verbs, but their help omits it. */
const NEED_NO_KEY = new Set([
  ...['unmount', 'restart', 'status', 'list', 'iostat', 'sync', 'where', 'lock', 'demo', 'events', 'alert'],
  ...['install-helper', 'completion', 'unmount-helper', 'demo-cluster'],
]);

function addTo(command: Command, hidden: boolean): void {
  for (const each of command.commands) addTo(each, hidden || each.name() === 'uninstall');
  if (command.commands.length > 0 || command.options.some(({ long }) => long === '--key-file')) return;
  const description = 'unlock an encrypted pool with the key or passphrase in this file; - means standard input';
  command.addOption(new Option('--key-file <FILE>', description).hideHelp(hidden));
}

export function addKeyOption(program: Command, context: KeyContext): void {
  for (const verb of program.commands) addTo(verb, NEED_NO_KEY.has(verb.name()));
  program.hook('preAction', (_program, chosen) => {
    context.keyFile = chosen.opts<{ keyFile?: string }>().keyFile;
  });
}
