/**
 * Decides which partitions of a cluster a command covers. `NAME.N` is one partition. The name alone stands for all of
 * them in a cluster of the scope "all", and otherwise for partition 0 unless the command has `--all`.
 */
import type { Client } from '../../admin/operations.js';
import { asOperatingError, ignoreFailure, type OperatingError, refuse } from '../../base/errors.js';
import { ignoreCodes } from '../../base/expected-errors.js';
import { partitionName, partitionNames } from '../../pool/config/partition-name.js';
import { findDefinition, isPoolName } from '../../pool/config/pool-definition.js';
import type { Context } from './context.js';
import { exitCodeOf, exitCodes } from './exit-codes.js';
import type { Output } from './output.js';
import type { Span } from './parameters.js';
import { askDaemon } from './with-pool.js';

/** These act on the entire cluster, so the name of a partition must not reach them as that of the cluster. */
const NEEDS_CLUSTER = /^(init|destroy|import|cluster)\b/;

/** These must also work while the node gives no answer: they report that themselves, or use this machine's files. */
const WORKS_WITHOUT_NODE = /^(status|events|audit|alert|settings)\b/;

/**
 * The pool is no cluster (EINVAL), its daemon is too old for the request (EPROTO, or ENOENT over HTTP), or the caller
 * may not ask (EACCES). After any other failure, a command for the whole cluster would run for partition 0 alone.
 */
export const ignoreNoScope = ignoreCodes('EINVAL', 'EPROTO', 'ENOENT', 'EACCES');

interface Cluster {
  readonly cluster: string;
  readonly partitions: number;
  /** It is unknown while the node is not running. */
  readonly scope: 'all' | 'one' | 'unknown';
}

/** Returns the cluster that the pool's definition on this machine names. */
async function definedCluster({ folders }: Context, pool: string | undefined): Promise<string | undefined> {
  if (pool === undefined || !isPoolName(pool)) return undefined;
  const definition = await findDefinition(folders, pool).catch(ignoreFailure);
  return definition?.cluster?.name;
}

/**
 * Returns undefined unless the pool is a partition. While the node is not running, the definitions on this machine tell
 * what they can.
 */
async function clusterOf(context: Context, title: string, pool: string | undefined): Promise<Cluster | undefined> {
  const { remote } = context;
  const ignore = WORKS_WITHOUT_NODE.test(title) ? ignoreFailure : ignoreNoScope;
  if (remote !== undefined) return remote(pool).request({ verb: 'cluster-scope' }).catch(ignore);

  const cluster = await definedCluster(context, pool);
  if (cluster === undefined) return undefined;
  const answer = await askDaemon(context, cluster, { verb: 'cluster-scope' }).catch(ignore);
  if (answer !== undefined) return answer;

  for (let partitions = 1; ; partitions++) {
    const clusterOfNext = await definedCluster(context, partitionName(cluster, partitions));
    if (clusterOfNext !== cluster) return { cluster, partitions, scope: 'unknown' };
  }
}

/** Returns the name of the pool if the text is `CLUSTER.0`. */
export async function firstPartition(context: Context, title: string, text: unknown): Promise<string | undefined> {
  if (typeof text !== 'string' || NEEDS_CLUSTER.test(title)) return undefined;
  const name = /^(.+)\.0$/.exec(text)?.[1];
  if (name === undefined || !isPoolName(`${name}.0`)) return undefined;
  if (context.remote !== undefined) {
    const served = await clusterOf(context, title, undefined);
    return served?.cluster === name ? name : undefined;
  }

  // A pool may itself have a name that ends in ".0".
  const [own, base] = await Promise.all(
    [`${name}.0`, name].map((each) => findDefinition(context.folders, each).catch(ignoreFailure)),
  );
  return own === undefined && base?.cluster?.name === name ? name : undefined;
}

export interface Reach {
  /** The partitions, if the command covers all. */
  readonly pools?: readonly string[];
  /** What a definition says of its partitions. Without it, the daemon goes by the scope. */
  readonly partitions?: 'all' | 'one';
}

/**
 * A command has the option for `all` partitions, the very `name` of its pool, or another spelling, which means `one`
 * partition.
 */
export type Asked = 'all' | 'name' | 'one';

export async function reachOf(
  context: Context,
  title: string,
  span: Span | undefined,
  pool: string,
  asked: Asked,
): Promise<Reach> {
  if (span === undefined || span === 'named' || pool === '' || (span === 'own' && asked === 'all')) return {};
  const found = await clusterOf(context, title, pool);
  if (asked === 'all' && found === undefined) refuse('EINVAL', `pool "${pool}" is not a cluster`, 'Leave out --all.');
  if (found === undefined) return {};
  const { cluster, partitions, scope } = found;
  if (asked === 'all' && cluster !== pool) {
    refuse('EINVAL', `pool "${pool}" is only one partition`, `Give the name of its cluster, "${cluster}".`);
  }
  if (cluster !== pool) return {};
  if (asked === 'one') return scope === 'all' ? { partitions: 'one' } : {};
  if (asked === 'name' && scope !== 'all') {
    // The `--all` of these commands has another meaning.
    const option = /^(lost|quota) /.test(title) ? '--all-partitions' : '--all';
    const advice = span === 'single' ? `The others are ${cluster}.1 and so on` : `For all of them, add ${option}`;
    const subject = scope === 'one' ? 'This' : 'The node is not running, so this';
    if (partitions > 1 && span !== 'own') {
      context.output.note(`${subject} covers only partition 0 of ${partitions}. ${advice}.`);
    }
    return {};
  }
  if (span === 'single' && partitions > 1) {
    refuse(
      'EINVAL',
      `"ostraka ${title}" takes one partition`,
      `Give one of ${cluster}.0 to ${cluster}.${partitions - 1}.`,
    );
  }
  return { pools: partitionNames({ name: cluster, partitions }), partitions: 'all' };
}

/** Returns a client whose requests for definitions name their partitions. */
export async function scopedClient(client: Client, partitions: 'all' | 'one'): Promise<Client> {
  const { operations } = await import('../../admin/operations.js');
  const isScoped = (verb: string): boolean => Object.hasOwn(operations.get(verb)?.request ?? {}, 'partitions');
  return {
    get path() {
      return client.path;
    },
    set path(path) {
      client.path = path;
    },
    request: (request) => client.request(isScoped(request.verb) ? { ...request, partitions } : request),
    close: () => client.close(),
  };
}

interface Pass {
  readonly documents: object[];
  readonly failed: Map<string, OperatingError>;
  readonly absent: OperatingError[];
  /** The exit codes that the runs have set. */
  readonly codes: number[];
  /** What the runs have returned. */
  readonly marks: Set<unknown>;
}

async function runPass(
  output: Output,
  span: Span,
  pools: readonly string[],
  run: (pool: string, output: Output) => Promise<unknown>,
): Promise<Pass> {
  const pass: Pass = { documents: [], failed: new Map(), absent: [], codes: [], marks: new Set() };
  let hasPrinted = false;
  for (const [partition, pool] of pools.entries()) {
    let json = '';
    let needsHeading = pools.length > 1 && span !== 'first';
    const own = output.filtered((text, isResult) => {
      if (isResult && output.wantsJson) {
        json += text;
        return undefined;
      }
      if (needsHeading) {
        if (hasPrinted) output.line();
        output.remark(output.colours.bold(`Partition ${pools[0]}.${partition}:`));
        needsHeading = false;
      }
      hasPrinted = true;
      return text;
    });
    try {
      process.exitCode = undefined;
      const mark = await run(pool, own).finally(() => own.endProgress());
      pass.marks.add(mark);
      pass.codes.push(Number(process.exitCode ?? 0));
      const document: unknown = json === '' ? {} : JSON.parse(json);
      const fields = Array.isArray(document) ? { items: document } : (document as object);
      pass.documents.push({ pool, partition, ...fields });
      if (span === 'first') break;
    } catch (thrown) {
      // A usage error is the same for all partitions.
      if (thrown instanceof Error && thrown.name === 'CommanderError') throw thrown;
      const error = asOperatingError(thrown);
      if (span !== 'each' && error.code === 'ENOENT') pass.absent.push(error);
      else pass.failed.set(`${pools[0]}.${partition}`, error);
    }
  }
  return pass;
}

/** Returns the error that stands for the entire pass, if a list of the partitions would only repeat it. */
function commonError({ documents, failed, absent }: Pass, partitions: number): OperatingError | undefined {
  const failures = [...failed.values()];
  const first = failures[0] ?? absent[0];
  if (first === undefined || partitions === 1) return first;
  if (documents.length > 0 || failures.length === 1) return undefined;
  return failures.every(({ message }) => message === first.message) ? first : undefined;
}

/**
 * Runs a command for each partition, also if it fails for some. A command that must cover every key returns a mark of
 * the bucket map. If the marks differ, keys may have moved to a partition that was already done, and all run once more.
 */
export async function runInPartitions(
  { output }: Context,
  span: Span,
  pools: readonly string[],
  run: (pool: string, output: Output) => Promise<unknown>,
): Promise<void> {
  let pass = await runPass(output, span, pools, run);
  const bucketMaps = [...pass.marks].filter((mark) => typeof mark === 'string');
  if (bucketMaps.length > 1) {
    output.note('Buckets have changed their partitions meanwhile, so the command runs once more.');
    pass = await runPass(output, span, pools, run);
  }

  const { documents, failed, codes } = pass;
  // A fault that remains in one partition matters more than a repair in another.
  process.exitCode = codes.find((code) => code !== 0 && code !== exitCodes.repaired.code) ?? Math.max(0, ...codes);
  const common = commonError(pass, pools.length);
  if (common !== undefined) throw common;

  output.result({
    cluster: pools[0],
    partitions: documents,
    failed: [...failed].map(([pool, { message }]) => ({ pool, error: message })),
  });
  for (const [pool, error] of failed) {
    output.note(`The command has failed for partition ${pool}:`);
    output.error(error);
    process.exitCode = exitCodeOf(error);
  }
}
