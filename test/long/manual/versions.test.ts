/** Runs the guides to versions and to lifecycle rules. */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import t from 'tap';
import { Guide } from '../../support/manual/guide.js';
import { lacksS3Program } from '../../support/s3-programs.js';
import { s3Machine, useKey } from './s3-machine.js';

t.test('versions are restored, locked and expired', { skip: lacksOwnNetwork || lacksS3Program('aws') }, async (t) => {
  const machine = await s3Machine(t);
  const newKey = await machine.shell('ostraka key create photos backup');
  useKey(machine, newKey.stdout);
  await machine.shell(`
    ostraka s3 enable photos
    ostraka bucket create photos backups --owner backup
    mkdir /srv/photos/{docs,records,backups/logs}
    echo 'first draft' | tee /srv/photos/{docs/plan.txt,records/tax.pdf,backups/logs/web.log}
    export AWS_ACCESS_KEY_ID=YOUR_ACCESS_KEY AWS_SECRET_ACCESS_KEY=YOUR_SECRET_KEY
    aws s3api create-multipart-upload --bucket backups --key db/dump.sql --endpoint-url http://127.0.0.1:9000`);

  const versions = await Guide.open(t, 'docs/guides/versions.md', machine);
  await versions.run('rm /srv/photos/records', { exitCode: 1 });
  await versions.finish();

  const lifecycle = await Guide.open(t, 'docs/guides/lifecycle.md', machine);
  await lifecycle.finish();
});
