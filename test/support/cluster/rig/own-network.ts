/**
 * Runs the program again in a network namespace of its own, where it can build a bridge without touching the machine's
 * network. A test imports this module first, so that nothing else has been loaded when the first process hands over.
 */
import { spawnSync } from 'node:child_process';

const MARK = 'OSTRAKA_TEST_OWN_NETWORK';
const works = (command: string, ...args: string[]): boolean =>
  spawnSync(command, args, { stdio: 'ignore' }).status === 0;

if (
  process.env[MARK] === undefined &&
  works('unshare', '--net', 'sh', '-c', 'ip link add br0 type bridge && nft add table inet trial')
) {
  // The second process dies with the first, however that ends.
  const command = [
    '--pdeathsig',
    'KILL',
    'unshare',
    '--net',
    process.execPath,
    ...process.execArgv,
    ...process.argv.slice(1),
  ];
  process.exit(spawnSync('setpriv', command, { stdio: 'inherit', env: { ...process.env, [MARK]: '1' } }).status ?? 1);
}

/** The reason to skip a test, or false if this process has its own network. */
export const lacksOwnNetwork: string | false =
  process.env[MARK] === undefined && 'network namespaces need root, iproute2 and nftables';
