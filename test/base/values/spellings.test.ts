/** Tests the search for the spelling with which a typed path exists. */
import t from 'tap';
import { respell } from '../../../src/base/values/spellings.js';

t.test('the search ends at the first name that is absent', async (t) => {
  const below = Array<string>(1000).fill('\u00e9');
  let deepest = 0;
  const exists = async (names: readonly string[]): Promise<boolean> => {
    deepest = Math.max(deepest, names.length);
    return names.join('/') === 'Zu\u0308rich';
  };
  t.same(await respell(['Z\u00fcrich', ...below], exists), ['Zu\u0308rich', ...below]);
  t.equal(deepest, 2);
});
