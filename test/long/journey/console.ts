/** Sends the requests of a browser to the console that the guide sets up. */
import type { DoctorReport } from '../../../src/admin/doctor/report.js';
import { must } from '../../../src/base/assert.js';
import { TOKEN_HEADER, type SignInAnswer } from '../../../src/frontend/console/api/messages.js';
import { PASSWORD } from './server.js';

const CONSOLE = 'http://127.0.0.1:9001';

async function send(path: string, session: Record<string, string>, json?: object): Promise<Response> {
  const headers = { ...session, origin: CONSOLE, connection: 'close', 'content-type': 'application/json' };
  const request = json === undefined ? { headers } : { headers, method: 'POST', body: JSON.stringify(json) };
  const response = await fetch(new URL(path, CONSOLE), request);
  if (!response.ok) throw new Error(`${path}: ${response.status} ${await response.text()}`);
  return response;
}

/** Signs in, loads the application, and returns the report that its overview shows. */
export async function openOverview(): Promise<DoctorReport> {
  const signedIn = await send('/api/session', {}, { access_key: 'admin', secret_key: PASSWORD });
  const { token } = (await signedIn.json()) as SignInAnswer;
  const cookie = must(signedIn.headers.get('set-cookie')?.split(';')[0], 'the console sets a cookie');
  const session = { cookie, [TOKEN_HEADER]: token };

  const page = await send('/', session);
  const scriptPath = /<script[^>]* src="([^"]+)"/.exec(await page.text())?.[1];
  const script = await send(must(scriptPath, 'the page has a script'), session);
  await script.arrayBuffer();

  const report = await send('/api/control', session, { verb: 'doctor' });
  return (await report.json()) as DoctorReport;
}
