/**
 * Loaded before each test file. tap tracks every promise so that it can attribute an uncaught error to a test, which
 * takes a third of the time of tests that create millions of promises. This module turns the tracking off, so an
 * uncaught error fails the whole file.
 */
import hooks, { type AsyncHook } from 'node:async_hooks';
import { syncBuiltinESMExports } from 'node:module';

const none: AsyncHook = { enable: () => none, disable: () => none };
hooks.createHook = () => none;
syncBuiltinESMExports();
