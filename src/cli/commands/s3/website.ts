/** `ostraka website`: turns the address of websites on and off, and makes buckets websites. */
import type { WebsiteReport } from '../../../admin/websites/operations.js';
import { refuse } from '../../../base/errors.js';
import { DEFAULT_WEBSITE_LISTEN, type WebsiteSettings, parseListen } from '../../../pool/config/s3-settings.js';
import { WEBSITE_XML_BYTES_MAX } from '../../../frontend/s3/protocol/limits.js';
import { websiteServerReport, type WebsiteServerReport } from '../../../admin/monitoring/api/server-report.js';
import { command, noun, remoteCommand, type CommandSession } from '../../shared/command.js';
import type { Output } from '../../shared/output.js';
import { type Given, refuseValue, POOL } from '../../shared/parameters.js';
import { changedOptions, replacedOptions, UNSET, warnIfUnreadable } from '../../shared/single-changes.js';
import { changeServer, configure, disableServer, type ServerKind } from './change-server.js';
import { readDocument } from './document.js';
import { WEBSITE_OPTIONS, websiteChange, WEBSITE_REMOVALS, withRemovals } from './server-options.js';

const BUCKET = { ...POOL, '<BUCKET>': 'the bucket' } as const;
const PAGES = {
  '--index <NAME>': 'the page of each folder (default: index.html)',
  '--error <KEY>': 'the page for a key that is missing or private',
  '--redirect-to <HOST>': {
    about: 'redirect every request to this host, or to https://HOST',
    conflicts: ['index', 'error'],
  },
} as const;
const SITE = {
  ...PAGES,
  '--file <FILE>': {
    about: 'take the configuration from a JSON document; - is standard input',
    conflicts: ['index', 'error', 'redirectTo'],
  },
} as const;

const SERVER: ServerKind<WebsiteSettings, WebsiteServerReport> = {
  verb: 'website',
  name: 'the server of websites',
  risk: 'read and change the pages on their way',
  defaults: () => parseListen(DEFAULT_WEBSITE_LISTEN),
  read({ name, s3, website: settings }) {
    if (s3 === undefined) {
      refuse('EINVAL', `S3 is not enabled for pool "${name}"`, `Run "ostraka s3 enable ${name}" first.`);
    }
    return settings ?? SERVER.defaults();
  },
  apply: async (session, settings) =>
    (await configure(session, { verb: 'website', settings })) ?? websiteServerReport(settings),
};

export const website = noun('website', 'serve buckets as static websites', {
  examples: ['enable photos', 'set photos blog --error 404.html'],
}).of([
  command('enable', 'serve websites, now and at every later start', {
    takes: { ...POOL, ...WEBSITE_OPTIONS },
    help: `
A website is also served at BUCKET.localhost, and at a host name that equals the
name of its bucket. S3 must be enabled, and its limits and trusted proxies
apply. The default address is ${DEFAULT_WEBSITE_LISTEN}.

"ostraka website set-server" changes single options. A further "enable" replaces
the domain. It keeps the address and HTTPS, unless you name them.`,
    examples: ['photos', 'photos --listen :80 --domain sites.example.net'],
  }).action((session, given) => changeWebsites(session, 'enable', given)),
  command('set-server', 'change some options of the server of websites, and keep the others', {
    takes: { ...POOL, ...WEBSITE_OPTIONS, ...UNSET },
    examples: ['photos --domain sites.example.net', 'photos --cert web.crt --key web.key'],
  }).action((session, given) => changeWebsites(session, 'set', withRemovals(given, WEBSITE_REMOVALS))),
  command('disable', 'stop serving websites; their configurations are kept', { takes: POOL }).action(
    async ({ context, output, pool }) => {
      await disableServer(context, SERVER);
      output.line(`Websites are disabled for pool "${pool}".`);
    },
  ),
  remoteCommand('set', 'make a bucket a website, or replace its configuration', {
    takes: { ...BUCKET, ...SITE },
    help: `
Visitors get only the objects that the bucket's policy or ACLs let anyone read.
Routing rules need --file, with the JSON of "aws s3api put-bucket-website".`,
    examples: [
      'photos blog --error 404.html',
      'photos www.example.org --redirect-to example.org',
      'photos blog --file website.json',
    ],
  }).action(async ({ context, output, pool, open }, { bucket, ...given }) => {
    const document = await documentOf(given);
    await open(async (client) => {
      const before = await client.request({ verb: 'website-show', bucket }).catch(warnIfUnreadable(context));
      const report = await client.request({ verb: 'website-set', bucket, document });
      const { warnings } = replacedOptions(
        optionsOf(before?.website),
        optionsOf(report.website),
        [],
        'ostraka website change',
      );
      if (before?.website?.RoutingRules?.length && !report.website?.RoutingRules?.length) {
        warnings.push('the earlier routing rules were dropped.');
      }
      output.warnings(warnings);
      print(output, report);
      output.result({ pool, ...report, warnings });
    });
  }),
  remoteCommand('change', "change some options of a bucket's website, and keep the others", {
    takes: { ...BUCKET, ...PAGES, ...UNSET },
    examples: ['photos blog --error 404.html', 'photos blog --unset error'],
  }).action(({ context, output, pool, open }, { bucket, unset, ...given }) =>
    open(async (client) => {
      const { website: old } = await client.request({ verb: 'website-show', bucket });
      if (old === null) {
        refuse('ENOENT', `the bucket "${bucket}" is not a website`, 'Make it one with "ostraka website set".');
      }
      const options = changedOptions(context, optionsOf(old), given, unset);
      if (options.redirectTo !== undefined && (options.index ?? options.error ?? old.RoutingRules) !== undefined) {
        refuse(
          'EINVAL',
          'a website that redirects all requests has no pages or rules',
          '"ostraka website set" replaces them.',
        );
      }
      const document = JSON.stringify({ ...siteOf(options), RoutingRules: old.RoutingRules });
      const report = await client.request({ verb: 'website-set', bucket, document });
      print(output, report);
      output.result({ pool, ...report });
    }),
  ),
  remoteCommand('private-files', 'serve or refuse the files that others may not read in the mount', {
    takes: { ...BUCKET, '<CHOICE>': { about: 'serve or refuse', choices: ['serve', 'refuse'] } },
    examples: ['photos blog refuse'],
  }).action(async ({ output, ask }, { bucket, choice }) => {
    print(output, await ask({ verb: 'website-set', bucket, servePrivateFiles: choice === 'serve' }));
  }),
  remoteCommand('show|list', 'show the website of a bucket, or of all buckets', {
    takes: { ...POOL, '[BUCKET]': 'the bucket' },
    examples: ['photos', 'photos blog'],
  }).action(async ({ output, pool, read }, { bucket: name }) => {
    const buckets: WebsiteReport[] = [];
    await read(async (client) => {
      const names = name === undefined ? await client.request({ verb: 'website-list' }) : [name];
      for (const bucket of names) {
        buckets.push(await client.request({ verb: 'website-show', bucket }));
      }
    });
    output.result({ pool, buckets });
    if (buckets.length === 0) output.line('No bucket is a website.');
    for (const report of buckets) print(output, report);
  }),
  remoteCommand('remove|delete', 'stop serving a bucket as a website; its objects are kept', {
    takes: BUCKET,
    examples: ['photos blog'],
  }).action(async ({ output, ask }, { bucket }) => {
    print(output, await ask({ verb: 'website-set', bucket }));
  }),
]);

async function changeWebsites(
  session: CommandSession,
  how: 'enable' | 'set',
  given: Given<typeof WEBSITE_OPTIONS>,
): Promise<void> {
  const { output, pool } = session;
  const report = await changeServer(session, SERVER, how, websiteChange(given));
  if (typeof report?.sites === 'string') {
    output.line(`Pool "${pool}" serves websites at ${report.sites}`);
  } else {
    output.paragraph(
      `Websites are enabled for pool "${pool}". They start with "ostraka mount" or "ostraka serve ${pool}".`,
    );
  }
}

async function documentOf({ file, ...pages }: Given<typeof SITE>): Promise<string> {
  if (file !== undefined) return readDocument(file, 'website configuration', WEBSITE_XML_BYTES_MAX);
  return JSON.stringify(siteOf(pages));
}

function optionsOf(site: WebsiteReport['website'] | undefined): Given<typeof PAGES> {
  const index = site?.IndexDocument?.Suffix;
  const all = site?.RedirectAllRequestsTo;
  const scheme = all?.Protocol === undefined ? '' : `${all.Protocol}://`;
  return {
    index: index === 'index.html' ? undefined : index,
    error: site?.ErrorDocument?.Key,
    redirectTo: all && scheme + all.HostName,
  };
}

function siteOf({ index = 'index.html', error, redirectTo }: Given<typeof PAGES>): object {
  if (redirectTo === undefined) {
    return {
      IndexDocument: { Suffix: index },
      ErrorDocument: error === undefined ? undefined : { Key: error.replace(/^\//, '') },
    };
  }
  const [, protocol, HostName] =
    /^(?:(https?):\/\/)?([^/].*?)\/?$/i.exec(redirectTo) ??
    refuseValue('--redirect-to', redirectTo, 'Give a host, such as https://example.org.');
  return { RedirectAllRequestsTo: { HostName, Protocol: protocol?.toLowerCase() } };
}

function print(
  output: Output,
  { bucket, website: site, private: isPrivate, private_files: files }: WebsiteReport,
): void {
  output.line(`Bucket "${bucket}" is ${site === null ? 'not a website.' : 'a website:'}`);
  if (site === null) return;
  const { RedirectAllRequestsTo: all, IndexDocument: index, ErrorDocument: error, RoutingRules: rules = [] } = site;
  const fields = (values: object = {}): string =>
    Object.entries(values)
      .map(([name, value]) => `${name} "${String(value)}"`)
      .join(', ');
  if (all !== undefined) {
    const scheme = all.Protocol === undefined ? '' : `${all.Protocol}://`;
    output.line(`  redirects to ${scheme}${all.HostName}`);
  }
  if (index !== undefined) output.line(`  index document: ${index.Suffix}`);
  if (error !== undefined) output.line(`  error document: ${error.Key}`);
  for (const { Condition, Redirect } of rules) {
    output.line(`  rule: ${fields(Condition) || 'any request'}: ${fields(Redirect)}`);
  }
  if (isPrivate && all === undefined) {
    output.line('  The bucket is private. Visitors need a policy that lets anyone read its objects.');
  }

  if (files === undefined) return;
  const mayServeUnexamined = files.served && !files.complete;
  if (files.keys.length === 0 && !mayServeUnexamined) return;
  const keys = files.complete ? files.keys : [...files.keys, 'perhaps some that were not examined'];
  const named = keys.join(', ');
  if (files.served) {
    output.warning(
      `the website also serves files that other users may not read in the mount: ${named}. ` +
        '"ostraka website private-files" can refuse them',
    );
  } else {
    output.line(`  Visitors do not get the files that other users may not read in the mount: ${named}`);
  }
}
