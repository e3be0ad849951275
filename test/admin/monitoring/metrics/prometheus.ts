/**
 * Runs Debian's Prometheus on loopback with the shipped alert rules, and promtool. A missing program fails the test.
 */
import type { Buffer } from 'node:buffer';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, writeFile } from 'node:fs/promises';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { until, type Teardown } from '../../../support/pool.js';

/** native/setup.sh unpacks the programs here. */
const unpacked = join(process.env.XDG_CACHE_HOME || join(homedir(), '.cache'), 'ostraka/prometheus/usr/bin');
const env = { ...process.env, PATH: `${process.env.PATH ?? ''}:${unpacked}` };

export const shipped = (name: string): string =>
  fileURLToPath(new URL(`../../../../../docs/monitoring/${name}`, import.meta.url));
export const RULES = shipped('prometheus-rules.yml');

export async function promtool(args: readonly string[], input = ''): Promise<{ code: unknown; output: string }> {
  const child = spawn('promtool', args, { env });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (data: Buffer) => (output += data.toString()));
  child.stdin.end(input);
  const [code] = (await once(child, 'close')) as unknown[];
  return { code, output };
}

/** Returns the value of each series of a scrape, by its name and labels without the prefix and the pool. */
export function seriesOf(text: string): Map<string, number> {
  const lines = text.split('\n').filter((line) => line.startsWith('ostraka_'));
  const short = (line: string): string =>
    line.slice('ostraka_'.length, line.lastIndexOf(' ')).replace(/\{pool="\w+"\}|,pool="\w+"/, '');
  return new Map(lines.map((line) => [short(line), Number(line.slice(line.lastIndexOf(' ')))]));
}

export interface Rule {
  readonly name: string;
  readonly query: string;
  readonly health: string;
  readonly alerts: readonly { readonly annotations: Readonly<Record<string, string>> }[];
}

export class Prometheus {
  private constructor(private readonly url: string) {}

  /** @param target HOST:PORT, or the jobs and other settings in place of the usual ones */
  static async start(t: Teardown, folder: string, target: string | object): Promise<Prometheus> {
    await mkdir(folder, { recursive: true });
    const config = {
      global: { scrape_interval: '1s', evaluation_interval: '1s' },
      rule_files: [RULES],
      scrape_configs: [{ job_name: 'ostraka', static_configs: [{ targets: [target] }] }],
      ...(typeof target === 'object' && target),
    };
    await writeFile(join(folder, 'prometheus.yml'), JSON.stringify(config));
    const args = ['--config.file=prometheus.yml', '--storage.tsdb.path=data', '--web.listen-address=127.0.0.1:0'];
    const child = spawn('prometheus', args, { cwd: folder, env, stdio: ['ignore', 'ignore', 'pipe'] });
    await once(child, 'spawn');
    const exited = once(child, 'exit');
    t.teardown(async () => {
      child.kill('SIGKILL');
      await exited;
    });
    let log = '';
    child.stderr.on('data', (data: Buffer) => (log += data.toString()));
    const address = (): string | undefined => /msg="Listening on" address=(127\.0\.0\.1:\d+)/.exec(log)?.[1];
    await until('Prometheus is ready', () => {
      if (child.exitCode !== null) throw new Error(log);
      return Promise.resolve(log.includes('Server is ready') && address() !== undefined);
    });
    return new Prometheus(`http://${address() ?? ''}`);
  }

  /** @throws Error if Prometheus refuses the expression */
  async query(query: string): Promise<number[]> {
    const { result } = await this.#get<{ result: { value: [number, string] }[] }>(
      `query?${new URLSearchParams({ query }).toString()}`,
    );
    return result.map(({ value }) => Number(value[1]));
  }

  async rules(): Promise<Rule[]> {
    return (await this.#get<{ groups: { rules: Rule[] }[] }>('rules')).groups.flatMap(({ rules }) => rules);
  }

  async #get<Data>(path: string): Promise<Data> {
    const answer = (await (await fetch(`${this.url}/api/v1/${path}`)).json()) as { data: Data; error?: string };
    if (answer.error !== undefined) throw new Error(`${decodeURIComponent(path)}: ${answer.error}`);
    return answer.data;
  }
}
