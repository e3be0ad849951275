/**
 * The options of `ostraka server`. It takes those of S3 as they are, and those of the console with the prefix
 * `--console-`. Each option also has a variable.
 */
import { refuse } from '../../../base/errors.js';
import { DEFAULT_CONSOLE_LISTEN } from '../../../pool/config/console-settings.js';
import { DEFAULT_LISTEN, parseListen } from '../../../pool/config/s3-settings.js';
import type { ServerOptions } from '../../../pool/config/server-settings.js';
import {
  parseSwitch,
  repeated,
  type Given,
  type CommandParameter,
  type Takes,
  onlyOne,
} from '../../shared/parameters.js';
import { expandHome, takesPath } from '../../input/typed-paths.js';
import { CONSOLE_OPTIONS, consoleChange, S3_OPTIONS, s3Change } from '../s3/server-options.js';

type ConsoleOptions = Omit<typeof CONSOLE_OPTIONS, `--listen ${string}`>;
type Prefixed = {
  [K in keyof ConsoleOptions as K extends `--${infer Rest}` ? `--console-${Rest}` : never]: ConsoleOptions[K];
};

const parameterOf = (each: string | CommandParameter): CommandParameter =>
  typeof each === 'string' ? { about: each } : each;

function prefixedConsoleOptions(): Prefixed {
  const options = Object.entries(CONSOLE_OPTIONS).filter(([spelling]) => !spelling.startsWith('--listen '));
  const prefixed = options.map(([spelling, each]) => {
    const parameter = parameterOf(each);
    return [spelling.replace('--', '--console-'), { ...parameter, about: `for the console: ${parameter.about}` }];
  });
  return Object.fromEntries(prefixed) as Prefixed;
}

export const SERVER_FLAGS = {
  '--config <FILE>': onlyOne('set up buckets, users and schedules from this YAML file, as for "ostraka apply"'),
  '--bucket <NAME>': repeated('create this bucket unless it exists'),
  '--mount <DIR>': 'also mount the pool here',
  '--name <NAME>': 'the name of a new pool (default: main)',
  '--code <K+M>': 'the erasure code of a new pool, as for "ostraka init"',
  '--witness <DIR>': repeated('a small directory on a further device, which holds a copy of the index'),
  '--key-file <FILE>': 'encrypt a new pool, or unlock the pool, with the key or passphrase in this file',
  ...S3_OPTIONS,
  '--listen <ADDRESS:PORT>': `where to serve S3 (default: ${DEFAULT_LISTEN})`,
  '--console <ADDRESS:PORT>': `where to serve the console, or "off" (default: ${DEFAULT_CONSOLE_LISTEN})`,
  ...prefixedConsoleOptions(),
} as const;
export type ServerFlags = Given<typeof SERVER_FLAGS>;

/** The image sets these, so a command line that overrides them needs no warning. */
const IMAGE_VARIABLES = ['OSTRAKA_LISTEN', 'OSTRAKA_CONSOLE'];

const nameOf = (spelling: string): string => spelling.replace(/^--| .*/g, '');
const variableOf = (name: string): string => `OSTRAKA_${name.toUpperCase().replaceAll('-', '_')}`;
const keyOf = (name: string): string => name.replace(/-(.)/g, (_, letter: string) => letter.toUpperCase());

const WITH_VARIABLE = Object.entries<Takes[string]>(SERVER_FLAGS).filter(([spelling]) => !spelling.startsWith('--no-'));
/** The names of the environment variables that stand for options. */
export const FLAG_VARIABLES = WITH_VARIABLE.map(([spelling]) => variableOf(nameOf(spelling)));

/** A comma between braces belongs to a list of directories. */
const itemsOf = (text: string): string[] =>
  text
    .split(/,(?![^{]*\})/)
    .map((item) => item.trim())
    .filter((item) => item !== '');

/**
 * Adds the variables to the command line. Lists add up, and otherwise the command line counts.
 * @throws OperatingError EINVAL
 */
export function withVariables(given: ServerFlags, env: NodeJS.ProcessEnv): { flags: ServerFlags; warnings: string[] } {
  // Its twin would then be the certificate's key, and would encrypt the pool with a file that is replaced on renewal.
  if (env.OSTRAKA_CERT_FILE) {
    refuse(
      'EINVAL',
      'there is no variable OSTRAKA_CERT_FILE',
      'HTTPS needs OSTRAKA_CERT and OSTRAKA_KEY. OSTRAKA_KEY_FILE encrypts the pool.',
    );
  }
  const flags: Record<string, unknown> = { ...given };
  const warnings: string[] = [];
  for (const [spelling, each] of WITH_VARIABLE) {
    const name = nameOf(spelling);
    const variable = variableOf(name);
    const text = env[variable]?.trim() ?? '';
    if (text === '') continue;
    const key = keyOf(name);
    const read = takesPath(spelling) ? expandHome : String;
    if (parameterOf(each).collect !== undefined) {
      flags[key] = [itemsOf(text).map(read), flags[key] ?? []].flat();
      continue;
    }
    const value = spelling.includes(' ') ? read(text) : parseSwitch(text, variable);
    flags[key] ??= value;
    if (flags[key] !== value && !IMAGE_VARIABLES.includes(variable)) {
      warnings.push(`${variable} is ignored, because the command line gives another value.`);
    }
  }

  const browser = env.MINIO_BROWSER?.trim() ?? '';
  if (browser !== '' && !parseSwitch(browser, 'MINIO_BROWSER')) {
    flags.console = 'off';
    if ((given.console ?? 'off') !== 'off') warnings.push('--console is ignored, because MINIO_BROWSER is off.');
  }
  return { flags: flags as ServerFlags, warnings };
}

/**
 * Converts the options into the settings of S3 and the console. The certificate of S3 is also that of the console,
 * unless the console's own options say otherwise.
 */
export function parseServerOptions(flags: ServerFlags): ServerOptions {
  const { tls, ...forS3 } = s3Change(flags);
  const forConsole = consoleChange({
    listen: undefined,
    cert: flags.consoleCert,
    key: flags.consoleKey,
    plainHttp: flags.consolePlainHttp,
    domain: flags.consoleDomain,
    trustedProxy: flags.consoleTrustedProxy,
  });
  const isConsoleOff = flags.console?.trim().toLowerCase() === 'off';
  return {
    listen: parseListen(flags.listen ?? DEFAULT_LISTEN),
    console: isConsoleOff ? null : parseListen(flags.console ?? DEFAULT_CONSOLE_LISTEN),
    tls,
    changes: { s3: forS3, console: forConsole },
  };
}
