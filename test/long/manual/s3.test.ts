/** Runs the guides to the S3 server, its clients, the audit log and websites. */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import t from 'tap';
import { Guide } from '../../support/manual/guide.js';
import { lacksS3Program } from '../../support/s3-programs.js';
import { createCertificate, s3Machine, saveJsonBlocks, useKey } from './s3-machine.js';

const CLIENTS = ['aws', 'rclone', 'restic', 'mc', 's3cmd', 's5cmd', 'python'];
const reasons = CLIENTS.map((name) => lacksS3Program(name));
const lacksClient = reasons.find((reason) => reason !== false) ?? false;

t.test('a pool serves S3 clients and a website', { skip: lacksOwnNetwork || lacksClient }, async (t) => {
  const machine = await s3Machine(t);
  await createCertificate(machine, 's3');
  await machine.shell(`
    mkdir -p /srv/photos/family/albums letters site
    echo 'A letter to the bank' >letters/bank.txt
    echo '<h1>Hello</h1>' >site/index.html
    echo dummy >restic-password`);

  const server = await Guide.open(t, 'docs/guides/s3.md', machine);
  const newKey = await server.run('key create');
  useKey(machine, newKey);
  await server.runUntil('--cert');

  await machine.shell('curl -s http://127.0.0.1:9000/backups/notes.txt');
  const audit = await Guide.open(t, 'docs/guides/audit.md', machine);
  await audit.run('--denied', { eventually: true });
  await audit.finish();

  const clients = await Guide.open(t, 'docs/guides/s3-clients.md', machine);
  await clients.finish();

  await saveJsonBlocks(machine, 'docs/guides/websites.md', ['public.json']);
  const websites = await Guide.open(t, 'docs/guides/websites.md', machine);
  await websites.finish();

  await server.finish();
});
