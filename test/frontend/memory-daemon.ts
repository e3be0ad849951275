/**
 * `node memory-daemon.js MOUNTPOINT [JSON]` serves a MemoryNamespace until SIGTERM. Tests run it as a child because a
 * process must not do blocking I/O on its own mount. It reads commands from stdin and writes events to stdout, as JSON
 * lines.
 */
import { createInterface } from 'node:readline';
import { AssertionError } from '../../src/base/assert.js';
import { OperatingError } from '../../src/base/errors.js';
import { probePath } from '../../src/base/native/native-fuse.js';
import { mountWithBinding } from '../../src/frontend/bindings.js';
import { FuseMount, type FuseMountOptions } from '../../src/frontend/fuse/mount.js';
import type { Binding } from '../../src/frontend/api/mount.js';
import { MemoryNamespace } from './memory-namespace.js';

interface DaemonOptions extends Partial<
  Pick<FuseMountOptions, 'readOnly' | 'allowOther' | 'source' | 'byHelper' | 'protocolMinorMax'>
> {
  /** Become this user and group before mounting. */
  readonly user?: number;
  readonly binding?: Binding;
}

const [mountpoint = '', json = '{}'] = process.argv.slice(2);
const { user, binding = 'channel', ...options } = JSON.parse(json) as DaemonOptions;

function say(event: string, fields: object = {}): void {
  process.stdout.write(`${JSON.stringify({ event, ...fields })}\n`);
}

if (user !== undefined) {
  process.setgroups?.([]);
  process.setgid?.(user);
  process.setuid?.(user);
}

const namespace = new MemoryNamespace();
if (user !== undefined) await namespace.setattr(1, { uid: user, gid: user });
try {
  const mount = await mountWithBinding(binding, {
    ...options,
    mountpoint,
    namespace,
    log: (level, message, fields) => {
      say('log', { level, message, ...fields });
    },
  });
  const ours = mount instanceof FuseMount ? mount : undefined;
  say('ready', { negotiated: ours?.negotiated });
  let open: (() => void) | undefined;

  const commands: Record<string, (argument: number) => Promise<object> | object> = {
    stats: () => ({ ...mount.stats(), inodes: namespace.inodes, handles: namespace.openHandles }),
    failWrites: (ino) => {
      namespace.failWrites = ino === 0 ? undefined : ino;
      return {};
    },
    hold: (ino) => {
      namespace.gateIno = ino === 0 ? undefined : ino;
      namespace.gate = new Promise((resolve) => {
        open = resolve;
      });
      return {};
    },
    /** From now on changes of names are made, and then refused. */
    refuseNames: () => {
      const refused = (): never => {
        throw new OperatingError('EROFS', 'no majority');
      };
      const unlink = namespace.unlink.bind(namespace);
      const rmdir = namespace.rmdir.bind(namespace);
      const rename = namespace.rename.bind(namespace);
      const create = namespace.create.bind(namespace);
      const mkdir = namespace.mkdir.bind(namespace);
      namespace.unlink = (...given) => unlink(...given).then(refused);
      namespace.rmdir = (...given) => rmdir(...given).then(refused);
      namespace.rename = (...given) => rename(...given).then(refused);
      namespace.create = (...given) => create(...given).then(refused);
      namespace.mkdir = (...given) => mkdir(...given).then(refused);
      return {};
    },
    /** From now on no name changes. */
    keepNames: () => {
      const refused = (): Promise<never> => Promise.reject(new OperatingError('EROFS', 'no majority'));
      namespace.rename = refused;
      namespace.rmdir = refused;
      return {};
    },
    /** From now on no write and no statfs is answered. */
    holdAll: () => {
      namespace.write = () => new Promise(() => undefined);
      namespace.statfs = () => new Promise(() => undefined);
      return {};
    },
    letGo: () => {
      namespace.gate = undefined;
      open?.();
      return {};
    },
    bug: (kind) => {
      namespace.bug = [
        undefined,
        new Error('an error without a code'),
        new AssertionError('a broken promise'),
        new TypeError('no function'),
      ][kind];
      return {};
    },
    unmount: (lazy) =>
      mount.unmount({ lazy: lazy === 1 }).then(
        () => ({ code: 'done' }),
        (thrown: unknown) => ({ code: (thrown as NodeJS.ErrnoException).code }),
      ),
    invalidate: async (ino) => {
      await ours?.invalidateInode(ino, true);
      return {};
    },
    probe: async () => ({ errno: await probePath(mountpoint) }),
    abort: () => {
      mount.abort();
      return {};
    },
  };

  const input = createInterface({ input: process.stdin });
  input.on('line', (line) => {
    const [command = '', argument = '0'] = line.split(' ');
    void Promise.resolve(commands[command]?.(Number(argument))).then((answer) => {
      say('answer', answer);
    });
  });
  process.on('SIGTERM', () => {
    void mount.unmount({ lazy: true });
  });
  await mount.closed;
  say('closed', { ...mount.stats(), handles: namespace.openHandles });
  input.close();
  process.stdin.destroy();
  // The daemon ends in this way too. Node's own clean-up would free buffers that libuv and libfuse still use.
  process.once('beforeExit', () => process.exit());
} catch (thrown) {
  const { code, message, hint } = thrown as { code?: string; message?: string; hint?: string };
  say('failed', { code, message, hint });
  process.exitCode = 1;
  process.stdin.destroy();
}
