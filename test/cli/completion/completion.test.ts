/**
 * Tests completion in the real shells. bash and zsh get keystrokes on a terminal, and fish is asked for its
 * completions.
 */
import t from 'tap';
import { chmod, writeFile } from 'node:fs/promises';
import { Argument, Command, Option } from 'commander';
import { completionScript, type Shell } from '../../../src/cli/completion/scripts.js';
import { shellWord } from '../../../src/cli/shared/shell-word.js';
import { mainProgram } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { longOnly } from '../../support/tier.js';
import { Place } from '../place.js';

/** What is typed after the command's name, and what the last word becomes. */
type Cases = readonly (readonly [typed: string, completed: string])[];

const REAL: Cases = [
  ['scr', 'scrub'],
  ['disk rep', 'replace'],
  ['help reb', 'rebalance'],
  ['mount-h', 'mount-h'],
  ['scrub photos --wat', '--watch'],
  ['scrub ph', 'photos'],
  ['scrub --rate 5M --watch ph', 'photos'],
  ['scrub --rate=5M ph', 'photos'],
  ['scrub --rate ph', 'ph'],
  ['scrub -- ph', 'photos'],
  ['scrub dis', 'dis'],
  ['disk list mu', 'music'],
  ['init ph', 'ph'],
  ['init new --disk disks/a disks/b mn', 'mnt/'],
  ['init new --disk disks/a --code mn', 'mn'],
  ['mount photos mn', 'mnt/'],
  ['mount photos exp', 'exp'],
  ['mount photos two', 'two words/'],
  ['mount photos mnt --binding fu', 'fuse-native'],
  ['mount photos mnt --binding=ch', '--binding=channel'],
  ['mount photos mnt -o ro,allow_o', 'ro,allow_other'],
  ['mount photos mnt -o binding=ch', 'binding=channel'],
  ['unmount ph', 'photos'],
  ['unmount mn', 'mnt/'],
  ['index import photos exp', 'export.bin'],
  ['recover photos --from-index-backup lat', 'latest'],
  ['recover photos --from-index-backup=exp', '--from-index-backup=export.bin'],
  ['settings photos durability=close commit-i', 'commit-interval'],
  ['completion z', 'zsh'],
];

/**
 * A command with definitions that the real one may lack, and with descriptions that a shell would interpret if they
 * were not quoted.
 */
function invented(): Command {
  const program = new Command('ostraka');
  program
    .command('polish')
    .alias('buff')
    .description('it\'s "$(touch ran)" `touch ran` [a]: \\')
    .addArgument(new Argument('<GRADE>').choices(['coarse', 'fine']))
    .addOption(new Option('-c, --cloth <CLOTH>', "$HOME's").choices(['linen', 'wool']))
    .addOption(new Option('--secret').hideHelp());
  return program;
}

const INVENTED: Cases = [
  ['pol', 'polish'],
  ['bu', 'buff'],
  ['buff fi', 'fine'],
  ['polish -c w', 'wool'],
  ['polish -c wool co', 'coarse'],
  ['polish --cl', '--cloth'],
  ['polish --sec', '--sec'],
];

const place = await Place.create(t);
await place.folders('bin', 'config', 'cwd/disks/a', 'cwd/disks/b', 'cwd/mnt', 'cwd/two words');
for (const file of ['config/photos.json', 'config/music.json', 'cwd/export.bin']) await writeFile(place.at(file), '');
await writeFile(
  place.at('bin/ostraka'),
  `#!/bin/sh\nexec ${shellWord(process.execPath)} ${shellWord(mainProgram)} "$@"\n`,
);
await chmod(place.at('bin/ostraka'), 0o755);
const options = {
  cwd: place.at('cwd'),
  env: {
    ...place.env,
    PATH: `${place.at('bin')}:${process.env.PATH ?? ''}`,
    HOME: place.root,
    TERM: 'dumb',
    SHELL: '/bin/sh',
  },
};

/**
 * Types each line and a tab. Ctrl-A then moves to the line's start, to put a function there that records the last word.
 */
async function typeInto(shell: string, setUp: string, cases: Cases): Promise<string[]> {
  const record = 'record() { printf "%s\\n" "${@: -1}" >>../results; }';
  const keys = [': >../results', record, setUp, ...cases.map(([typed]) => `ostraka ${typed}\t\x01record `), 'exit'];
  await writeFile(place.at('keys'), `${keys.join('\n')}\n`);
  const { stdout } = await run(
    'sh',
    ['-c', `script -qec '${shell}' /dev/null <../keys >../screen; cat ../results`],
    options,
  );
  return stdout.trimEnd().split('\n');
}

async function askFish(cases: Cases): Promise<string[]> {
  const words: string[] = [];
  for (const [typed] of cases) {
    const { stdout, stderr } = await run(
      'fish',
      ['--no-config', '-c', 'source ../script; complete -C "ostraka $argv"', typed],
      options,
    );
    const last = typed.split(' ').at(-1) ?? '';
    // fish also lists the words that contain what was typed, but inserts one that starts with it.
    const offered = stdout.split('\n').flatMap((line) => (line.startsWith(last) ? line.split('\t', 1) : []));
    words.push(stderr + (offered.join(' ') || last));
  }
  return words;
}

const complete: Readonly<Record<Shell, (cases: Cases) => Promise<string[]>>> = {
  bash: (cases) => typeInto('bash --norc -i', 'source ../script', cases),
  zsh: (cases) =>
    typeInto(
      'zsh -f -i',
      'bindkey -e; setopt no_auto_remove_slash; autoload compinit; compinit -uD; source ../script',
      cases,
    ),
  fish: askFish,
};

for (const shell of ['bash', 'zsh', 'fish'] as const) {
  t.test(shell, { skip: shell !== 'bash' && longOnly }, async (t) => {
    const check = async (script: string, cases: Cases): Promise<void> => {
      await writeFile(place.at('script'), script);
      const words = await complete[shell](cases);
      t.same(
        cases.map(([typed], i) => [typed, words[i]]),
        cases,
      );
    };
    await check((await place.ostraka(['completion', shell])).stdout, REAL);
    await check(completionScript(invented(), shell), INVENTED);
    t.notOk((await place.content()).has('/cwd/ran'), 'descriptions stay text');
  });
}

t.test('zsh loads the script from its function path', { skip: longOnly }, async (t) => {
  await place.folders('functions');
  await writeFile(place.at('functions/_ostraka'), completionScript(invented(), 'zsh'));
  const setUp = `bindkey -e; fpath+=(${place.at('functions')}); autoload compinit; compinit -uD`;
  t.same(await typeInto('zsh -f -i', setUp, INVENTED.slice(0, 2)), ['polish', 'buff']);
});

t.test('a missing or unknown shell is refused', async (t) => {
  for (const args of [[], ['csh']]) {
    t.match(await place.ostraka(['completion', ...args]), { code: 2, stderr: /bash, zsh, fish/ });
  }
});
