/** Runs the guides to the console, the admin API, single sign-on and monitoring. */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import t from 'tap';
import { Guide } from '../../support/manual/guide.js';
import { FakeProvider } from '../../frontend/s3/sso/fake-provider.js';
import type { Machine } from '../../support/manual/machine.js';
import type { Teardown } from '../../support/pool.js';
import { lacksS3Program } from '../../support/s3-programs.js';
import { createCertificate, s3Machine, startWebhook } from './s3-machine.js';

/** Starts a provider that stands for the manual's issuer, which is given without its scheme. */
async function startProvider(t: Teardown, machine: Machine, issuer: string): Promise<FakeProvider> {
  const provider = await FakeProvider.start(t);
  machine.replace({ [`https://${issuer}`]: provider.issuer, [issuer]: provider.issuer.replace('http://', '') });
  return provider;
}

t.test('a pool is administered and watched', { skip: lacksOwnNetwork || lacksS3Program('aws') }, async (t) => {
  const machine = await s3Machine(t);
  await createCertificate(machine, 'nas');
  await machine.shell('install -m 600 <(echo dummy-password) password');

  const webConsole = await Guide.open(t, 'docs/guides/console.md', machine);
  await webConsole.run('console password', { append: '--password-file password' });

  const api = await Guide.open(t, 'docs/guides/api.md', machine);
  await api.finish();
  await webConsole.finish();

  const provider = await startProvider(t, machine, 'login.example.com/realms/corp');
  provider.metadata = { authorization_endpoint: `${provider.issuer}/auth`, token_endpoint: `${provider.issuer}/token` };
  await startProvider(t, machine, 'ci.example.com');
  machine.replace({ 'https://s3.example.com': 'http://localhost:9000' });
  await machine.shell(`
    ostraka s3 enable photos
    ostraka bucket create photos backups
    cp password client-secret
    install -m 600 <(echo ${provider.token()}) token.jwt`);
  const sso = await Guide.open(t, 'docs/guides/sso.md', machine);
  await sso.finish();

  await startWebhook(t, machine);
  const monitoring = await Guide.open(t, 'docs/guides/monitoring.md', machine);
  await monitoring.runUntil('ostraka status');
  await machine.pool.pullDisk(1);
  await monitoring.run('ostraka status', { eventually: true, exitCode: 7 });
  await monitoring.run('ostraka events', { eventually: true });
  await monitoring.finish();
});
