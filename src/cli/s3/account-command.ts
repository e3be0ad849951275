/** What `ostraka user`, `group`, `role`, `policy` and `key` share. */
import { Option, type Command } from 'commander';
import type { MissingReport } from '../../admin/accounts/reports.js';
import type { UserChange } from '../../admin/accounts/users.js';
import type { ControlRequest } from '../../admin/operations.js';
import { allPages } from '../../admin/paging.js';
import type { Context } from '../shared/context.js';
import type { Output } from '../shared/output.js';
import { withPool } from '../shared/with-pool.js';
import { parseOwner, type OwnerArguments } from './common.js';

/**
 * Adds a sub-command whose first argument is the pool.
 * @param examples the arguments after the pool, for each example in the help
 * @param help the paragraphs before the examples
 */
export function poolCommand(parent: Command, name: string, description: string, examples: readonly string[], help = ''): Command {
  const lines = examples.map((rest) => `  ostraka ${parent.name()} ${name} photos ${rest}`.trimEnd());
  return parent
    .command(name)
    .description(description)
    .argument('<NAME>', 'the pool')
    .option('--json', 'print JSON')
    .addHelpText('after', `${help}\nExample:\n${lines.join('\n')}\n`);
}

/** Sends one request, and prints its answer if `--json` was given. */
export async function send<T extends object>(context: Context, pool: string, request: ControlRequest): Promise<T> {
  const quiet = request.verb.endsWith('-show');
  const answer = (await withPool(context, pool, request.verb.replace('-', ' '), (client) => client.request(request), { quiet })) as T;
  context.output.result({ pool, ...answer });
  return answer;
}

export function fetchAll<T>(context: Context, pool: string, noun: 'user' | 'group' | 'role' | 'policy' | 'key'): Promise<T[]> {
  return withPool(context, pool, `${noun} list`, (client) => allPages(client, `${noun}-list`) as Promise<T[]>, { quiet: true });
}

/** The names of policies and groups contain no commas, so one word may list several. */
export const splitNames = (word: string): string[] => word.split(',').map((name) => name.trim());

/** Returns an option that may be repeated, and collects names. */
export function namesOption(flags: string, description: string): Option {
  const split = /<(POLICY|GROUP)>/.test(flags) ? splitNames : (word: string) => [word];
  return new Option(flags, `${description}; may be repeated`).argParser((word, before: string[] | undefined) => [
    ...(before ?? []),
    ...split(word),
  ]);
}

export interface UserArguments extends OwnerArguments {
  readonly admin?: boolean;
  readonly policy?: string[];
  readonly group?: string[];
  readonly reuseName?: boolean;
}

export const REUSE_NAME = [
  '--reuse-name',
  'use the name of a deleted user, with the access that ACLs and policies give that name',
] as const;

export function addUserOptions(command: Command): Command {
  return command
    .addOption(namesOption('--policy <POLICY>', 'attach this policy to the user'))
    .addOption(namesOption('--group <GROUP>', 'add the user to this group'))
    .option('--admin', 'attach the policy "admin", which allows everything')
    .option('--no-admin', 'detach it; a user with no other policy or group then gets own-buckets')
    .option('--uid <NUMBER>', 'the owner of the files that the user stores')
    .option('--gid <NUMBER>', 'the group of those files');
}

export function parseUserOptions(options: UserArguments): UserChange {
  return { admin: options.admin, policies: options.policy, groups: options.group, ...parseOwner(options) };
}

export const formatNames = (names: readonly string[]): string => (names.length === 0 ? '-' : names.join(', '));

/** @param holder such as `user "alice"` */
export function warnOfMissing(output: Output, holder: string, { missing_groups: groups, missing_policies: policies }: MissingReport): void {
  const warn = (kind: string, name: string, undo: string): void => {
    output.warning(`the ${holder} is refused everything, because the ${kind} "${name}" is missing; create it again, or use "${undo}"`);
  };
  for (const name of groups) warn('group', name, 'ostraka group remove');
  for (const name of policies) warn('policy', name, 'ostraka policy detach');
}
