/** Runs the guides to users, policies and temporary access. */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import t from 'tap';
import { Guide } from '../../support/manual/guide.js';
import { lacksS3Program } from '../../support/s3-programs.js';
import { s3Machine, saveJsonBlocks, useKey } from './s3-machine.js';

t.test('users get keys, policies and roles', { skip: lacksOwnNetwork || lacksS3Program('aws') }, async (t) => {
  const machine = await s3Machine(t);
  await machine.shell('ostraka s3 enable photos');

  const users = await Guide.open(t, 'docs/guides/access.md', machine);
  const keyOfBackup = await users.run('key create photos backup');
  useKey(machine, keyOfBackup);
  await machine.shell('export OLD_KEY=YOUR_ACCESS_KEY');
  const keyOfAlice = await users.run('key create photos alice');
  useKey(machine, keyOfAlice);
  await users.finish();

  await machine.shell(`
    ostraka group create photos students
    ostraka key create photos bob --group students
    ostraka bucket create photos home
    ostraka bucket create photos backups --owner backup`);
  await saveJsonBlocks(machine, 'docs/guides/policies.md', ['home.json', 'retention.json']);
  const policies = await Guide.open(t, 'docs/guides/policies.md', machine);
  await policies.run('s3://home/alice', { exitCode: 9 });
  await policies.finish();

  await machine.shell(`
    echo hello >/srv/photos/backups/notes.txt
    export AWS_ACCESS_KEY_ID=YOUR_ACCESS_KEY AWS_SECRET_ACCESS_KEY=YOUR_SECRET_KEY AWS_DEFAULT_REGION=us-east-1`);
  const temporary = await Guide.open(t, 'docs/guides/temporary-access.md', machine);
  await temporary.finish();
});
