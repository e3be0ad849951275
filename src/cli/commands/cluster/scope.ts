/** `ostraka cluster scope`: chooses what the name of a cluster stands for. */
import { remoteCommand } from '../../shared/command.js';
import { SCOPES } from '../../../pool/config/cluster-settings.js';

export const scope = remoteCommand('scope', "show or change whether a cluster's name means all partitions", {
  takes: {
    '<NAME>': 'the cluster',
    '[SCOPE]': { about: 'all partitions, or only one, which is partition 0', choices: SCOPES },
  },
  help: `
With "all", a command with the cluster's name covers every partition, and NAME.0
is partition 0. Its JSON then has an entry for each partition, so check your
scripts first. Existing definitions, such as backups, stay as they are.`,
  examples: ['big', 'big all'],
}).action(async ({ output, send }, given) => {
  const report =
    given.scope === undefined
      ? await send({ verb: 'cluster-scope' })
      : await send({ verb: 'cluster-scope-set', scope: given.scope });
  output.line(`The name "${report.cluster}" stands for ${report.scope === 'all' ? 'all partitions' : 'partition 0'}.`);
  output.result(report);
});
