/**
 * Follows the recovery of docs/guides/restore.md on new machines: in its order, and with `setup` or `backup add` before
 * the restore. A directory stands for the store, which long/backups/guide.test.ts has.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cp, mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { shellWordForMessage } from '../../src/base/printable.js';
import { exitCodes } from '../../src/cli/shared/exit-codes.js';
import type { CopiesReport } from '../../src/copies/backup/common/backup-report.js';
import { lacksSshd, TestSshd } from '../copies/backup/ssh/sshd.js';
import { parseExamples } from '../support/manual/examples.js';
import { Machine } from '../support/manual/machine.js';
import { lacking } from '../support/place.js';
import { mainProgram, TestPool, until } from '../support/pool.js';
import { readSource } from '../support/sources.js';
import { longOnly } from '../support/tier.js';
import { digests, randomFile } from '../support/tree.js';

const { text: page } = await readSource('docs/guides/restore.md');
const commands = [...parseExamples(page).map(({ command }) => command), ...page.split('\n')];

/** Returns the guide's command that begins with these words. */
function guide(words: string): string {
  const found = commands.find((command) => command.startsWith(`ostraka ${words}`));
  return must(found, `the guide has "${words}"`);
}

const LIST = guide('backup list --from');
const INIT = guide('init');
const RESTORE = guide('backup restore photos --from "$ADDRESS"');
const MOUNT = guide('mount');
const ADD = guide('backup add');
/** A test must install no service on the machine that runs it. */
const SETUP = `${guide('setup')} --mount /srv/photos --no-boot --no-alert`;
const PLAIN_SETUP = SETUP.replace(' --restore', '');

t.test('the recovery after a fire', { skip: await lacking('script'), timeout: 900_000 }, async (t) => {
  const lost = await TestPool.create(t, { name: 'photos', disks: 3 });
  const usb = join(lost.root, 'usb');
  const key = join(lost.root, 'backup.key');
  await lost.mount();
  await mkdir(lost.at('2024'));
  for (const name of ['a.jpg', 'b.jpg']) await randomFile(lost.at('2024', name), 100_000);
  await writeFile(key, 'a passphrase of some length', { mode: 0o600 });
  await mkdir(lost.at('2024', 'downloads'));
  for (const line of [
    `backup add photos usb --to ${usb} --backup-key-file ${key} --exclude *.tmp --keep daily=9`,
    'key create photos scanner',
    'settings photos compression=zstd read-cache=96M',
    'snapshot exclude photos 2024/downloads',
    'snapshot schedule photos --daily 17 --keep-days 3',
    'alert add photos --webhook http://127.0.0.1:9/secret --level critical',
    'token create photos robot',
  ]) {
    await lost.ostraka(line.split(' '));
  }
  await lost.ostraka(['backup', 'run', 'photos', 'usb']);
  const original = await digests(lost.mountpoint);

  /** Each machine gets its own copy of the backup. */
  async function newMachine(t: Test) {
    const pool = await TestPool.create(t, { name: 'photos', disks: 3, raw: true });
    const machine = await Machine.of(t, pool);
    const address = join(pool.root, 'usb');
    await cp(usb, address, { recursive: true });
    machine.replace({ '/root/backup.key': key, '"$ADDRESS"': address });
    const type = (line: string) => machine.shell(line, { mayFail: true });
    const points = async () => JSON.parse((await machine.shell(`${LIST} --json`)).stdout) as unknown[];
    const hasFiles = async () => t.same(await digests(pool.mountpoint), original, 'the files are back');
    const hasConfiguration = async () => {
      for (const [words, wanted] of Object.entries({
        'key list': /scanner/,
        settings: /^(?![^]*96)[^]*zstd/,
        'snapshot exclude': /2024\/downloads/,
        'snapshot schedule': /17 daily[^]*3 days/,
        'alert list': /127\.0\.0\.1:9/,
        'backup list --json': /\*\.tmp/,
      })) {
        t.match((await machine.shell(`ostraka ${words} photos`)).stdout, wanted, words);
      }
    };
    /** Runs a command on a terminal, and answers its questions in their order. */
    const converse = async (line: string, answers: Record<string, string>) => {
      const real = machine
        .real(line)
        .replace('ostraka', [process.execPath, mainProgram].map(shellWordForMessage).join(' '));
      const child = spawn('script', ['-qec', real, '/dev/null'], { env: pool.env });
      t.teardown(() => void child.kill());
      const ended = once(child, 'close');
      let shown = '';
      child.stdout.setEncoding('utf8').on('data', (text: string) => (shown += text));
      for (const [question, answer] of Object.entries(answers)) {
        await until(question, async () => shown.includes(question), 60_000);
        child.stdin.write(`${answer}\n`);
      }
      await ended;
      return { code: child.exitCode, shown };
    };
    return { pool, address, machine, type, points, hasFiles, hasConfiguration, converse };
  }

  await t.test('in the order of the guide', async (t) => {
    const { machine, hasFiles, hasConfiguration } = await newMachine(t);
    const { stdout } = await machine.shell([LIST, INIT, RESTORE, MOUNT].join('\n'));
    t.match(stdout, /Not restored:\n.*"\*\.tmp"\n.*backup "usb"[^]*tokens of the admin API/);
    await hasFiles();
    t.notMatch((await machine.shell(ADD)).stdout, /another pool/);
    await hasConfiguration();
  });

  await t.test('a pool with files of its own keeps its configuration', async (t) => {
    const { machine } = await newMachine(t);
    await machine.shell([INIT, MOUNT, 'touch /srv/photos/own', RESTORE.replace(/\/$/, 'old --exact')].join('\n'));
    t.notMatch((await machine.shell('ostraka key list photos\nostraka snapshot schedule photos')).stdout, /scanner|17/);
  });

  await t.test('setup offers the restore', async (t) => {
    const { machine, converse, hasFiles, hasConfiguration } = await newMachine(t);
    const answers = { 'Encrypt it?': '', 'The snapshots to keep': '', 'Restore them': '', 'Run these commands': 'yes' };
    t.match(await converse(`${PLAIN_SETUP} --console none`, answers), { code: 0 });
    await hasFiles();
    await hasConfiguration();
    t.match((await machine.shell('ostraka backup list photos --json')).stdout, /daily=9/);
  });

  await t.test('after a drill, setup asks for the pool, and takes over its settings', { skip: longOnly }, async (t) => {
    const drill = await newMachine(t);
    await drill.machine.shell(`${SETUP} --encrypt --yes\nostraka backup set photos daily --keep all`);
    await drill.machine.shell('ostraka backup run photos daily');
    const { address, machine, type, hasFiles } = await newMachine(t);
    await cp(drill.address, address, { recursive: true });
    const { stdout } = await type(`${SETUP} --yes`);
    const [, newer = ''] = stdout.match(/--source\s+\w{8}/g) ?? [];
    await machine.shell(`${SETUP} --yes ${newer.replace(/\s+/, ' ')} --snapshots daily=365`);
    await hasFiles();
    t.match((await machine.shell('ostraka encryption status photos')).stdout, /AES/);
    t.match((await machine.shell('ostraka snapshot schedule photos')).stdout, /365 daily/);
    t.notMatch((await machine.shell('ostraka backup list photos --json')).stdout, /daily=/);
  });

  await t.test('setup comes before the restore', async (t) => {
    const { pool, machine, type, points, hasFiles } = await newMachine(t);
    const { stdout } = await machine.shell(`${PLAIN_SETUP} --yes`);
    t.match(stdout, /files of another pool[^]*give --restore[^]*# Create the pool/);
    await until('the schedule has tried', async () => {
      const { backups } = (await pool.json(['backup', 'list', 'photos'])) as CopiesReport;
      return backups.some((backup) => (backup.last_failure ?? backup.last_good) !== null);
    });
    t.equal((await points()).length, 1, 'it has written nothing');
    t.match(await type('ostraka backup restore photos --from daily --into /'), {
      code: exitCodes.usage.code,
      stdout: /--source \w{8} \(5 files/,
    });
    await machine.shell('echo stray >/srv/photos/.DS_Store');
    t.match(await type(`${SETUP} --yes`), { code: exitCodes.refused.code, stdout: /--into\s+restored/ });
    await machine.shell('ostraka backup run photos daily\nrm /srv/photos/.DS_Store');
    t.match(
      (await type('ostraka backup restore photos --from daily --into r --at latest')).stdout,
      /also has the files of another/,
    );
    await machine.shell(`rm -r /srv/photos/r\n${SETUP} --yes`);
    await hasFiles();
    t.match((await machine.shell(`${SETUP} --yes`)).stdout, /--restore has no effect/, 'setup can be repeated');
  });

  await t.test('the backup is added and run before the restore', async (t) => {
    const { machine, type, hasFiles, hasConfiguration, converse } = await newMachine(t);
    await machine.shell([INIT, MOUNT].join('\n'));
    const declined = await converse(ADD, { 'without restoring first?': 'no' });
    t.match(declined, { code: exitCodes.failed.code, shown: /restore first: ostraka backup restore photos --from/ });
    t.match((await machine.shell(ADD)).stdout, /another pool[^]*--from cloud\s+--source/, 'a script goes on');
    await machine.shell('ostraka backup run photos cloud\nostraka backup run photos cloud');

    t.match(await type(RESTORE), { code: exitCodes.usage.code, stdout: /several pools/ });
    const byName = 'ostraka backup restore photos --from cloud';
    const refused = await type(`${byName} --into /`);
    t.match(refused, { code: exitCodes.usage.code, stdout: /is empty/ });
    const [choice = ''] = /--point\s\d+/.exec(refused.stdout) ?? [];
    t.match(await type(`${byName} --into /srv/photos/none --at latest`), { code: 0, stdout: /is empty/ });
    await machine.shell(`rmdir /srv/photos/none\n${byName} --into / ${choice.replace(/\s/, ' ')}`);
    await hasFiles();
    await hasConfiguration();
  });

  await t.test('a repeated setup does not take an incomplete restore for done', async (t) => {
    const { address, type } = await newMachine(t);
    await type(`find ${address}/packs -size +100k -delete`);
    t.match(await type(`${SETUP} --yes`), { code: exitCodes.failed.code });
    t.match((await type(`${SETUP} --yes`)).stdout, /some files lack data[^]*lost\s+put-back/);
  });

  await t.test('setup restores from a mirror', { skip: lacksSshd }, async (t) => {
    const vault = await TestPool.create(t, { name: 'tank', disks: 3 });
    const sshd = await TestSshd.start(t, vault.env);
    const { pool, machine, hasFiles } = await newMachine(t);
    sshd.admit(lost.env);
    sshd.admit(pool.env);
    await lost.unmount();
    await lost.ostraka(['backup', 'add', 'photos', 'vault', '--to', 'ssh://vault/tank/photos']);
    await lost.ostraka(['backup', 'run', 'photos', 'vault']);
    await machine.shell(`${SETUP.replace(/"\$ADDRESS" \S+ \S+/, 'ssh://vault/tank/photos')} --yes`);
    await hasFiles();
  });
});
