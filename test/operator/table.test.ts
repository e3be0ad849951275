/** Tests that the random operator covers the admin table, and that its histories and comparisons are sound. */
import t from 'tap';
import { shrink } from '../simulation/shrink.js';
import { readSource } from '../support/sources.js';
import { actions, actionsOf, changingOperations, deck, exemptions } from './deck.js';
import { historyOf, type History } from './history.js';
import { mutations } from './mutations.js';
import { ANY, unmet, unnamedChanges } from './world/settings.js';

t.test('each operation that changes something has a check, or a reason for having none', async (t) => {
  const unchecked = changingOperations.filter((verb) => actionsOf(verb).length === 0);
  const exempt = exemptions.flatMap(({ operations }) => operations);
  t.same(unchecked.sort(), exempt.sort(), 'otherwise add an action, as test/operator/README.md describes');
});

t.test('a round draws every action once, and depends only on its seed', async (t) => {
  const drawn = new Set(historyOf(1).steps.map(({ action }) => action));
  t.equal(drawn.size, actions.length);
  t.same(historyOf(1, 2 * deck.length).steps.slice(0, 30), historyOf(1, 30).steps);
  t.notSame(historyOf(1).steps, historyOf(3).steps);
});

t.test('the shrinker finds the steps that matter', async (t) => {
  const error = new Error('two steps conflict');
  const culprits = ({ steps }: History) => steps.filter(({ action }) => ['restart', 'key disable'].includes(action));
  const history = historyOf(1);
  const shrunk = await shrink(history, error, async (fewer) => (culprits(fewer).length === 2 ? { error } : {}));
  t.same(shrunk.history.steps, culprits(history));
});

t.test('only the named settings may change, and they must', async (t) => {
  const before = new Map(Object.entries({ 's3/port': 1, 's3/tls/cert': 'a', 'key/old/user': 'ann' }));
  const after = new Map(Object.entries({ 's3/port': 2, 'key/old/user': 'bob', 'key/new/user': 'ann' }));
  t.same(unnamedChanges(before, after, { 's3/port': 2, 'key/+': ANY }), [
    "s3/tls/cert has changed from 'a' to undefined",
    "key/old/user has changed from 'ann' to 'bob'",
  ]);
  const named = { s3: { port: 2, tls: undefined } };
  t.same(unmet(after, named), []);
  t.same(unmet(before, named), ['s3/port is 1 instead of 2', "s3/tls is 'a' instead of undefined"]);
});

t.test('each mutation still fits its source file', async (t) => {
  for (const { name, file, fixed } of mutations) {
    const { text } = await readSource(file);
    t.equal(text.split(fixed).length, 2, name);
  }
});
