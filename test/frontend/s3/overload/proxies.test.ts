/** Tests how the address of a client is found and counted. */
import t from 'tap';
import { Proxies, addressGroup, plainAddress } from '../../../../src/frontend/s3/overload/addresses.js';
import { GatedRig } from './gated-rig.js';

t.test('IPv6 addresses count by their /64, and mapped ones as IPv4', async (t) => {
  const group = (address: string): string => addressGroup(plainAddress(address));
  t.equal(group('::ffff:192.0.2.1'), '192.0.2.1');
  t.equal(group('2001:db8::1'), group('2001:0DB8:0:0:ffff::2'));
  t.equal(group('fe80::1%eth0'), group('fe80::2'));
  t.equal(
    new Set(['2001:db8::1', '2001:db8:0:1::1', '2001:db8::2:0:0:0:1', '192.0.2.1', '192.0.2.2'].map(group)).size,
    5,
  );
});

t.test('forwarded headers', async (t) => {
  const proxies = new Proxies(['10.0.0.0/8', 'fd00::/8']);
  const proxy = { address: '10.0.0.1', secure: true, tlsVersion: '1.3' };
  const forwarded = (name: string, value: string): unknown =>
    proxies.clientOf(proxy, new Map([[`x-forwarded-${name}`, value]]));
  const addresses = {
    '192.0.2.1': '192.0.2.1',
    '203.0.113.9, 192.0.2.1, fd00::1,10.1.1.1': '192.0.2.1',
    'forged, 10.0.0.7, 192.0.2.1:4711': '192.0.2.1',
    '[2001:DB8::1]:443': '2001:db8::1',
    '::ffff:c000:201, ::ffff:10.0.0.2': '192.0.2.1',
    '10.0.0.3, 10.0.0.2': '10.0.0.3',
  };
  for (const [value, address] of Object.entries(addresses)) {
    t.strictSame(forwarded('for', value), { address, secure: true }, value);
  }
  for (const value of [
    '',
    'unknown',
    '192.0.2.1,',
    '192.0.2.1, x, 10.0.0.2',
    '192.0.2.0/24',
    '192.0.2',
    '010.0.0.1',
    '10.0.0.2,'.repeat(20) + '10.0.0.2',
  ]) {
    t.throws(() => forwarded('for', value), { message: /X-Forwarded-For/ }, value);
  }
  for (const [value, secure] of Object.entries({
    HTTPS: true,
    'http, https': true,
    http: false,
    'https,http': false,
    '': false,
  })) {
    t.strictSame(forwarded('proto', value), { address: proxy.address, secure }, value);
  }
  t.equal(proxies.clientOf(proxy, new Map()), proxy);
});

t.test('only a trusted proxy is believed, and its clients have limits of their own', async (t) => {
  const gated = await GatedRig.open(t, {
    trustedProxies: ['127.0.0.2'],
    limits: { address_requests: 1, address_connections: 1 },
  });
  const from = (address: string): Record<string, string> => ({
    'x-forwarded-for': address,
    'x-forwarded-proto': 'https',
  });
  await gated.hold('127.0.0.1', from('192.0.2.1'));
  await gated.hold('127.0.0.2', from('192.0.2.1'));
  await gated.hold('127.0.0.2', from('2001:db8::1'));
  t.strictSame(gated.clients, [
    { address: '127.0.0.1', secure: false },
    { address: '192.0.2.1', secure: true },
    { address: '2001:db8::1', secure: true },
  ]);
  const raw = await gated.connect('127.0.0.2');
  for (const [address, outcome] of Object.entries({
    '2001:db8::2': 'SlowDown',
    '192.0.2.2': '200',
    unknown: 'BadRequest',
  })) {
    t.equal(await gated.ask(raw, gated.rig.head('GET', '/b/k', from(address))), outcome, address);
  }
});
