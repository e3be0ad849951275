/** Tests how the manual's examples are found, run and compared. */
import t from 'tap';
import { parseExamples } from '../support/manual/examples.js';
import { Machine } from '../support/manual/machine.js';
import { layOut } from '../support/manual/record.js';
import { hasShape } from '../support/manual/shape.js';

t.test('values, spacing and skipped text may differ', async (t) => {
  for (const [printed, shown] of [
    ['Freed 0 B in 3 s.', 'Freed 17.4 GiB in 2 min 5 s.'],
    ['counted just now', 'counted 2 min ago'],
    ['key 9554-abcd-bc32-65da', 'key 0b2d-f08e-40b2-a43e'],
    ['1 file, 1 entry', '1,200 files, 7 entries'],
    ['id  abcdefab  online', 'id 0c11f2e9 online'],
    ['at 2026-12-31 14:00:00 UTC', 'at 2031-05-17 09:30:12 UTC'],
    ['Dec 31 14:00 a.jpg', 'May  7 09:30 a.jpg'],
    ['key ABCDEFGHIJKLMNOPQRST', 'key A1CDEFGHIJKLMNOPQRS7'],
    [`secret /${'aB+'.repeat(13)}`, `secret ${'x7Yz'.repeat(10)}`],
    ['one\n\ntwo\nthree\nfour\n', '...\none\n...\nfour\n...'],
    ['one two three', 'one ... three'],
    ['one two three', 'one two\n  three'],
    ['', ''],
  ] as const) {
    t.ok(hasShape(printed, shown), shown);
  }
});

t.test('words, lines and their order may not differ', async (t) => {
  for (const [printed, shown] of [
    ['health degraded', 'health good'],
    ['/mnt/a is missing', '/mnt/b is missing'],
    ['3 disks', '3 voters'],
    ['one\ntwo', 'two\none'],
    ['one\ntwo', 'one'],
    ['one', 'one\ntwo'],
    ['one two', 'one'],
    ['not good', '...\ngood'],
    ['one\ntwo\nthree', 'one ... three'],
    ['a warning', ''],
  ] as const) {
    t.notOk(hasShape(printed, shown), shown);
  }
});

t.test('a block has prompts, continued commands and output', async (t) => {
  const block = ['$ one \\', '  two', 'out', "vault$ cat <<'EOF'", '$ text', 'EOF'];
  const page = ['```sh', '$ other', '```', '```console', ...block, '```'].join('\n');
  t.same(parseExamples(page), [
    { machine: '', indent: '', command: 'one \\\n  two', line: 6, output: ['out'] },
    { machine: 'vault', indent: '', command: "cat <<'EOF'\n$ text\nEOF", line: 10, output: [] },
  ]);
});

t.test('a machine keeps its session, and translates paths in both directions', async (t) => {
  const machine = await Machine.withDisks(t, 'photos', []);
  await machine.shell('export WORD=kept; cd /srv/photos');
  const result = await machine.shell('echo $WORD; pwd >&2; exit 3', { mayFail: true });
  t.has(result, { code: 3, stdout: `kept\n${machine.pool.mountpoint}\n` });

  const disk = machine.real('/mnt/a');
  const table = `${'PATH'.padEnd(disk.length)}  STATE\n${disk}  online\n`;
  t.same(layOut(machine.shown(table)), ['PATH    STATE', '/mnt/a  online']);
});
