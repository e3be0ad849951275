/** A pattern that looks like a path means that path, wherever the command runs. */
import { join } from 'node:path';
import t from 'tap';
import { storedPattern } from '../../../../src/cli/commands/backups/exclusions.js';

t.test('patterns from the root, from a folder and from outside the mount', async (t) => {
  const folder = t.testdir({ m: { anna: { videos: {} }, 'a [1]': {} }, link: t.fixture('symlink', 'm') });
  const mountpoint = join(folder, 'm');
  const mounts = [{ mountpoint, locate: (names: string[]) => Promise.resolve({ names }) }];
  const before = process.cwd();
  const cases: Record<string, Record<string, string | RegExp>> = {
    'm/anna': {
      videos: 'videos',
      'videos/': 'videos/',
      '.cache': '.cache',
      '..old': '..old',
      '.': '/anna',
      './videos': '/anna/videos',
      './/videos/./': '/anna/videos/',
      '!./*.iso': '!/anna/*.iso',
      '../ben/**/x': '/ben/**/x',
      '/videos': '/videos',
      'ben//a/../b': 'ben/b',
      '**/videos/old': '**/videos/old',
      [`${mountpoint}/ben/`]: '/ben/',
      [`${folder}/link/*.iso`]: '/*.iso',
      'videos/old': /may begin in this directory/,
      '../../x': /outside the pool/,
      '..': /whole pool/,
      [mountpoint]: /whole pool/,
    },
    'm/a [1]': { './x[ab]': '/a \\[1]/x[ab]' },
    m: { 'anna/videos': 'anna/videos', './anna': '/anna', 'anna/.': '/anna' },
    '.': { './videos': '/videos', './m/anna': '/anna', 'anna/videos': 'anna/videos', '../x': /outside the pool/ },
  };
  try {
    for (const [directory, patterns] of Object.entries(cases)) {
      process.chdir(join(folder, directory));
      for (const [typed, wanted] of Object.entries(patterns)) {
        const title = `${typed} in ${directory}`;
        if (typeof wanted === 'string') t.equal((await storedPattern(typed, mounts)).pattern, wanted, title);
        else await t.rejects(storedPattern(typed, mounts), wanted, title);
      }
    }
  } finally {
    process.chdir(before);
  }
});
