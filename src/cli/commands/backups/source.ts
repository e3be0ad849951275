/**
 * Finds the backup that a reading command is given: an address, or the name of a pool's backup. The name may follow
 * `--from` or the pool, and on a machine with one pool that can be left out.
 */
import type { AnswerOf } from '../../../admin/operations.js';
import { normaliseDestination } from '../../../copies/backup/destinations/open-destination.js';
import { definedPools } from '../../../pool/config/pool-definition.js';
import { foldersOfPool } from '../../../pool/config/state-on-disks.js';
import { type CommandSession, createSession } from '../../shared/command.js';
import { KEY_FILE } from './places.js';

/** The name of a backup has no colon and no slash, and is no relative path. */
export const isBackupName = (text: string): boolean => !/[:/]|^\.\.?$/.test(text);

/** Returns a name as it is, and an address in its normal form. */
export const parseBackupSource = (text: string): string => (isBackupName(text) ? text : normaliseDestination(text));

/** The options that name a backup by its address and its key file, or by its name. */
export const FROM_BACKUP = {
  '--from <ADDRESS>': {
    about: 'an ssh:// or s3:// address, the path of a directory, or the name of a backup',
    parse: parseBackupSource,
  },
  ...KEY_FILE,
} as const;

/** Declares the arguments of such a command. @param own describes the one that follows the pool and the backup */
export const sourceArguments = (own?: string) =>
  ({
    '[WORDS...]': {
      about: `POOL BACKUP, or what --from leaves open of them${own === undefined ? '' : `; then ${own}`}`,
      inPool: true,
    },
  }) as const;

export interface BackupSource {
  readonly address: string;
  /** What the pool knows of the backup, if that was given by its name. */
  readonly known?: AnswerOf<'backup-access'>;
  /** The command's own argument. */
  readonly operand: string | undefined;
}

/** Returns the pool that a command line means if it names none. */
export async function onlyPool({ folders, usage }: CommandSession): Promise<string> {
  const [only, other] = await definedPools(folders);
  if (only !== undefined && other === undefined) return only;
  return usage('give the pool that has this backup, or after --from an address such as ./DIR');
}

/** Takes the pool from the words, unless it was left out. */
async function takePool(session: CommandSession, words: string[], operands: number): Promise<string> {
  const pools = await definedPools(session.folders);
  const [first] = words;
  if (first === undefined || (words.length <= operands && !pools.includes(first))) return onlyPool(session);
  words.shift();
  return first;
}

/** @param operands the number of arguments that the command has of its own */
export async function findBackupSource(
  session: CommandSession,
  given: { readonly from: string | undefined; readonly words: readonly string[] },
  operands: 0 | 1,
): Promise<BackupSource> {
  const { from } = given;
  const words = [...given.words];
  const operand = (): string | undefined => {
    if (words.length > operands) session.usage(`too many arguments for '${session.title}'`);
    return words[0];
  };
  if (from !== undefined && !isBackupName(from)) return { address: from, operand: operand() };

  const pool = from === undefined ? words.shift() : await takePool(session, words, operands);
  const name = from ?? words.shift();
  if (pool === undefined || name === undefined) {
    return session.usage("give a pool and its backup, or the option '--from <ADDRESS>'");
  }
  const own = operand();
  const folders = await foldersOfPool(session.folders, pool);
  const known = await createSession({ ...session, pool, folders }).send({ verb: 'backup-access', name });
  return { address: known.whole ?? known.access.address, known, operand: own };
}
