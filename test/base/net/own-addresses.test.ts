/** Lists the addresses of a network namespace that the test has set up. */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import t from 'tap';
import { ownAddresses } from '../../../src/base/net/own-addresses.js';
import { exists } from '../../support/pool.js';
import { run } from '../../support/run.js';

const ip = (words: string): Promise<unknown> => run('ip', words.split(' '));

t.test('secondary addresses count, and routes to other machines do not', { skip: lacksOwnNetwork }, async (t) => {
  await ip('link add br0 type bridge');
  const expected = ['192.0.2.1', '192.0.2.2'];
  if (await exists('/proc/self/net/if_inet6')) {
    await ip('link set br0 addrgenmode none');
    expected.push('2001:db8::a:0:1');
  }
  await ip('link set br0 up');
  for (const address of expected) await ip(`address add ${address}/24 dev br0`);
  await ip('route add 192.0.2.2/32 dev br0');
  await ip('route add 198.51.100.1/32 dev br0');
  t.same(await ownAddresses(), expected);
});
