/** What `backup add` and `backup set` say that each pattern matches. */
import t from 'tap';
import { patternWarnings } from '../../../src/admin/backups/exclusions.js';
import { patternMatches } from '../../../src/admin/backups/pattern-matches.js';
import { pair } from '../../copies/backup/machines.js';
import { ROOT, root } from '../../engine/namespace/fixture.js';

t.test('each pattern is shown with what it matches', async (t) => {
  const { nas } = await pair(t);
  for (const person of ['anna', 'ben']) {
    const home = await nas.pool.namespace.mkdir(ROOT, person, 0o755, root);
    const videos = await nas.pool.namespace.mkdir(home.ino, 'videos', 0o755, root);
    await nas.write('film.tmp', 10, videos.ino);
  }
  await nas.write('videos');
  const expected = {
    videos: ['/videos', '/anna/videos/', '/ben/videos/'],
    'videos/': ['/anna/videos/', '/ben/videos/'],
    '/videos': ['/videos'],
    '*.tmp': ['/anna/videos/film.tmp', '/ben/videos/film.tmp'],
    '/a*/**/*.tmp': ['/anna/videos/film.tmp'],
    'ben/**': ['/ben/videos/'],
    '!/*/videos/film.tmp': ['/anna/videos/film.tmp', '/ben/videos/film.tmp'],
    'videos/film.tmp': [],
    '*.TMP': [],
  };
  const settings = { ...(await nas.definitions.get('b')), exclude: Object.keys(expected) };
  const found = await patternMatches(nas.backupContext, settings);
  t.same(Object.fromEntries(found.map(({ pattern, examples }) => [pattern, examples])), expected);
  t.same(patternWarnings(settings, found, ['*.tmp', '*.TMP']), ['"*.TMP" matches nothing now.']);

  const inBen = await patternMatches(nas.backupContext, {
    path: ['ben'],
    exclude: ['*.tmp', '/anna/videos', '/ben/videos'],
  });
  t.match(inBen, [{ count: 1 }, { count: 0, is_complete: true }, { count: 1 }], 'only copied files count');
  const cut = await patternMatches(nas.backupContext, { path: [], exclude: ['*.tmp', '/anna/videos'] }, 5);
  t.match(cut, [
    { count: 0, is_complete: false },
    { count: 1, is_complete: true },
  ]);
  t.match(patternWarnings(settings, cut, ['*.tmp']), [/in the part/], 'a search that was cut short claims nothing');
});
