/** The frame of the console: the login, the navigation and the page that the address names. */

import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { Activity } from './cluster/activity.tsx';
import { ClusterContext, useClusterPolling } from './cluster/cluster-state.ts';
import { HistoryPage } from './cluster/history.tsx';
import { Health, Overview } from './cluster/overview.tsx';
import { RingPage } from './cluster/ring-page.tsx';
import { Tasks } from './cluster/tasks.tsx';
import { KeysPage, SiblingsPage } from './keys/keys-page.tsx';
import { PrefixesPage } from './keys/prefixes-page.tsx';
import { textOf } from './lib/bytes.ts';
import { useLoad } from './lib/hooks.ts';
import { linkTo, type Route, useRoute } from './lib/route.ts';
import { fetchUser, hasLogin, LOGIN_NEEDED, logOut } from './lib/server.ts';
import { toggleTheme } from './lib/theme.ts';
import { LoginForm } from './login.tsx';
import { CommandPage } from './tools/command-line.tsx';
import { ExplainPage } from './tools/explain.tsx';
import { SearchPage } from './tools/search.tsx';

interface Page {
  readonly name: string;
  readonly title: string;
  readonly View: (props: { route: Route }) => VNode;
}

const PAGES: readonly [Page, ...Page[]] = [
  { name: '', title: 'Overview', View: Overview },
  { name: 'ring', title: 'Ring', View: RingPage },
  { name: 'tasks', title: 'Tasks', View: Tasks },
  { name: 'activity', title: 'Activity', View: Activity },
  { name: 'keys', title: 'Keys', View: KeysPage },
  { name: 'siblings', title: 'Siblings', View: SiblingsPage },
  { name: 'search', title: 'Search', View: SearchPage },
  { name: 'explain', title: 'Explain', View: ExplainPage },
  { name: 'history', title: 'History', View: HistoryPage },
  { name: 'prefixes', title: 'Prefixes', View: PrefixesPage },
  { name: 'command', title: 'Command', View: CommandPage },
];

/** The key that opens each page. */
const SHORTCUTS = '1 2 3 4 5 6 7 8 9 0 :'.split(' ');

export function App(): VNode {
  const [needsLogin, setNeedsLogin] = useState(false);
  useEffect(() => {
    const ask = (): void => setNeedsLogin(true);
    addEventListener(LOGIN_NEEDED, ask);
    return () => removeEventListener(LOGIN_NEEDED, ask);
  }, []);
  // The frame is discarded for the login, so that nothing that one user has loaded remains for the next.
  if (needsLogin) return <LoginForm onDone={() => setNeedsLogin(false)} />;
  return <Frame onLeave={() => setNeedsLogin(true)} />;
}

function Frame({ onLeave }: { onLeave(): void }): VNode {
  const route = useRoute();
  const cluster = useClusterPolling();
  const user = useLoad(fetchUser, []).value?.user;
  const main = useRef<HTMLElement>(null);
  const page = PAGES.find(({ name }) => name === route.page) ?? PAGES[0];
  useEffect(() => {
    document.title = `${page.title} · Kvorum`;
  }, [page]);
  useEffect(() => {
    addEventListener('keydown', followShortcut);
    return () => removeEventListener('keydown', followShortcut);
  }, []);
  return (
    <ClusterContext.Provider value={cluster}>
      <button type="button" class="skip" onClick={() => main.current?.focus()}>
        Skip to the content
      </button>
      <header class="top">
        <span class="brand">
          <img src="icon.svg" alt="" /> Kvorum
        </span>
        <nav aria-label="Pages">
          {PAGES.map(({ name, title }, i) => (
            <a
              key={name}
              href={linkTo(name)}
              aria-current={name === page.name && 'page'}
              aria-keyshortcuts={SHORTCUTS[i]}
            >
              {title}
            </a>
          ))}
        </nav>
        <div class="actions">
          <Health />
          <button type="button" class="quiet" aria-label="Switch between light and dark" onClick={toggleTheme}>
            ◐
          </button>
          <span class="user">{textOf(user ?? '')}</span>
          <button type="button" class="quiet" onClick={() => void logOut().then(onLeave, onLeave)}>
            {hasLogin() ? 'Log out' : 'Log in'}
          </button>
        </div>
      </header>
      <main ref={main} tabIndex={-1}>
        <h1 class="unseen">{page.title}</h1>
        <page.View route={route} />
      </main>
    </ClusterContext.Provider>
  );
}

/** A shortcut opens a page, and `/` moves to the page's first text field. */
function followShortcut(event: KeyboardEvent): void {
  const isTyping = event.target instanceof Element && event.target.closest('input, textarea, select, dialog') !== null;
  if (isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
  const page = PAGES[SHORTCUTS.indexOf(event.key)];
  if (page !== undefined) location.hash = linkTo(page.name);
  if (event.key !== '/') return;
  event.preventDefault();
  document.querySelector<HTMLElement>('main input[type=text]')?.focus();
}
