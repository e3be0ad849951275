#!/usr/bin/env node
/**
 * Starts the `ostraka` command. npm links a command before it builds the package, so the link cannot point into dist/.
 */
import { existsSync } from 'node:fs';
import process from 'node:process';
import { fileURLToPath, URL } from 'node:url';

const main = new URL('../dist/bundle/ostraka.js', import.meta.url);
const [major, minor] = process.versions.node.split('.').map(Number);

function fail(cause, remedy) {
  process.stderr.write(`ostraka: ${cause}\n  what to do: ${remedy}\n`);
  process.exitCode = 1;
}

if (major < 20 || (major === 20 && minor < 15)) {
  fail(`Node ${process.versions.node} is too old`, 'Install Node 20.15 or later.');
} else if (existsSync(main)) {
  await import(main.href);
} else {
  fail(
    'the package was installed but not built',
    `Run "npm rebuild" in ${fileURLToPath(new URL('..', import.meta.url))}`,
  );
}
