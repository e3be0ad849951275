/**
 * `npm run bench -- console` fills one directory, restarts the daemon, and measures how long the console takes to open
 * that directory: the request alone, and in Chromium from the click to the rows on the screen. A small directory is
 * measured for comparison.
 */
import { closeSync, mkdirSync, openSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { chromium } from 'playwright-core';
import { FilesClient } from '../e2e/console/files-client.js';
import { TestPool } from '../support/pool.js';

const { values: options } = parseArgs({
  options: { files: { type: 'string', default: '100000' }, chromium: { type: 'string', default: '/usr/bin/chromium' } },
});
const SIZES = { large: Number(options.files), small: 1000 };
const ROUNDS = 5;

/** Runs in the page. The second frame begins when the first has been painted. */
const timeClick = (folder: string): string => `new Promise((resolve) => {
  const start = performance.now();
  const check = () => requestAnimationFrame(document.querySelector('.folder-more') ? () => resolve(performance.now() - start) : check);
  document.querySelector('a[href="#/files/${folder}"]').click();
  check();
})`;

async function report(name: string, measureMs: () => Promise<number>): Promise<void> {
  const times: number[] = [];
  for (let round = 0; round < ROUNDS; round++) times.push(Math.round(await measureMs()));
  process.stdout.write(`${name}: first ${times[0]} ms, median ${times.sort((a, b) => a - b)[ROUNDS >> 1]} ms\n`);
}

const timed = (action: () => Promise<unknown>) => async (): Promise<number> => {
  const start = performance.now();
  await action();
  return performance.now() - start;
};

const cleanUps: (() => Promise<void> | void)[] = [];
try {
  const pool = await TestPool.create({ teardown: (action) => cleanUps.unshift(action) });
  await pool.ostraka(['console', 'enable', pool.name, '--listen', '127.0.0.1:0']);
  await pool.mount();
  for (const [folder, count] of Object.entries(SIZES)) {
    mkdirSync(pool.at(folder));
    for (let at = 0; at < count; at++) closeSync(openSync(pool.at(folder, `file-${at}`), 'w'));
  }
  await pool.ostraka(['snapshot', 'create', pool.name, 'past']);
  await pool.remount();
  const browser = await chromium.launch({
    executablePath: options.chromium,
    args: ['--disable-background-networking'],
  });
  cleanUps.unshift(() => browser.close());
  const page = await browser.newPage();
  await page.goto(((await pool.json(['console', 'login', pool.name])) as { url: string }).url);
  await page.getByRole('link', { name: 'Files', exact: true }).click();
  const files = await FilesClient.signIn(pool);
  for (const [folder, count] of Object.entries(SIZES)) {
    await report(`${count} files, in the browser`, async () => {
      await page.evaluate('location.hash = "#/files"');
      await page.locator(`a[href="#/files/${folder}"]`).waitFor();
      return Number(await page.evaluate(timeClick(folder)));
    });
    const queries = {
      'first page': {},
      'later page': { after: 'file-7' },
      filter: { prefix: 'file-99' },
      snapshot: { snapshot: 'past' },
    };
    for (const [name, query] of Object.entries(queries)) {
      await report(
        `${count} files, ${name}`,
        timed(() => files.list(folder, query)),
      );
    }
  }
} finally {
  for (const cleanUp of cleanUps) await cleanUp();
}
