/** `ostraka cluster`: runs a pool on several machines. */
import type { Command } from 'commander';
import type { Context } from '../shared/context.js';
import { addClusterInit } from './init.js';
import { addJoin, addLeave } from './join.js';
import { addMove } from './move.js';
import { addClusterStatus } from './status.js';

const HELP = `
Example:
  ostraka cluster init big --etcd h1,h2,h3 \\
    --disk 's3://big/a?endpoint=https://h1:9100' --zone h1 \\
    --disk 's3://big/b?endpoint=https://h2:9100' --zone h2 \\
    --disk 's3://big/c?endpoint=https://h3:9100' --zone h3
  ostraka cluster join big --etcd h1,h2,h3 --advertise https://h1:9400
  ostraka cluster status big
`;

export function addCluster(program: Command, context: Context): void {
  const cluster = program.command('cluster').description('run a pool on several machines, with etcd and S3 stores');
  cluster.addHelpText('after', HELP);
  for (const add of [addClusterInit, addJoin, addClusterStatus, addMove, addLeave]) add(cluster, context);
}
