/** `ostraka encryption`: shows and changes the keys of an encrypted pool. */
import type { Command } from 'commander';
import { OperatingError } from '../../base/errors.js';
import { exists, type Folders } from '../../config/folders.js';
import { definitionPath } from '../../config/pool-definition.js';
import type { Context } from '../shared/context.js';
import { addKey, changePassphrase, forgetKeyFile, rememberKeyFile, removeKey, replaceRecoveryKey } from './encryption-keys.js';
import { showEncryption } from './encryption-status.js';

const HELP = `
The pool's name may also come before the command. A change needs a valid key,
works whether or not the pool is mounted, and rewrites no data.

Example:
  ostraka encryption status photos
  ostraka encryption change-passphrase photos
`;

const NEW_KEY_FILE = ['--new-key-file <FILE>', 'the file with the new key; without it, the command asks for a passphrase'] as const;
/** The options whose value is the next word. */
const TAKE_VALUE = new Set(['--key-file', '--new-key-file', '--slot']);

function slotNumber(text: string | undefined): number | undefined {
  if (text === undefined) return undefined;
  if (/^[1-9]\d{0,8}$/.test(text)) return Number(text);
  throw new OperatingError('EINVAL', `"${text}" is not the number of a key slot`, {
    hint: '"ostraka encryption status NAME" lists the slots.',
  });
}

export function addEncryption(program: Command, context: Context): void {
  const command = program.command('encryption').description('show and change the keys of an encrypted pool').addHelpText('after', HELP);
  const add = (name: string, description: string, example: string, help = ''): Command =>
    command
      .command(name)
      .description(description)
      .argument('<NAME>', 'the pool')
      .option('--json', 'print JSON')
      .addHelpText('after', `${help === '' ? '' : `\n${help}\n`}\nExample:\n  ostraka encryption ${name} photos${example}\n`);
  add('status', 'list the key slots; needs no key', '').action((name: string) => showEncryption(context, name));
  add('add-key', 'add a passphrase or a key file', ' --new-key-file /etc/ostraka/photos.key')
    .option(...NEW_KEY_FILE)
    .action((name: string, options: { newKeyFile?: string }) => addKey(context, name, options.newKeyFile));
  add('remove-key', 'remove a key; the last one cannot be removed', ' 3')
    .argument('[SLOT]', 'the number of the slot (default: the slot of the key that you give)')
    .action((name: string, slot: string | undefined) => removeKey(context, name, slotNumber(slot)));
  add(
    'change-passphrase',
    'replace a passphrase or a key file with a new one',
    '',
    'If you have forgotten the passphrase, give the recovery key instead.',
  )
    .option(...NEW_KEY_FILE)
    .option('--slot <SLOT>', 'the slot to replace (default: the slot of the key that you give)')
    .action((name: string, options: { newKeyFile?: string; slot?: string }) =>
      changePassphrase(context, name, slotNumber(options.slot), options.newKeyFile),
    );
  add('replace-recovery-key', 'print a new recovery key, and remove the old one', '').action((name: string) =>
    replaceRecoveryKey(context, name),
  );
  add('remember-key-file', 'make all commands on this machine use the file of --key-file', ' --key-file photos.key').action(
    (name: string) => rememberKeyFile(context, name),
  );
  add('forget-key-file', 'stop using the remembered key file', '').action((name: string) => forgetKeyFile(context, name));
}

/**
 * Rewrites `POOL COMMAND …` as `COMMAND POOL …`, the order of all other verbs.
 * @param words the arguments after "encryption"
 */
export async function withCommandFirst(program: Command, folders: Folders, words: readonly string[]): Promise<string[]> {
  const names = program.commands.find((each) => each.name() === 'encryption')?.commands.map((each) => each.name()) ?? [];
  const [first, second] = [...words.entries()].filter(([at, word]) => !word.startsWith('-') && !TAKE_VALUE.has(words[at - 1] ?? ''));
  if (first === undefined || second === undefined || !names.includes(second[1]) || first[1] === 'help') return [...words];
  // A pool may have the name of a command.
  if (names.includes(first[1]) && !(await exists(definitionPath(folders, first[1])))) return [...words];
  return [second[1], ...words.toSpliced(second[0], 1)];
}
