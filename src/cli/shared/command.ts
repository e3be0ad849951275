/**
 * Turns the declaration of a command into a part of commander's tree, and gives the command what it needs when it runs.
 */
import { Argument, Option, type Command } from 'commander';
import type { RequestFields } from '../../admin/api/operation.js';
import type { Requester } from '../../admin/operations.js';
import { refuse } from '../../base/errors.js';
import { hasRawBytes } from '../../base/printable.js';
import { findDefinition, isPoolName } from '../../pool/config/pool-definition.js';
import { foldersOfPool } from '../../pool/config/state-on-disks.js';
import type { CommandContext } from './context.js';
import { failsCheck } from './exit-codes.js';
import type { Output } from './output.js';
import type { ClusterName, Given, CommandParameter, Takes } from './parameters.js';
import { type Cluster, firstPartition, resolveReach, scopedClient } from './partitions.js';
import { resolveArguments } from './pool-arguments.js';
import { runInTurns, splitIntoTurns, watchOptions } from './repetitions.js';
import { expandHome, takesPath } from '../input/typed-paths.js';
import { type PoolWork, type WithPoolOptions, withPool } from './with-pool.js';

/** The context of a running command. Its functions reach the pool that the command's argument names. */
export interface CommandSession extends CommandContext {
  /** The session itself, for a command that takes it apart. */
  readonly context: CommandSession;
  /** The name of the pool. Empty if the command names no pool. */
  readonly pool: string;
  /** The command line names partition 0 of a cluster, whose pool has the name of the cluster. */
  readonly namesFirstPartition?: boolean;
  /** In a cluster: which partitions a definition concerns, unless the daemon decides that. */
  readonly partitions?: 'all' | 'one' | undefined;
  /** The cluster, if the command covers all its partitions. `forPartitions` then reaches them. */
  readonly whole?: Cluster | undefined;
  /** The only partitions that `forPartitions` reaches, because the command's path lies in them. */
  readonly onlyPartitions?: readonly number[];
  /** While such a command shows the answer of one partition: that partition, and what differs in its request. */
  readonly part?: { readonly partition: number; readonly fields?: RequestFields | undefined };
  /** While a command runs for one value of an option after another: which run this is. */
  readonly turn?: { readonly isFirst: boolean; readonly isLast: boolean; readonly all: Invocation['turns'] };
  /** The command's full name, such as "disk add". */
  readonly title: string;
  /** The verb as it was typed, which may be an alias. */
  readonly typedVerb: string | undefined;
  /** Ends the command with a usage error. */
  readonly usage: (message: string) => never;
  readonly open: <T>(work: PoolWork<T>, options?: WithPoolOptions) => Promise<T>;
  /** Works like `open`, for work that changes nothing. */
  readonly read: <T>(work: PoolWork<T>) => Promise<T>;
  /** Sends a single request. The table of operations decides whether a closed pool is opened read-only for it. */
  readonly send: Requester;
  /** Works like `send`, and prints the pool's name and the answer if `--json` was given. */
  readonly ask: Requester;
}

export interface Help {
  /** The text after the options. It may have an "Example:" of its own. */
  readonly help?: string;
  /** The words after the command's name, for each example. Without any, the example names only a pool. */
  readonly examples?: readonly string[];
}

interface Declaration<T extends Takes> extends Help {
  /** The arguments in their order, and the options. `--json`, `--key-file` and `--endpoint` are added. */
  readonly takes: T;
  readonly clusterName?: ClusterName;
}

type Action<T extends Takes> = (session: CommandSession, given: Given<T>) => Promise<unknown>;

/** Adds a command to its parent. */
export type Declared = (parent: Command, context: CommandContext, hidden?: boolean) => Command;

/**
 * The verbs that never open a pool. They accept `--key-file`, so that a script can pass it to all verbs, but their help
 * omits it.
 */
const VERBS_WITHOUT_KEY = [
  'unmount',
  'restart',
  'status',
  'list',
  'iostat',
  'sync',
  'demo',
  'events',
  'alert',
  'install-helper',
  'completion',
  'server-health',
  'systemd uninstall',
];
const NEEDS_NO_KEY = new RegExp(`^(${VERBS_WITHOUT_KEY.join('|')})\\b`);

/** Returns the words that name a command, without "ostraka". */
function titleOf(command: Command): string {
  const { parent } = command;
  return parent?.parent ? `${titleOf(parent)} ${command.name()}` : command.name();
}

/** @param names the name and its aliases, separated by bars */
function addCommand(parent: Command, names: string, description: string, about: Help, hidden = false): Command {
  const [name = '', ...aliases] = names.split('|');
  const added = parent.command(name, { hidden }).aliases(aliases).description(description);

  const parts = about.help === undefined ? [] : [about.help.trim()];
  const helpHasExample = /^Example/m.test(about.help ?? '');
  if (about.examples !== undefined || !helpHasExample) {
    const examples = about.examples ?? ['photos'];
    const lines = examples.map((words) => `  ostraka ${titleOf(added)} ${words}`.trimEnd());
    parts.push(`Example:\n${lines.join('\n')}`);
  }
  return added.addHelpText('after', `\n${parts.join('\n\n')}\n`);
}

/** Declares a command that has sub-commands. */
export const noun = (name: string, description: string, help: Help) => ({
  of:
    (commands: readonly Declared[]): Declared =>
    (parent, context) => {
      const added = addCommand(parent, name, description, help).addOption(new Option('--endpoint <URL>').hideHelp());
      watchOptions(added);
      for (const add of commands) add(added, context);
      return added;
    },
});

/** Returns the name under which an action gets the value of an argument or an option. */
export function valueKey(spelling: string): string {
  if (spelling.startsWith('-')) return new Option(spelling).attributeName();
  const placeholder = /\w+/.exec(spelling)?.[0] ?? '';
  return placeholder === 'NAME' ? 'pool' : placeholder.toLowerCase();
}

/** Adds an argument or an option, and returns the name of its value. */
function addParameter(
  to: Command,
  spelling: string,
  { about, collect, convert, choices, required, conflicts = [], ...rest }: CommandParameter,
): string {
  const added = spelling.startsWith('-') ? new Option(spelling, about) : new Argument(spelling, about);
  if (rest.default !== undefined) added.default(rest.default);
  if (choices !== undefined) added.choices(choices);
  if (added instanceof Argument) {
    to.addArgument(added);
    return valueKey(spelling);
  }
  if (collect !== undefined) added.argParser((text, earlier) => collect(text, earlier as never));
  if (convert !== undefined) added.argParser(convert);
  to.addOption(added.makeOptionMandatory(required === true).conflicts([...conflicts]));
  return added.attributeName();
}

const declaredParameters = new WeakMap<Command, readonly Added[]>();

export const listDeclaredParameters = (command: Command): readonly Added[] => declaredParameters.get(command) ?? [];

function declaring(worksRemotely: boolean) {
  return <const T extends Takes>(
    names: string,
    description: string,
    { takes, clusterName: declared, ...help }: Declaration<T>,
  ) => ({
    action:
      (run: Action<T>): Declared =>
      (parent, context, hidden) => {
        const added = addCommand(parent, names, description, help, hidden);
        const parameters = addParameters(added, takes, worksRemotely);
        declaredParameters.set(added, parameters);
        watchOptions(added);
        return added.action(async () => {
          const invocation = await begin(context, added, parameters, worksRemotely);
          const overriding = parameters.find(
            (each) => each.clusterName !== undefined && added.getOptionValue(each.key) !== undefined,
          );
          const meaning = overriding?.clusterName ?? declared;
          await runTurns(run, invocation, meaning).finally(() => context.output.endProgress());
        });
      },
  });
}

/** A command line that was checked and converted. */
interface Invocation {
  readonly session: CommandSession;
  /** The values for each run. There are several only if an option with `repetition: 'each'` was repeated. */
  readonly turns: readonly Record<string, unknown>[];
  /** False for `NAME.0`. Undefined if the command names no pool, or the store of a host. */
  readonly isPlainName: boolean | undefined;
}

function runTurns<T extends Takes>(
  action: Action<T>,
  invocation: Invocation,
  meaning: ClusterName | undefined,
): Promise<unknown> {
  const { session, turns } = invocation;
  let latest = session;
  const runs = turns.map((given) => (output: Output) => {
    const turn = { isFirst: given === turns[0], isLast: given === turns.at(-1), all: turns };
    latest = createSession({ ...latest, output, turn });
    return runAction(action, latest, given, invocation, meaning);
  });
  return runInTurns(session.output, runs);
}

async function runAction<T extends Takes>(
  action: Action<T>,
  session: CommandSession,
  given: Record<string, unknown>,
  { isPlainName }: Invocation,
  meaning: ClusterName | undefined,
): Promise<unknown> {
  const takesCluster = isPlainName !== undefined && meaning !== undefined && meaning !== 'first';
  const reach = takesCluster
    ? await resolveReach(session, meaning, isPlainName).catch(failsCheck(given.check === true))
    : {};
  const own = createSession({ ...session, ...reach });
  return action(own, given as Given<T>).finally(() => {
    // The next run must not ask for the key again.
    if (own.unlocked !== undefined) session.unlocked = own.unlocked;
  });
}

function addParameters(to: Command, takes: Takes, worksRemotely: boolean): Added[] {
  const parameters = Object.entries(takes).map(([spelling, each]) => {
    const parameter: CommandParameter = typeof each === 'string' ? { about: each } : each;
    return {
      ...parameter,
      name: spelling.replace(/^(-\w, )?(\S+).*/, '$2'),
      isPath: takesPath(spelling),
      key: addParameter(to, spelling, parameter),
    };
  });
  const addUnlessOwn = (flags: string, about: string, hides: boolean): void => {
    if (!parameters.some(({ name }) => name === flags.split(' ')[0])) {
      to.addOption(new Option(flags, about).hideHelp(hides));
    }
  };
  addUnlessOwn('--json', 'print JSON', false);
  addUnlessOwn('--key-file <FILE>', KEY_FILE_HELP, NEEDS_NO_KEY.test(titleOf(to)));
  addUnlessOwn('--endpoint <URL>', 'administer another machine', !worksRemotely);
  // commander fills the arguments from the left, so `begin` looks for missing ones if the optional pool comes first.
  if ('[POOL]' in takes) {
    // Setting the usage line first keeps the arguments marked as required in the help.
    to.usage(to.usage());
    for (const argument of to.registeredArguments) argument.argOptional();
  }
  return parameters;
}

const KEY_FILE_HELP = 'unlock an encrypted pool with the key or passphrase in this file; - means standard input';

/** Declares a command that works only on this machine, and refuses `--endpoint`. */
export const command = declaring(false);
/** Declares a command that also works with `--endpoint`. It must respect `CommandContext.remote`. */
export const remoteCommand = declaring(true);

interface Added extends CommandParameter {
  /** As it is typed, such as `--dry-run` or `<USER>`. */
  readonly name: string;
  /** The name of its value, such as `dryRun`. */
  readonly key: string;
  readonly isPath: boolean;
}

interface Options {
  readonly json?: true;
  readonly keyFile?: string;
  readonly endpoint?: string;
  readonly [key: string]: unknown;
}

const isPositional = ({ name }: Added): boolean => !name.startsWith('-');

/**
 * Moves the values of a command that begins with `[POOL]` to their places. If the pool was left out, commander has put
 * each value one place too far to the left.
 */
function alignArguments(
  values: unknown[],
  parameters: readonly Added[],
  options: Options,
  isRemote: boolean,
  usage: CommandSession['usage'],
): void {
  const replacingPath = parameters.find(({ replacesPath, key }) => replacesPath === true && options[key] !== undefined);
  if (replacingPath !== undefined) {
    const path = options.pool === undefined ? values[1] : values[0];
    if (path !== undefined) usage(`with ${replacingPath.name}, give only the pool, and no path`);
    values[0] ??= options.pool;
    if (values[0] === undefined) usage("missing required argument 'POOL'");
    return;
  }

  const positional = parameters.filter(isPositional);
  if (positional[0]?.name !== '[POOL]') return;
  if (values.at(-1) === undefined) values.unshift(options.pool);
  else if (options.pool !== undefined) usage('give the pool either as an argument or with --pool');
  values.length = positional.length;

  const missing = positional.find((_, place) => place > 0 && values[place] === undefined);
  if (missing !== undefined) usage(`missing required argument '${missing.name.slice(1, -1)}'`);
  if (isRemote && values[0] === undefined) usage('with --endpoint, give the pool and a path from its root');
}

function refuseLocalOptions(
  parameters: readonly Added[],
  options: Options,
  usage: CommandSession['usage'],
  what = '--endpoint',
): void {
  const refused = parameters.find(({ local, key }) => local === true && options[key] !== undefined);
  if (refused !== undefined) usage(`option '${refused.name}' cannot be used with ${what}`);
  if (options.keyFile !== undefined) usage(`option '--key-file' cannot be used with ${what}`);
}

async function connectRemote(
  { output }: CommandContext,
  endpoint: string | undefined,
): Promise<CommandContext['remote']> {
  if (endpoint === undefined) return undefined;
  const { remotePools } = await import('./remote.js');
  return remotePools(output, endpoint);
}

/** Returns the way to the store of a host, if the pool's name has the form CLUSTER@HOST. */
async function hostStoreOf(
  context: CommandContext,
  endpoint: string | undefined,
  pool: unknown,
): Promise<CommandContext['remote']> {
  const [cluster = '', host = '', more] = typeof pool === 'string' ? pool.split('@') : [];
  if (more !== undefined || !isPoolName(cluster) || !isPoolName(host)) return undefined;
  // A mount point may have such a name too.
  const definition = endpoint === undefined ? await findDefinition(context.folders, cluster) : undefined;
  if (endpoint === undefined && definition?.cluster === undefined) return undefined;
  const { storeClient } = await import('./host-store.js');
  const node = { ...context, remote: await connectRemote(context, endpoint) };
  return () => storeClient(node, cluster, host);
}

/** Expands `~` in a path. @throws OperatingError EINVAL for bytes that Node would replace, and so name another file */
function readValue(parameter: Pick<Added, 'name' | 'isPath' | 'inPool'>, value: unknown): unknown {
  const { name, isPath, inPool } = parameter;
  if (Array.isArray(value)) return value.map((each) => readValue(parameter, each));
  if (typeof value !== 'string') return value;
  if (!inPool && hasRawBytes(value)) {
    const hint = isPath ? 'Rename it, or name a symbolic link to it.' : "Check the terminal's encoding.";
    refuse('EINVAL', `the value of ${name} is not UTF-8`, hint);
  }
  return isPath ? expandHome(value) : value;
}

/** Returns the converted options and arguments by their keys. */
function parseValues(
  parameters: readonly Added[],
  options: Options,
  values: readonly unknown[],
): Record<string, unknown> {
  const raw: Record<string, unknown> = { ...options };
  for (const [place, { key }] of parameters.filter(isPositional).entries()) raw[key] = values[place];

  const given = { ...raw };
  for (const parameter of parameters) {
    const { key, name, parse } = parameter;
    // `--no-policy` shares the value of `--policy`.
    if (raw[key] === undefined || name.startsWith('--no-')) continue;
    const value = readValue(parameter, raw[key]);
    given[key] = parse === undefined ? value : parse(value as never, name);
  }
  return given;
}

/** Checks and converts the command line. A command that refuses `--endpoint` has touched nothing by then. */
async function begin(
  context: CommandContext,
  chosen: Command,
  parameters: readonly Added[],
  worksRemotely: boolean,
): Promise<Invocation> {
  const usage = (message: string): never => chosen.error(`error: ${message}`);
  const title = titleOf(chosen);
  const values = chosen.processedArgs as unknown[];
  const options = chosen.optsWithGlobals<Options>();
  context.output.wantsJson = options.json === true;
  const combinations = splitIntoTurns(chosen, parameters, context.output, usage);
  const keyFile = readValue({ name: '--key-file', isPath: true }, options.keyFile) as string | undefined;

  // The `--endpoint` after "share" is an option of that command, and names no other machine.
  const trailing = parameters.some(({ key }) => key === 'endpoint') ? undefined : options.endpoint;
  const endpoint = context.endpoint ?? trailing;
  if (context.endpoint !== undefined && trailing !== undefined) usage("option '--endpoint <URL>' is given twice");
  alignArguments(values, parameters, options, endpoint !== undefined, usage);
  if (endpoint !== undefined) {
    if (!worksRemotely) usage(`"ostraka ${title}" works only on the pool's own machine, and not with --endpoint`);
    refuseLocalOptions(parameters, options, usage);
  }

  const positional = parameters.filter(isPositional);
  for (const [place, parameter] of positional.entries()) values[place] = readValue(parameter, values[place]);
  const poolPlace = positional.findIndex(({ key }) => key === 'pool');
  const typedPool = values[poolPlace];
  const store = await hostStoreOf(context, endpoint, typedPool);
  if (store !== undefined) {
    if (!worksRemotely) {
      usage(`this does not work on the store of a host, as ${String(typedPool)} is`);
    }
    refuseLocalOptions(parameters, options, usage, 'the store of a host');
  }
  const mayBeFirstPartition = store === undefined && typeof typedPool === 'string' && typedPool.endsWith('.0');
  let remote = mayBeFirstPartition ? await connectRemote(context, endpoint) : undefined;
  const clusterOfFirst = await firstPartition({ ...context, remote }, title, typedPool);
  if (clusterOfFirst !== undefined) values[poolPlace] = clusterOfFirst;
  const isLocal = endpoint === undefined && store === undefined;
  const mount = isLocal ? await resolveArguments(context, chosen) : undefined;
  const turns = combinations.map((own) => parseValues(parameters, { ...options, ...own }, values));
  const [given = {}] = turns;

  remote ??= store ?? (await connectRemote(context, endpoint));
  const pool = typeof given.pool === 'string' ? given.pool : '';
  const folders = remote === undefined && pool !== '' ? await foldersOfPool(context.folders, pool) : context.folders;
  const typedVerb = chosen.parent?.args[0];
  const isClusterMount = mount?.cluster?.isWhole === true;
  const namesFirstPartition = clusterOfFirst !== undefined || (mount?.cluster?.partition === 0 && !isClusterMount);
  const named = { pool, namesFirstPartition, title, typedVerb };
  const session = createSession({ ...context, ...named, folders, remote, keyFile, usage });

  const namesPool = store === undefined && pool !== '';
  return { session, turns, isPlainName: namesPool ? typedPool === pool || isClusterMount : undefined };
}

export function createSession(
  fields: Omit<CommandSession, 'context' | 'open' | 'read' | 'send' | 'ask'>,
): CommandSession {
  const { pool, title, output, partitions } = fields;
  const session: CommandSession = {
    ...fields,
    get context() {
      return session;
    },
    open(work, how) {
      const scopedWork: typeof work = async (client, opened) => {
        const scoped = partitions === undefined ? client : await scopedClient(client, partitions);
        return work(scoped, opened);
      };
      return withPool(session, pool, title, scopedWork, how);
    },
    read: (work) => session.open(work, { quiet: true }),
    send: (request) => session.open((client) => client.request(request), { quiet: request }),
    async ask(request) {
      const answer = await session.send(request);
      output.result(Object.assign({ pool }, answer));
      return answer;
    },
  };
  return session;
}
