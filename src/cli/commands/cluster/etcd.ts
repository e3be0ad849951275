/** `ostraka cluster etcd`: manages the further etcds, which hold the logs of partitions. */
import { refuse } from '../../../base/errors.js';
import { isPoolName } from '../../../pool/config/pool-definition.js';
import { recordSuccess } from '../../shared/audited.js';
import { command, noun } from '../../shared/command.js';
import { append } from '../../shared/parameters.js';
import { etcdWarnings, findCluster, KNOWN_ETCD, memberUrls, withEtcd } from './etcd-options.js';

const NAMES = { '<NAME>': 'the cluster', '<LABEL>': 'your name for the further etcd' } as const;

const set = command('set', 'add an etcd for the logs of new partitions, or change its members', {
  takes: {
    ...NAMES,
    '--members <URLS>': {
      about: 'the client URLs of its members, separated by commas',
      collect: append,
      parse: (lists: string[]) => lists.join(),
      required: true,
    },
    '--lost': 'accept an empty etcd in place of a lost one; the cluster then halts until it is recovered',
    ...KNOWN_ETCD,
  },
  help: `
Each node uses the certificates and the user that it has for the first etcd.
Running nodes follow a change of the members within seconds.`,
  examples: ['big second --members h4,h5,h6'],
}).action(async ({ context, folders, output, pool }, { label, members, lost = false, ...given }) => {
  if (!isPoolName(label)) {
    refuse('EINVAL', 'the label is not valid', 'Give 1 to 63 letters, digits, dots, dashes and underscores.');
  }
  const target = await findCluster(folders, pool, given);
  const endpoints = memberUrls(members, target.etcd);
  const { setLogEtcd } = await import('../../../cluster/node/growth/log-etcds.js');
  const warnings = await withEtcd(target, (kv) => setLogEtcd(kv, { name: label, endpoints, lost }));
  warnings.push(...etcdWarnings({ ...target.etcd, endpoints }));
  await recordSuccess(context, target.name, 'cluster-etcd-set', { label, endpoints, lost });
  output.warnings(warnings);
  output.line(`Cluster "${target.name}" reaches etcd "${label}" at ${endpoints.join(', ')}.`);
  output.result({ name: target.name, label, members: endpoints, warnings });
});

const remove = command('remove', 'forget a further etcd that holds no partition', {
  takes: { ...NAMES, ...KNOWN_ETCD },
  examples: ['big second'],
}).action(async ({ context, folders, output, pool }, { label, ...given }) => {
  const target = await findCluster(folders, pool, given);
  const { removeLogEtcd } = await import('../../../cluster/node/growth/log-etcds.js');
  await withEtcd(target, (kv) => removeLogEtcd(kv, label));
  await recordSuccess(context, target.name, 'cluster-etcd-remove', { label });
  output.line(`Cluster "${target.name}" no longer uses etcd "${label}".`);
  output.result({ name: target.name, label });
});

export const etcdCommands = noun('etcd', "spread the partitions' logs over several etcds", {
  examples: ['set big second --members h4,h5,h6'],
}).of([set, remove]);
