/** Lets the page of the disks show the store of a cluster's host, in place of a partition. */
import type { ComponentChildren } from 'preact';
import { useContext, useEffect } from 'preact/hooks';
import { onHost } from '../../admin/partition-answers.js';
import { control, type Control } from '../api/client.js';
import { Select } from '../ui/field.js';
import { ObservableValue, useLoad, useStore } from '../ui/load.js';
import { PoolStatus, usePoolStatus, WholeStatus } from '../ui/pool-status.js';

const STATUS_EVERY_MS = 2000;

/** The name of the host whose disks are shown. Empty while no host is chosen. */
export const chosenHost = new ObservableValue('');

/** Sends a request to the pool that the page shows. */
export const diskControl: Control = (request) =>
  chosenHost.value === '' ? control(request) : onHost({ request: control }, chosenHost.value).request(request);

/** Chooses whether the page shows the cluster's stores, or the disks of one host. */
export function HostChoice() {
  const hosts = useContext(WholeStatus)?.data?.hosts;
  const chosen = useStore(chosenHost);
  if (hosts === undefined) return null;
  const names = [...new Set(hosts.map(({ name }) => name))];
  const options = [
    { value: '', label: 'The stores of the cluster' },
    ...names.map((name) => ({ value: name, label: `The disks of ${name}` })),
  ];
  return (
    <Select label="Shown disks" hideLabel options={options} value={chosen} onChange={(name) => chosenHost.set(name)} />
  );
}

/** Gives its children the status of the chosen host's store. */
export function OnChosenHost({ children }: { readonly children: ComponentChildren }) {
  const host = useStore(chosenHost);
  const ofPool = usePoolStatus();
  const load = async () => (host === '' ? undefined : diskControl({ verb: 'status' }));
  const ofHost = useLoad(load, [host], STATUS_EVERY_MS);
  // The disks of a host that has gone must not stay on the screen as working.
  const data = ofHost.error === undefined ? ofHost.data : undefined;
  useEffect(() => () => chosenHost.set(''), []);
  return <PoolStatus.Provider value={host === '' ? ofPool : { ...ofHost, data }}>{children}</PoolStatus.Provider>;
}
