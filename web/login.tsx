/** Asks for the name and password of an ACL user. */

import type { VNode } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { bytesOf } from './lib/bytes.ts';
import { useWork } from './lib/hooks.ts';
import { logIn } from './lib/server.ts';
import { Problem } from './parts/layout.tsx';

export function LoginForm({ onDone }: { onDone(): void }): VNode {
  const user = useRef<HTMLInputElement>(null);
  const password = useRef<HTMLInputElement>(null);
  const work = useWork();
  useEffect(() => user.current?.focus(), []);
  const onSubmit = (event: Event): void => {
    event.preventDefault();
    work.start(async () => {
      await logIn({
        user: bytesOf(user.current?.value || 'default'),
        password: bytesOf(password.current?.value ?? ''),
      });
      onDone();
    });
  };
  return (
    <main class="login">
      <form class="card" onSubmit={onSubmit}>
        <h1 class="brand">
          <img src="icon.svg" alt="" /> Kvorum
        </h1>
        <label class="field">
          User
          <input ref={user} type="text" placeholder="default" autocomplete="username" autocapitalize="off" />
        </label>
        <label class="field">
          Password
          <input ref={password} type="password" autocomplete="current-password" />
        </label>
        <Problem error={work.error} />
        <button type="submit" class="primary">
          Log in
        </button>
      </form>
    </main>
  );
}
