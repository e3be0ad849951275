/** Checks that a cluster is lost before hosts with a new list recover it. Two clusters would split its history. */
import { refuse } from '../../base/errors.js';
import { tryPort } from '../../base/net/ports.js';
import { withoutBrackets } from '../../base/net/proxies.js';
import { parseStoreAddress } from '../../data/disk/s3/address.js';
import { dataPlaces } from '../../pool/config/pool-definition.js';
import type { KeyValueStore } from '../api/key-value.js';
import type { SurveyedPartition } from '../node/partition/survey-stores.js';
import { isHostStore } from '../registry/host-stores.js';
import { findHosts, type HostList, presentHosts } from '../registry/hosts.js';
import { serviceUrl } from './machine/host.js';
import { PORT_MS } from './machine/limits.js';

/** Returns the endpoint of a store if it accepts connections, and belongs to no host in the list. */
async function runningOutside(list: HostList, address: string): Promise<string[]> {
  const { endpoint } = parseStoreAddress(address);
  const isListed = presentHosts(list).some(
    (each) => isHostStore(address, each.id) || serviceUrl(each, 'store') === endpoint,
  );
  if (endpoint === undefined || isListed) return [];
  const { hostname, port } = new URL(endpoint);
  const failure = await tryPort(withoutBrackets(hostname), Number(port), PORT_MS);
  return failure === undefined ? [endpoint] : [];
}

/**
 * Checks that the old cluster does not run, and cannot, before it is recovered.
 * @throws OperatingError EBUSY if a host of the old cluster runs, ENXIO if the missing ones could run it
 */
export async function checkClusterIsLost(kv: KeyValueStore, found: SurveyedPartition): Promise<void> {
  const { list } = (await findHosts(kv)) ?? {};
  if (list?.plan.recovers !== true) return;
  const { membership, missing, missingAddresses, place } = found;
  const answers = await Promise.all(missingAddresses.map((address) => runningOutside(list, address)));
  const running = answers.flat();
  if (running.length > 0) {
    refuse(
      'EBUSY',
      `the old cluster still has running stores at ${running.join(', ')}`,
      `Run "ostraka cluster leave ${place.cluster} --force" on each reinstalled host, and join it to that cluster with its disks.`,
    );
  }

  const stores = dataPlaces(membership.members.filter(({ state }) => state !== 'failed')).length;
  if (missing.length > membership.m || 2 * missing.length >= stores) {
    refuse(
      'ENXIO',
      `${missing.length} of the ${stores} stores are missing`,
      'Join their hosts first. If those are lost for good, add --force.',
    );
  }
}
