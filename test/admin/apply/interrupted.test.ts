/** Tests that a daemon completes the record of an interrupted change before it answers any request. */
import t from 'tap';
import type { OperationContext } from '../../../src/admin/api/operation-context.js';
import { OperationTable } from '../../../src/admin/api/table.js';
import { operations } from '../../../src/admin/operations.js';
import { must } from '../../../src/base/assert.js';
import { ApiRig } from '../http/rig.js';

let seen: OperationContext | undefined;
const spying = operations.all.map((operation) => {
  if (operation.name !== 'sync' || operation.on !== 'pool') return operation;
  const run = (host: OperationContext): object => {
    seen = host;
    return {};
  };
  return { ...operation, run };
});
const rig = await ApiRig.create(t, { table: new OperationTable(spying) });

async function managed(): Promise<OperationContext['pool']['managed']> {
  await rig.socket.request({ verb: 'sync' });
  return must(seen, 'the operation has run').pool.managed;
}

const pending = { value: 'true', entry: { files: [''], applied: 'true' } };
await rig.socket.request({ verb: 'user-create', name: 'made' });
const before = await managed();
await before.edit(async (record) => {
  record.set('user/made/exists', { pending });
  record.set('user/unmade/exists', { pending });
  await record.save();
});
await rig.stop();
await rig.start();

const after = await managed();
const record = await after.read();
t.same(record.entries(), [['user/made/exists', pending.entry]]);
