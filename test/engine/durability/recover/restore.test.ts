/** What a recovery concludes from superblocks that it cannot read. */
import t from 'tap';
import { OperatingError } from '../../../../src/base/errors.js';
import { hasHadLoans } from '../../../../src/engine/durability/recover/restore.js';

t.test('unreadable superblocks do not pass for a partition without loans', async (t) => {
  const disk = { directory: '/d1', open: () => Promise.reject(new OperatingError('ETIMEDOUT', 'injected')) };
  const diskSet = { members: () => [{ disk }, { disk: undefined }] };
  await t.rejects(hasHadLoans(diskSet as never), { code: 'EIO' });
});
