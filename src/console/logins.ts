/** The logins at this node's console. They are kept in memory, so a restart ends them. */

import { type Env, monotonicMs } from '../env/env.ts';

/** With more logins, the one that has been unused for longest ends. */
const MAX_LOGINS = 1_000;
const IDLE_MS = 60 * 60_000;
const TOKEN_BYTES = 32;

export interface Account {
  readonly user: string;
  /** Each request checks that the user still has this password. */
  readonly passwordHash: string;
}

export class Logins {
  private readonly env: Pick<Env, 'clock' | 'random'>;
  /** By token, the least recently used first. */
  private readonly logins = new Map<string, { readonly account: Account; readonly usedMs: number }>();

  constructor(env: Pick<Env, 'clock' | 'random'>) {
    this.env = env;
  }

  /** Returns the token of a new login. */
  begin(account: Account): string {
    const [oldest] = this.logins.keys();
    if (oldest !== undefined && this.logins.size >= MAX_LOGINS) this.end(oldest);
    const token = Buffer.from(this.env.random.bytes(TOKEN_BYTES)).toString('base64url');
    this.logins.set(token, { account, usedMs: monotonicMs(this.env.clock) });
    return token;
  }

  /** Returns the account of a token and renews its login, or undefined if the login has ended. */
  use(token: string): Account | undefined {
    const login = this.logins.get(token);
    const nowMs = monotonicMs(this.env.clock);
    this.end(token);
    if (login === undefined || nowMs - login.usedMs > IDLE_MS) return undefined;
    this.logins.set(token, { account: login.account, usedMs: nowMs });
    return login.account;
  }

  end(token: string): void {
    this.logins.delete(token);
  }
}
