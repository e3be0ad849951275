/** Walks all commands, and checks that none drops a value or lacks a way to change one setting (I20). */
import { homedir } from 'node:os';
import { Command, type Option } from 'commander';
import t from 'tap';
import { refuse } from '../../src/base/errors.js';
import { buildProgram } from '../../src/cli/program.js';
import { command, listDeclaredParameters } from '../../src/cli/shared/command.js';
import { Output } from '../../src/cli/shared/output.js';
import { forEach, type Takes } from '../../src/cli/shared/parameters.js';
import { resolveUserFolders } from '../../src/pool/config/folders.js';

const folders = resolveUserFolders({}, 0);
const silent = { write: () => true };
const program = await buildProgram({ folders, output: new Output(silent, silent) });
const leavesOf = (parent: Command): Command[] =>
  parent.commands.length === 0 ? [parent] : parent.commands.flatMap(leavesOf);
const titleOf = (each: Command): string =>
  each.parent?.parent ? `${titleOf(each.parent)} ${each.name()}` : each.name();
const commands = new Map(leavesOf(program).map((each) => [titleOf(each), each]));

/** Runs a command that has these options, and returns what its action got. */
async function probe(takes: Takes, words: readonly string[]) {
  const seen = { got: '', said: '', printed: '' };
  const sink = (field: 'said' | 'printed') => ({
    write: (text: string) => {
      seen[field] += text;
      return true;
    },
  });
  const parent = new Command().exitOverride().configureOutput({ writeErr: sink('said').write });
  const declared = command('probe', '', { takes }).action(async ({ output }, given) => {
    seen.got += JSON.stringify(given, (_, value: unknown) => (value instanceof Map ? [...value] : value));
    if (Object.values(given).includes('missing')) refuse('ENOENT', 'it is missing');
    output.result(given);
  });
  declared(parent, { folders, output: new Output(sink('printed'), sink('said')) });
  await parent.parseAsync(['probe', ...words], { from: 'user' }).catch((error: Error) => (seen.said += error.message));
  return seen;
}

/** Gives one option of a real command these values, without the conversion of each value. */
function probeOption(of: Command, { flags, long, short }: Option, ...values: string[]) {
  const flag = long ?? short ?? '';
  const declared = Object.entries(listDeclaredParameters(of).find(({ name }) => name === flag) ?? { about: '' });
  const kept = declared.filter(([field]) => ['about', 'collect', 'repetition', 'inPool'].includes(field));
  const takes = { [flags]: Object.fromEntries(kept) } as unknown as Takes;
  return probe(
    takes,
    values.flatMap((value) => [flag, value]),
  );
}

/** These options name things, so a warning is not enough. */
const NAMING =
  /^--(path|prefix|suffix|tag|mail|webhook|webhook-file|command|keep|bucket|user|role|group|policy|disks?|witness|event|scope)$/;
/** Here the same word sets a value of which there is only one. */
const SETTINGS = [
  'bucket set --policy',
  'disk add --group',
  'disk replace --group',
  'share --user',
  'console password --user',
];

t.test('every option of every command', async (t) => {
  const faults: string[] = [];
  let count = 0;
  for (const [title, each] of commands) {
    for (const option of each.options.filter(({ required }) => required)) {
      const name = `${title} ${option.long ?? option.short}`;
      count++;
      const { got, said } = await probeOption(each, option, 'one=1', 'two=2');
      const addsUp = got.includes('one') && got.includes('two') && said === '';
      const isRefused = got === '' && said.includes('takes only one');
      const isReported = got.includes('two') && said.includes('only its last value counts');
      const namesThings = NAMING.test(option.long ?? '') && !SETTINGS.includes(name);
      if (!addsUp && !isRefused && (namesThings || !isReported)) faults.push(`${name} drops a value`);

      if (!/FILE|DIR|PATH/.test(option.flags)) continue;
      const home = await probeOption(each, option, '~/x');
      if (!home.got.includes(`${homedir()}/x`)) faults.push(`${name} does not expand ~`);
      const latin1 = await probeOption(each, option, 'B\udce4r');
      if (!/udce4|not UTF-8/.test(latin1.got + latin1.said)) faults.push(`${name} loses a byte`);
    }
  }
  t.ok(count > 500, 'the walk finds the options');
  t.same(faults, []);
});

t.test('an option and its opposite', async (t) => {
  const { said } = await probe({ '--private': '', '--no-private': '' }, ['--private', '--no-private']);
  t.match(said, '--private and --no-private contradict each other');
});

t.test('a failure for one value does not stop the others', async (t) => {
  const { printed } = await probe({ '--user <USER>': forEach('') }, [
    '--user=a',
    '--user=missing',
    '--user=b',
    '--json',
  ]);
  const { exitCode } = process;
  process.exitCode = undefined;
  t.equal(exitCode, 3);
  t.match(JSON.parse(printed), [{ user: 'a' }, { user: 'b' }]);
});

/** For each command that defines something: the one that changes it, and the options that are no settings of it. */
const CHANGED_BY: Record<string, readonly [string, ...string[]]> = {
  'alert add': ['alert set'],
  'backup add': ['backup set', '--backup-key-file', '--unencrypted', '--replace', '--no-restore'],
  'bucket create': ['bucket set', '--path'],
  'class define': ['class define'],
  'console enable': ['console set'],
  'lifecycle set': ['lifecycle change', '--file'],
  'notification add': ['notification change', '--id'],
  'replication add': ['replication change', '--id'],
  'role create': ['role set'],
  's3 enable': ['s3 set'],
  'sso add': ['sso set', '--issuer'],
  'target add': ['target set', '--replace'],
  'user create': ['user set', '--reuse-name'],
  'website enable': ['website set-server'],
  'website set': ['website change', '--file'],
};
/** A key or token is replaced by a new one. The others have a command for each change, or are one document. */
const WITHOUT_SETTINGS = /^(key|token|group|policy|snapshot|disk|cluster) |^user enable/;

t.test('every setting can be changed alone', async (t) => {
  const defining = [...commands.keys()].filter((title) => / (add|create|enable|define)$/.test(title));
  t.same(
    defining.filter((title) => !(title in CHANGED_BY) && !WITHOUT_SETTINGS.test(title)),
    [],
  );
  for (const [title, [changer, ...fixed]] of Object.entries(CHANGED_BY)) {
    const options = commands.get(changer)?.options ?? [];
    const flags = [...fixed, ...options.map(({ long }) => long)];
    const lacking = commands.get(title)?.options.filter(({ long }) => !flags.includes(long));
    const forced = options.filter(({ mandatory, defaultValue }) => mandatory || defaultValue !== undefined);
    t.same([lacking?.map(({ long }) => long), forced.map(({ long }) => long)], [[], []], changer);
  }
});
