/** The three servers and the daemon. The checks connect as the settings say, and as they forbid. */
import { rm } from 'node:fs/promises';
import { must } from '../../../src/base/assert.js';
import { freePort } from '../../support/ports.js';
import { LOCAL, someOptions, type Action, type Choice } from '../action.js';
import { claim, outcomeOf } from '../claims.js';
import { each, words } from '../words.js';
import type { Dice } from '../dice.js';
import { FAR_KEY } from '../world/far-server.js';
import { isServed, send } from '../world/http.js';
import type { Named } from '../world/settings.js';
import { FAILURES_A_SECOND, type ServerName, type World } from '../world/world.js';
import { newWebsite, visit } from './rules.js';

const DOMAIN = 'files.invalid';
const PROXIES = ['192.0.2.1', '192.0.2.2'];
const PROXY_CHOICE: Choice = [each('--trusted-proxy', PROXIES), { trustedProxies: PROXIES }];

const OWN_CHOICES: Readonly<Record<ServerName, readonly Choice[]>> = {
  s3: [
    [words`--compat minio`, { compat: 'minio' }],
    [words`--compat none`, { compat: undefined }],
    [words`--region eu-north-1`, { region: 'eu-north-1' }],
    [words`--domain ${DOMAIN}`, { domain: DOMAIN }],
    [words`--block-public-access`, { blockPublicAccess: true }],
    [words`--limit key-rate=900 --limit key-requests=90`, { 'limits/key_rate': 900, 'limits/key_requests': 90 }],
    PROXY_CHOICE,
  ],
  console: [[words`--domain ${DOMAIN} --domain nas.invalid`, { domains: [DOMAIN, 'nas.invalid'] }], PROXY_CHOICE],
  website: [[words`--domain ${DOMAIN}`, { domain: DOMAIN }]],
};

/** A further `enable` drops these, none of which protects anything. */
const DROPPED_BY_ENABLE: Readonly<Record<ServerName, Named>> = {
  s3: { 's3/region': 'us-east-1', 's3/domain': undefined, 's3/limits/failures': undefined },
  console: { 'console/domains': undefined },
  website: { 'website/domain': undefined },
};

async function reconfigure(world: World, server: ServerName, change: object): Promise<void> {
  const definition = await world.definition();
  await world.call(server, { settings: { ...must(definition[server], 'the server is enabled'), ...change } });
}

async function drawOptions(world: World, dice: Dice, server: ServerName) {
  const port = await freePort();
  const { tls } = world;
  const secure: Choice = [words`--cert ${tls.cert} --key ${tls.key}`, { tls }];
  const plain: Choice = [words`--plain-http`, { tls: undefined }];
  const moved: Choice = [words`--listen 127.0.0.1:${port}`, { port }];
  return someOptions(dice, server, [dice.pick([secure, plain]), moved, ...OWN_CHOICES[server]]);
}

async function claimServers(world: World, server: ServerName, site: string): Promise<void> {
  const { s3, website } = await world.definition();
  const address = await world.addressOf(server);
  const request = { headers: { host: server === 'website' ? `${site}.localhost` : 'localhost' } };
  await send(address, '/', request);
  const plain = await send({ port: address.port }, '/', request).catch(() => undefined);
  claim('the server speaks plain HTTP', plain !== undefined && plain.status !== 400, address.ca === undefined);

  const isPublic = s3?.blockPublicAccess !== true;
  claim('a public object is served', await world.canGet(undefined, `${site}/index.html`), isPublic);
  claim('a website is served', isServed(await visit(world, site, '/', website?.domain)), isPublic);
}

function serverChange(server: ServerName, verb: string): Action {
  return {
    name: `${server} ${verb}`,
    operations: [server],
    routes: LOCAL,
    async plan(world, dice) {
      const site = await newWebsite(world, dice);
      const protections = { tls: world.tls, ...(server === 's3' && { blockPublicAccess: true }) };
      if (dice.oneIn(2)) await reconfigure(world, server, protections);
      const { options, sets } = await drawOptions(world, dice, server);
      return {
        command: words`${server} ${verb} tank ${options}`,
        sets: verb === 'enable' ? { ...DROPPED_BY_ENABLE[server], ...sets } : sets,
        interrupts: server === 'console' ? undefined : 's3',
        async check() {
          await claimServers(world, server, site);
          if (server !== 's3') return;
          // The readers of other steps rely on these.
          const { s3 } = await world.definition();
          const limits = { ...s3?.limits, failures: FAILURES_A_SECOND };
          await reconfigure(world, 's3', { blockPublicAccess: undefined, limits });
        },
      };
    },
  };
}

export const serverActions: readonly Action[] = [
  serverChange('s3', 'enable'),
  serverChange('s3', 'set'),
  serverChange('console', 'enable'),
  serverChange('console', 'set'),
  serverChange('website', 'enable'),
  serverChange('website', 'set-server'),
  {
    name: 'disable a server',
    operations: [],
    routes: LOCAL,
    async plan(world, dice) {
      const server = dice.pick(['s3', 'console', 'website']);
      const { [server]: settings } = await world.definition();
      const address = await world.addressOf(server);
      return {
        command: words`${server} disable tank`,
        sets: { [server]: undefined },
        interrupts: 's3',
        async check() {
          claim('a request to the old address', await outcomeOf(send(address, '/')), 'ECONNREFUSED');
          await world.call(server, { settings });
        },
      };
    },
  },
  {
    name: 'restart',
    operations: ['restart'],
    routes: ['socket'],
    async plan(world) {
      const epoch = async () => (await world.call('status', {})).log?.epoch;
      const oldEpoch = await epoch();
      return {
        command: words`restart tank`,
        interrupts: 's3',
        check: async () => claim('a new daemon leads the log', (await epoch()) !== oldEpoch),
      };
    },
  },
  {
    name: 'unmount',
    operations: ['stop'],
    routes: ['socket'],
    async plan(world, dice) {
      await world.documents.edit(dice);
      return {
        command: words`unmount tank`,
        interrupts: 'pool',
        check: () => world.verifyFiles(),
      };
    },
  },
  {
    name: 'revoke the root key of a server',
    operations: ['server-start', 'server-listen', 'server-reload', 'server-store'],
    routes: ['far'],
    async plan(world) {
      const far = await world.far();
      const hook = world.fresh('pager');
      await far.pool.ostraka(words`alert add far --webhook ${world.webhooks.urlOf(hook)}`);
      return {
        command: words`key disable far ${FAR_KEY.id}`,
        async check() {
          // A new container has only the volumes.
          await far.stop();
          await rm(String(far.pool.env.OSTRAKA_CONFIG_DIR), { recursive: true });
          await far.start();
          claim('the revoked key works after a restart', isServed(await far.s3('')), false);
          await far.reload();
          claim('the revoked key works after a reload', isServed(await far.s3('')), false);
          await far.pool.ostraka(words`alert test far`);
          claim('the receiver of alerts has survived', world.webhooks.count(hook) > 0);
          await far.pool.ostraka(words`key enable far ${FAR_KEY.id}`);
        },
      };
    },
  },
];
