/** Tests the options and the output of `ostraka audit`, and the lines of commands that need no daemon. */
import t from 'tap';
import { systemClock } from '../../src/base/async/clock.js';
import { parsePast } from '../../src/base/values/moment.js';
import { buildProgram } from '../../src/cli/program.js';
import { Output } from '../../src/cli/shared/output.js';
import { AuditLog } from '../../src/admin/monitoring/audit/audit-log.js';
import { resolveUserFolders, poolPaths } from '../../src/pool/config/folders.js';
import { AUDIT_BYTES_MIN } from '../../src/pool/config/limits.js';
import { ended } from '../admin/monitoring/audit/rig.js';
import { disks, Place } from './place.js';

const place = await Place.create(t);
const folders = resolveUserFolders(place.env, 0);

async function ostraka(...words: string[]): Promise<string> {
  let text = '';
  const terminal = { isTTY: true, write: (more: string) => (text += more) };
  const program = await buildProgram({ folders, output: new Output(terminal, terminal, {}) }, words[0]);
  await program.parseAsync(words, { from: 'user' });
  return text;
}

await ostraka('init', 'photos', ...disks(await place.folders('a', 'b', 'c')));

t.test('commands that need no daemon are recorded', async (t) => {
  await ostraka('s3', 'enable', 'photos');
  await ostraka('s3', 'disable', 'photos');
  t.match(JSON.parse(await ostraka('audit', 'photos', '--admin', '--since', '1h', '--json')), [
    { operation: 'init', result: 'ok', pid: process.pid, details: { code: '2+1' } },
    { operation: 's3-enable', details: { settings: { port: 9000 } } },
    { operation: 's3-disable' },
  ]);
  t.equal(await ostraka('audit', 'photos', '--until', '1 hour ago', '--json'), '[]\n');
});

t.test("a client's text stays text, and addresses match by network", async (t) => {
  const log = new AuditLog({
    folder: poolPaths(folders, 'photos').audit,
    clock: systemClock,
    log: () => t.fail(),
    sizeBytes: () => AUDIT_BYTES_MIN,
    userOfKey: () => undefined,
  });
  log.record(ended({ id: 'A1', key: 'a\x1b[2J\0[31m\nb status=200', status: 404, error: 'NoSuchKey' }));
  log.record(ended({ id: 'A2', address: '2001:db8::7' }));
  await log.close();
  const text = await ostraka('audit', 'photos', '--address', '192.0.2.0/24');
  t.equal(
    text.replace(/^.* A1 +/, ''),
    String.raw`failed    192.0.2.7 alice GetObject $'photos/a\x1b[2J\x00[31m\nb status=200' status=404 error=NoSuchKey` +
      '\n',
  );
  t.match(await ostraka('audit', 'photos', '--address', '2001:DB8:0::7', '--last', '5'), /^[^\n]* A2 [^\n]*\n$/);
});

t.test('invalid options', async (t) => {
  const invalid = [
    '--since=soon',
    '--since=5',
    '--last=x',
    '--address=host',
    '--address=10.0.0.0/33',
    '--since=1h --until=2h',
  ];
  for (const options of invalid) {
    await t.rejects(ostraka('audit', 'photos', ...options.split(' ')), { code: 'EINVAL' }, options);
  }
  await t.rejects(ostraka('audit', 'other'), { code: 'ENOENT' });
  for (const text of ['2h', '-2h', '2 hours ago', 'now-2h', '1970-01-01T01:00Z']) {
    t.equal(parsePast(text, 3 * 3_600_000), 3_600_000, text);
  }
});

t.test('destroy removes the log', async (t) => {
  await ostraka('destroy', 'photos', '--confirm', 'photos');
  t.same(
    [...(await place.content()).keys()].filter((path) => path.includes('audit')),
    [],
  );
});
