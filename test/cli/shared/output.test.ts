/** Tests that the command's output is safe on a terminal, fits its width and names JSON fields in one style. */
import { execFileSync } from 'node:child_process';
import stringWidth from 'string-width';
import t from 'tap';
import { OperatingError } from '../../../src/base/errors.js';
import { shellWordForMessage } from '../../../src/base/printable.js';
import { buildProgram } from '../../../src/cli/program.js';
import { Output, typedPaths } from '../../../src/cli/shared/output.js';
import { barLine, type ProgressBarState } from '../../../src/cli/shared/progress.js';
import { resolveUserFolders } from '../../../src/pool/config/folders.js';
import { journalLine } from '../../../src/pool/process/logger.js';
import { nativeError } from '../../../src/data/disk/device/native-error.js';

const NAME = 'a\x1b[8m\x1b[31m\x1b]0;t\x07\nFORGED\r\x7f\x9b\u202e\u2028é';
const SHOWN = 'a\\x1b[8m\\x1b[31m\\x1b]0;t\\x07\\nFORGED\\x0d\\x7f\\xc2\\x9b\\xe2\\x80\\xae\\xe2\\x80\\xa8é';
const PLAIN = { NO_COLOR: '1' };

/** Returns what `print` writes to both streams. */
function printed(print: (output: Output) => void, isTTY = true, env: NodeJS.ProcessEnv = PLAIN): string {
  let text = '';
  const sink = { isTTY, write: (more: string) => (text += more) };
  print(new Output(sink, sink, env));
  return text;
}

t.test('every method escapes a name, on a terminal and in a pipe', async (t) => {
  const methods: Record<string, (output: Output) => void> = {
    line: (output) => output.line(NAME),
    remark: (output) => output.remark(NAME),
    paragraph: (output) => output.paragraph(NAME),
    field: (output) => output.field('label', NAME),
    note: (output) => output.note(NAME),
    warning: (output) => output.warning(NAME),
    table: (output) => output.table(['A'], [[NAME]]),
    usage: (output) => output.usageError(`${NAME}\n`),
    message: (output) => output.error(new OperatingError('EIO', NAME)),
    path: (output) => output.error(new OperatingError('EIO', 'failed', { path: NAME })),
    hint: (output) => output.error(new OperatingError('EIO', 'failed', { hint: NAME })),
    bug: (output) => output.error(new TypeError(NAME)),
  };
  for (const [name, print] of Object.entries(methods)) {
    for (const isTTY of [true, false]) {
      const text = printed(print, isTTY, { ...PLAIN, COLUMNS: '200' });
      t.ok(text.includes(SHOWN), name);
      t.notMatch(text, /^FORGED|[^\n -~é]/m, name);
    }
  }
  t.equal(journalLine('info', '\x1b[8m', { path: '\x9b' }), '<6>\\x1b[8m {"path":"\\u009b"}\n');
});

t.test('colours of the command pass, and those in a name do not', async (t) => {
  const print = (output: Output): void => output.line(output.colours.red(NAME));
  t.equal(printed(print, true, {}), `\x1b[31m${SHOWN}\x1b[39m\n`);
  t.equal(printed(print, false, {}), `${SHOWN}\n`);
  t.equal(printed(print, true, PLAIN), `${SHOWN}\n`);
});

t.test('a name that is not UTF-8 shows its bytes', async (t) => {
  const [path = ''] = typedPaths(['caf\xe9 \xc3\xa9\xf0\x9f\x98\x80\xc3']);
  t.equal(
    printed((output) => output.line(path)),
    '/caf\\xe9 é😀\\xc3\n',
  );
});

t.test('usage errors escape the argument and keep the suggestion', async (t) => {
  const usage = async (word: string): Promise<string> => {
    let text = '';
    const sink = { isTTY: true, write: (more: string) => (text += more) };
    const program = await buildProgram(
      { folders: resolveUserFolders({}, 0), output: new Output(sink, sink, PLAIN) },
      'list',
    );
    await t.rejects(program.parseAsync(['list', word], { from: 'user' }));
    return text;
  };
  t.equal(await usage(`--${NAME}`), `error: unknown option '--${SHOWN}'\n`);
  t.equal(await usage('--jsno'), "error: unknown option '--jsno'\n(Did you mean --json?)\n");
});

t.test('the text of a file is escaped only on a terminal', async (t) => {
  const print = (output: Output): void => output.fileText('a\u202e\nb');
  t.equal(printed(print, false), 'a\u202e\nb\n');
  t.equal(printed(print, true), 'a\\xe2\\x80\\xae\nb\n');
});

t.test('a quoted word survives the shell', async (t) => {
  const words = ['/mnt/a', "it's here", '$HOME `id` \\', `'\\${NAME}`, ''];
  const script = `printf '%s\\0' ${words.map(shellWordForMessage).join(' ')}`;
  t.same(execFileSync('bash', ['-c', script]).toString().split('\0').slice(0, -1), words);
  t.equal(shellWordForMessage('/mnt/a'), '/mnt/a');
});

t.test('JSON', async (t) => {
  const text = printed((output) => output.json({ path: NAME }));
  t.notMatch(text, /[^\n -~é]/);
  t.strictSame(JSON.parse(text), { path: NAME });
  const run = { history: [{ startedAt: 1, result: { badRecords: 2, wrongShards: 3 } }], 'commit-interval': '1s' };
  t.strictSame(JSON.parse(printed((output) => output.json(run))), {
    history: [{ started_at: 1, result: { bad_records: 2, wrong_shards: 3 } }],
    'commit-interval': '1s',
  });
  const verb = (output: Output): void => {
    output.line('text');
    output.table(['A'], [['b']]);
    output.result(1);
  };
  t.equal(printed(verb), 'text\nA\nb\n');
  t.equal(
    printed((output) => {
      output.wantsJson = true;
      verb(output);
    }),
    '1\n',
  );
});

t.test('binary data is refused on a terminal', async (t) => {
  const refuse = (output: Output): void => output.refuseBinaryOnTerminal('Give a file.');
  t.throws(() => printed(refuse, true), { code: 'EINVAL', hint: 'Give a file.' });
  t.doesNotThrow(() => printed(refuse, false));
});

t.test('tables', async (t) => {
  const table = (rows: string[][], isTTY: boolean, columns: number, prose?: number): string[] =>
    printed((output) => output.table(['KEY', 'PATH', 'SIZE'], rows, prose === undefined ? [2] : [], prose), isTTY, {
      ...PLAIN,
      COLUMNS: String(columns),
    }).split('\n');
  t.same(table([['1', '/写真', '5']], true, 16), ['KEY  PATH   SIZE', '1    /写真     5', '']);
  t.same(table([['1', '/写真', '5']], true, 15), ['KEY  PATH', '1    /写真', '', 'KEY  SIZE', '1       5', '']);
  t.same(table([['1', '/0123456789', '5']], true, 12).slice(0, 3), ['KEY  PATH', '1    /012345', '     6789']);
  t.same(
    table([['1', '/0123456789', 'one two']], false, 12, 2),
    ['KEY  PATH         SIZE', '1    /0123456789  one two', ''],
    'in a pipe, a row is one line',
  );
  t.same(table([['/a/long/key', '/b', '5']], true, 16), ['KEY  PATH  SIZE', '/a/long/key', '     /b       5', '']);
  const sentence = 'one two three four five six seven eight';
  t.same(table([['1', '/b', sentence]], true, 36, 2).slice(1), [
    '1    /b    one two three four five',
    '           six seven eight',
    '',
  ]);
  const wide = Array.from({ length: 14 }, (_, i) => `cell-${i}-`.repeat(i === 1 ? 20 : 1));
  const lines = printed(
    (output) =>
      output.table(
        wide.map(() => 'HEAD'),
        [wide],
      ),
    true,
    {},
  ).split('\n');
  t.ok(Math.max(...lines.map((line) => stringWidth(line))) <= 80, 'the default is 80 columns, and colours take none');
  for (const cell of wide.slice(2)) t.match(lines.join('\n'), cell);
});

t.test('a bar fits the terminal, and keeps the percentage and the time left', async (t) => {
  const progress: ProgressBarState = {
    label: 'rebalance',
    fraction: 0.425,
    secondsLeft: 185,
    details: ['1.2 GiB of 3.0 GiB', '180 MiB/s'],
  };
  t.equal(barLine(progress, 80), 'rebalance ██████░░░░░░░░░░ 42 %, 3 min 5 s left, 1.2 GiB of 3.0 GiB, 180 MiB/s');
  for (let columns = 10; columns < 160; columns++) {
    const line = barLine({ ...progress, message: `写真 ${NAME}` }, columns);
    if (
      stringWidth(line) >= columns ||
      /\p{Cc}/u.test(line) ||
      (columns >= 50 && !line.includes('42 %, 3 min 5 s left'))
    ) {
      t.fail(line);
    }
  }
  t.match(barLine({ ...progress, fraction: 0.9999 }, 80), ' 99 %');
});

t.test('no message names a path three times', async (t) => {
  const disk = '/mnt/d (1)';
  const count = (text: string): number => text.split(disk).length - 1;
  const error = (message: string, path: string, hint?: string): string =>
    printed((output) => output.error(new OperatingError('EIO', message, { disk, path, hint })));
  t.equal(count(error(`${disk} is in use`, disk, `Run fuser -vm ${disk} first.`)), 2);
  t.equal(count(error(`cannot open '${disk}/file'`, `${disk}/file`)), 2);
  t.equal(error('failed', 'file'), `ostraka: failed\n  disk: ${disk}\n  path: file\n`);
  const reason = (path: string | undefined) => nativeError(-2, 'open', disk, path).brief;
  for (const path of [disk, undefined]) t.equal(reason(path), 'cannot open its directory: no such file or directory');
  t.equal(reason('log'), 'cannot open log: no such file or directory');
});
