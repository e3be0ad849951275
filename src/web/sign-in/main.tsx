/**
 * The sign-in page. It redeems the operator's one-time link, takes a password or an access key, or leads to a provider.
 */
import { render } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { SSO_CALLBACK_PATH, type ProviderChoice } from '../../frontend/console/api/messages.js';
import {
  hasSession,
  listProviders,
  returnFromProvider,
  startSession,
  takeSessionEnd,
  visitProvider,
} from '../api/client.js';
import { Button } from '../ui/button.js';
import { TextField } from '../ui/field.js';
import { errorText } from '../ui/format.js';
import { Logo } from '../ui/icons.js';
import { Notice } from '../ui/indicators.js';
import { restoreTheme } from '../ui/theme.js';
import './sign-in.css';

/** Returns the token of a sign-in link, and removes it from the address bar and the history. */
function takeLink(): string | undefined {
  const link = /^#login=(.+)$/.exec(location.hash)?.[1];
  if (link !== undefined) history.replaceState(null, '', location.pathname);
  return link;
}

/** Resolves true if the browser has a session, from a provider, from a link or from before. */
async function resume(): Promise<boolean> {
  if (location.pathname === SSO_CALLBACK_PATH) return returnFromProvider().then(() => true);
  const link = takeLink();
  if (link === undefined) return hasSession();
  await startSession({ link });
  return true;
}

/**
 * After a link from another site, Firefox withholds the cookie from every reload, so this starts a navigation of its
 * own.
 */
function loadApplication(): void {
  const { hash } = location;
  // A browser loads nothing if only the fragment changes.
  history.replaceState(null, '', '/?signed-in');
  location.replace(`/${hash}`);
}

function Providers({ onError }: { readonly onError: (text: string | undefined) => void }) {
  const [providers, setProviders] = useState<readonly ProviderChoice[]>([]);
  const [chosen, setChosen] = useState<string | undefined>(undefined);
  useEffect(() => void listProviders().then(setProviders), []);
  const choose = async (name: string) => {
    setChosen(name);
    onError(undefined);
    await visitProvider(name).catch((thrown: unknown) => onError(errorText(thrown)));
    setChosen(undefined);
  };
  if (providers.length === 0) return null;
  return (
    <div class="sign-in-providers stack">
      {providers.map(({ name, label }) => (
        <Button key={name} variant="primary" busy={chosen === name} onClick={() => void choose(name)}>
          Sign in with {label}
        </Button>
      ))}
    </div>
  );
}

function SignIn() {
  const [step, setStep] = useState<'resuming' | 'asking' | 'sending'>('resuming');
  const [error, setError] = useState<string | undefined>(undefined);
  const [hasEnded] = useState(takeSessionEnd);
  const [accessKey, setAccessKey] = useState('');
  const [secretKey, setSecretKey] = useState('');

  const enter = async (attempt: Promise<boolean>) => {
    setError(undefined);
    try {
      if (await attempt) {
        loadApplication();
        return;
      }
    } catch (thrown) {
      setError(errorText(thrown));
    }
    setStep('asking');
  };
  useEffect(() => {
    void enter(resume());
    window.addEventListener('hashchange', () => void enter(resume()));
  }, []);
  const submit = (event: Event) => {
    event.preventDefault();
    if (step === 'sending') return;
    setStep('sending');
    void enter(startSession({ access_key: accessKey.trim(), secret_key: secretKey }).then(() => true));
  };

  return (
    <main class="sign-in">
      <header>
        <Logo size={48} />
        <h1>Sign in to Ostraka</h1>
      </header>
      {error !== undefined && <Notice tone="danger">{error}</Notice>}
      {hasEnded && error === undefined && (
        <Notice>
          Your session has ended. That happens after 12 hours, when the pool restarts, and when your key or password is
          changed or disabled.
        </Notice>
      )}
      {step === 'resuming' ? (
        <p class="sign-in-wait row muted" role="status">
          <span class="spinner" />
          Signing in…
        </p>
      ) : (
        <div class="sign-in-card">
          <Providers onError={setError} />
          <form class="stack" onSubmit={submit}>
            <TextField
              label="User name or access key"
              autocomplete="username"
              mono
              required
              value={accessKey}
              onChange={setAccessKey}
            />
            <TextField
              label="Password or secret key"
              type="password"
              autocomplete="current-password"
              mono
              required
              value={secretKey}
              onChange={setSecretKey}
            />
            <Button type="submit" variant="primary" busy={step === 'sending'}>
              Sign in
            </Button>
          </form>
          <section class="stack">
            <h2>Are you the operator, and have no password?</h2>
            <p class="muted">Run this command on the pool's machine, and open the link that it prints.</p>
            <pre>ostraka console login POOL</pre>
          </section>
        </div>
      )}
    </main>
  );
}

restoreTheme();
render(<SignIn />, document.getElementById('app') ?? document.body);
