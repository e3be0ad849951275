/** Tests what `run` reports about a program that does not end. */
import t from 'tap';
import { run } from './run.js';

t.test('the error describes the program and its children', async (t) => {
  const child = 'setpriv --pdeathsig KILL sleep 100';
  const hung = run('sh', ['-c', `echo begun; ${child}; echo ended`], { limitMs: 5000 });
  await t.rejects(hung, /no end within 5000 ms\nbegun\n.*\(sh\) S.*\(sleep\) S/s);
});
