/** Checks that no page of the manual shows output without a test. */
import t from 'tap';
import { parseExamples } from '../support/manual/examples.js';
import { readSources } from '../support/sources.js';

t.test('each page with a console block is named by a test that uses the harness', async (t) => {
  const pages = await readSources('docs', ['.md']);
  const tests = await readSources('test', ['.test.ts']);
  const guideTests = tests.filter(({ text }) => text.includes('/support/manual/'));
  for (const page of pages.filter(({ text }) => parseExamples(text).length > 0)) {
    const isTested = guideTests.some(({ text }) => text.includes(`'${page.path}'`));
    t.ok(isTested, page.path, { diagnostic: false });
  }
});

t.test('each test runs its pages to their end', async (t) => {
  const tests = await readSources('test', ['.test.ts']);
  for (const { path, text } of tests) {
    const opened = text.match(/\bGuide\.open\(/g) ?? [];
    const finished = text.match(/\.finish\(\)/g) ?? [];
    if (opened.length > 0) {
      t.ok(finished.length >= opened.length, path);
    }
  }
});
