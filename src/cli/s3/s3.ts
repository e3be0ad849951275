/** `ostraka s3`: turns the S3 API of a pool on and off. */
import type { Command } from 'commander';
import { storeS3Settings } from '../../config/pool-definition.js';
import {
  checkCertificate,
  DEFAULT_LISTEN,
  DEFAULT_REGION,
  isExposed,
  parseDomain,
  parseRegion,
  type S3Settings,
} from '../../config/s3-settings.js';
import { s3Report, type S3Report } from '../../monitoring/api/server-report.js';
import type { Context } from '../shared/context.js';
import { append } from '../shared/pool-arguments.js';
import { LIMITS_HELP, parseLimits, parseProxy } from './limits.js';
import { configureServer, listeningOf, type ListenArguments } from './server-settings.js';

interface EnableArguments extends ListenArguments {
  readonly domain?: string;
  readonly region: string;
  readonly signatureV2?: boolean;
  readonly blockPublicAccess?: boolean;
  readonly limit?: readonly string[];
  readonly trustedProxy?: readonly string[];
}

const ENABLE_HELP = `
The pool's daemon serves S3 at once, and at every later "ostraka mount" or
"ostraka serve". Each call replaces all earlier options. With port 0 the daemon
picks a free port at each start, and "ostraka status" shows it.
${LIMITS_HELP}
Example:
  ostraka s3 enable photos
  ostraka s3 enable photos --listen 0.0.0.0:443 --cert s3.crt --key s3.key
  ostraka s3 enable photos --limit key-rate=500 --trusted-proxy 127.0.0.1
`;

export function addS3(program: Command, context: Context): void {
  const { output } = context;
  const s3 = program.command('s3').description('turn the S3 API of a pool on or off');
  s3.addHelpText('after', '\nExample:\n  ostraka s3 enable photos\n  ostraka key create photos backup\n');
  s3.command('enable')
    .description("serve a pool's buckets over the S3 API, now and at every later start")
    .argument('<NAME>', 'the pool')
    .option('--listen <ADDRESS:PORT>', 'where to listen', DEFAULT_LISTEN)
    .option('--cert <FILE>', 'serve HTTPS with this certificate chain, in PEM; it is reloaded when it changes')
    .option('--key <FILE>', "the certificate's private key, in PEM")
    .option('--domain <NAME>', 'also accept requests to the host BUCKET.NAME')
    .option('--region <NAME>', 'the region', DEFAULT_REGION)
    .option('--signature-v2', 'also accept the obsolete Signature Version 2')
    .option('--block-public-access', 'refuse and ignore public ACLs and bucket policies in all buckets')
    .option('--limit <NAME=COUNT>', 'change a limit on connections, requests or their rate; may be repeated', append)
    .option('--trusted-proxy <CIDR>', 'believe X-Forwarded-For and X-Forwarded-Proto from these addresses; may be repeated', append)
    .option('--json', 'print JSON')
    .addHelpText('after', ENABLE_HELP)
    .action((name: string, options: EnableArguments) => enable(context, name, settingsOf(options)));
  s3.command('disable')
    .description('stop serving S3; buckets, keys and files are kept')
    .argument('<NAME>', 'the pool')
    .option('--json', 'print JSON')
    .addHelpText('after', '\nExample:\n  ostraka s3 disable photos\n')
    .action(async (name: string) => {
      await configureS3(context, name, undefined);
      output.line(`S3 is disabled for pool "${name}".`);
      output.result({ pool: name, enabled: false });
    });
}

function settingsOf(options: EnableArguments): S3Settings {
  const { domain, region, signatureV2 = false, blockPublicAccess, limit, trustedProxy } = options;
  return {
    ...listeningOf(options),
    ...(domain !== undefined && { domain: parseDomain(domain) }),
    region: parseRegion(region),
    signatureV2,
    ...(blockPublicAccess === true && { blockPublicAccess }),
    ...(limit !== undefined && { limits: parseLimits(limit) }),
    ...(trustedProxy !== undefined && { trustedProxies: trustedProxy.map(parseProxy) }),
  };
}

async function enable(context: Context, name: string, settings: S3Settings): Promise<void> {
  const { output } = context;
  await checkCertificate(settings);
  const report = await configureS3(context, name, settings);
  const warnings = isExposed(settings)
    ? ['this is plain HTTP, so others on the network can read the data and replay requests. Use --cert and --key for HTTPS.']
    : [];
  for (const warning of warnings) output.warning(warning);
  if (typeof report?.endpoint === 'string') output.line(`Pool "${name}" serves S3 at ${report.endpoint}`);
  else output.paragraph(`S3 is enabled for pool "${name}". It starts with "ostraka mount" or "ostraka serve ${name}".`);
  output.result({ pool: name, enabled: true, ...report, warnings });
}

/** Changes the S3 settings through the pool's daemon or, if none runs, in its definition. Undefined disables S3. */
async function configureS3(context: Context, name: string, settings: S3Settings | undefined): Promise<S3Report | null> {
  const store = (): Promise<void> => storeS3Settings(context.folders, name, settings);
  return ((await configureServer(context, name, { verb: 's3', settings }, store)) as S3Report | null) ?? s3Report(settings);
}
