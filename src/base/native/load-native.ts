/**
 * Loads the package's native modules, and turns a failure into an error that names the package to install or the
 * command to run.
 */
import { constants } from 'node:os';
import { join } from 'node:path';
import { crashOnBug, OperatingError } from '../errors.js';
import { packageRoot } from '../package-root.js';
import { launchers } from '../packaged-layout.js';

/** The packages of the shared libraries that the modules need, by the library's name. */
const PACKAGES: Readonly<Record<string, string>> = {
  libisal: 'libisal2 (Debian) or isa-l (Fedora, Arch)',
  libzstd: 'libzstd1 (Debian), libzstd (Fedora) or zstd (Arch)',
  libcrypto: 'libssl3 (Debian), openssl-libs (Fedora) or openssl (Arch)',
  'libstdc++': 'libstdc++6 (Debian), libstdc++ (Fedora) or gcc-libs (Arch)',
};

/** Returns the path of a file that the build made from the sources in native/`folder`. */
export function builtPath(folder: 'io' | 'fuse', name: string): string {
  return join(packageRoot, 'native', folder, 'build', 'Release', name);
}

function reasonOfLoader({ message }: Error): string {
  if (message.includes('NODE_MODULE_VERSION')) {
    return `it was built for another version of Node than ${process.versions.node}`;
  }
  if (/No such file|Cannot find module/.test(message)) return 'it was not built';
  return message;
}

/** Explains why the dynamic loader or Node refused a native module. Both give the reason only as text. */
export function loadFailure(what: string, cause: Error): OperatingError {
  if (launchers !== undefined) {
    const [reason = ''] = cause.message.split('\n');
    const hint = /GLIBC_[\d.]+' not found/.test(reason)
      ? 'This build of Ostraka needs a newer system. Upgrade the system, or install Ostraka with npm.'
      : `Files in ${packageRoot} are missing or damaged. Install the archive or the Debian package again.`;
    return new OperatingError('ENOENT', `${what} cannot be loaded: ${reason}`, { hint, cause });
  }
  const [, file, library] =
    /(?:^|\s)((lib[\w+-]+)\.so[\d.]*): cannot open shared object file/.exec(cause.message) ?? [];
  const remedy = PACKAGES[library ?? ''];
  if (remedy !== undefined) {
    return new OperatingError('ENOENT', `the system library ${file} is missing`, {
      hint: `Install the package ${remedy}.`,
      cause,
    });
  }
  return new OperatingError('ENOENT', `${what} cannot be loaded: ${reasonOfLoader(cause)}`, {
    hint: `Run "ostraka build" as the owner of ${packageRoot}.`,
    cause,
  });
}

/**
 * Loads a native module and returns its exports.
 * @param ownSymbols whether the module's libraries take precedence over Node's own symbols
 * @throws OperatingError ENOENT if it was not built, or a library is missing
 */
export function loadNative(path: string, ownSymbols = true): unknown {
  const { RTLD_LAZY, RTLD_DEEPBIND } = constants.dlopen;
  try {
    // Node exports OpenSSL's `gf_mul`. Without DEEPBIND, ISA-L would call that instead of its own function of the same
    // name, and crash.
    const module: { exports: unknown } = { exports: {} };
    process.dlopen(module, path, RTLD_LAZY | (ownSymbols ? RTLD_DEEPBIND : 0));
    return module.exports;
  } catch (cause) {
    crashOnBug(cause);
    throw loadFailure('a native module', cause as Error);
  }
}
