/** Tests that the checker of shared files finds each kind of violation, and accepts what the rules allow. */
import t from 'tap';
import { ABSENT, FileHistory, PRESENT, recordOf } from '../../support/cluster/files/file-history.js';

const during = (startMs: number, endMs: number) => ({ client: 'a', startMs, endMs });
const kinds = (history: FileHistory): string[] => Object.keys(history.violations());

void t.test('a read is stale only after the next change was acknowledged', async (t) => {
  const history = new FileHistory();
  history.wrote('file', { ...during(0, 1), value: 'old' });
  history.wrote('file', { ...during(2, 9), value: 'new' });
  history.read('file', { ...during(3, 4), value: 'new' });
  history.read('file', { ...during(5, 10), value: 'old' });
  t.same(kinds(history), []);
  history.read('file', { ...during(10, 11), value: 'old' });
  history.read('file', { ...during(0, 1), value: 'new' });
  t.same(kinds(history), ['stale (2)']);
});

void t.test('a name is not created twice', async (t) => {
  const history = new FileHistory();
  history.wrote('name', { ...during(0, 1), value: ABSENT });
  history.wrote('name', { ...during(2, 4), value: PRESENT });
  t.same(kinds(history), []);
  history.wrote('name', { ...during(3, 5), value: PRESENT });
  t.same(kinds(history), ['names (1)']);
});

void t.test('a lock has one holder, who finds the count of the last', async (t) => {
  const history = new FileHistory();
  history.held('lock', { ...during(0, 1), count: 0 });
  history.held('lock', { ...during(2, Infinity), count: 1 });
  history.held('lock', { ...during(3, 5), count: 2 });
  t.same(kinds(history), []);
  history.held('lock', { ...during(4, 6), count: 3 });
  history.held('lock', { ...during(7, 8), count: 3 });
  t.same(kinds(history), ['locks (2)']);
});

void t.test('the log has each record once and whole', async (t) => {
  const history = new FileHistory();
  const line = `${recordOf(1)}\n`;
  history.appended(recordOf(1), 5);
  history.readLog('a', 4, '');
  history.readLog('a', 6, line);
  t.same(kinds(history), []);
  for (const text of ['', line + line, line + line.slice(1)]) history.readLog('a', 6, text);
  t.same(kinds(history), ['content (3)']);
});
