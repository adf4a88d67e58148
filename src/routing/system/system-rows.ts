/**
 * Keeps this node's copy of the function libraries and ACL users current. Both are shared values (dispatch/shared/), which
 * their commands write like ordinary keys.
 *
 * When a client changes the libraries or the users, this node and every reachable node read them again before the
 * client is answered. A node that was unreachable catches up within a second of becoming reachable: it reads the users
 * every second, unless its neighbours in a large cluster confirm them (wiring/shared-values/system-stamps.ts), and the
 * libraries when a function is called.
 */

import { EMPTY, latin1 } from '../../util/bytes.ts';
import type { Coordinator } from '../../repl/coordinator/coordinator.ts';
import { USERS_KEY } from '../../dispatch/acl/acl-users.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { Known, Libraries } from './system-change.ts';
import { decodeCodes, FUNCTIONS_KEY } from '../../dispatch/scripts/function-libraries.ts';
import type { Server } from '../../dispatch/server-state.ts';
import type { SharedValue } from '../../dispatch/shared/shared-value.ts';
import { MAX_COPY_AGE_MS } from '../../dispatch/shared/shared-values.ts';

export class SystemRows {
  /**
   * The timestamp of the newest function libraries that this node has loaded, and when it loaded them. Undefined until
   * the first read.
   */
  known: Known | undefined = undefined;
  readonly users: SharedValue<Uint8Array>;
  private readonly functions: SharedValue<Uint8Array>;

  constructor(server: Server, view: ClusterView, coordinator: Coordinator) {
    const define = (key: Uint8Array, isPolled: () => boolean): SharedValue<Uint8Array> =>
      server.shared.define<Uint8Array>({
        name: latin1(key),
        encode: (bytes) => bytes,
        decode: (bytes) => bytes ?? EMPTY,
        isPolled,
      });
    this.users = define(USERS_KEY, () => view.isShared);
    this.functions = define(FUNCTIONS_KEY, () => false);
    this.users.onRead.listen((value, stamp) => server.users.follow(value, stamp));
    this.functions.onRead.listen((value, stamp) => {
      if (stamp !== this.known?.stamp) this.known = { stamp, learnedMs: coordinator.nowMs() };
      server.functions.follow(decodeCodes(value), stamp);
    });
  }

  /** Reads the libraries at quorum. Resolves to undefined if that fails. */
  async libraries(): Promise<Libraries | undefined> {
    const { functions } = this;
    if (!(await functions.refresh())) return undefined;
    return { codes: decodeCodes(functions.known ?? EMPTY), stamp: functions.stamp ?? 0 };
  }

  /** Reloads the libraries if this node's copy is over a second old. Keeps the copy if the read fails. */
  followFunctions(): Promise<unknown> | undefined {
    return this.functions.isFresh(MAX_COPY_AGE_MS) ? undefined : this.functions.refresh();
  }
}
