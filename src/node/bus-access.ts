/**
 * Decides who may use the bus. A member may read and write every key without logging in, so a bus that has no cluster
 * secret must not be a way around the passwords and permissions of clients.
 *
 * ```
 * refused   anything but its own shards, by a machine that restricts its clients and is not meant for a cluster
 *           a certificate that is only for clients, unless the nodes present such certificates themselves
 * reported  other peers that can bypass the login, in the log and in INFO: refusing them would lock out members too
 * ```
 */

import type { Applicant } from '../cluster/bus-meeting.ts';
import { type Refusal, refusal, type Secrets } from '../cluster/hello.ts';
import { byMachine } from '../cluster/machines.ts';
import { OptionError } from '../config/option.ts';
import type { Timer } from '../env/env.ts';
import { DEFAULT_USER } from '../dispatch/acl/acl-users.ts';
import type { Server } from '../dispatch/server-state.ts';
import { secretOf } from '../kernel/cluster-config.ts';
import { isBusTls } from '../kernel/tls.ts';
import type { BusExposure } from '../dispatch/node-services.ts';

/** How often the exposure is checked, since passwords and users change while the node runs. */
const CHECK_MS = 1_000;

const NOT_FOR_A_CLUSTER: Refusal = {
  code: refusal.SECRET,
  reason:
    'a machine that restricts its clients accepts only its own shards: set cluster-enabled yes and cluster-secret on it',
};

const USERS_UNKNOWN: Refusal = { code: refusal.BUSY, reason: 'the node has not read its users yet' };

const CLIENT_CERTIFICATE: Refusal = {
  code: refusal.SECRET,
  reason:
    'the certificate is only for clients: use one that is valid for servers too, ' +
    'or set cluster-secret or tls-cluster-ca-cert-file on every node',
};

const WARNINGS: Readonly<Record<Exclude<BusExposure, 'none'>, string>> = {
  'local-processes':
    'any local process can join the cluster and read all keys without logging in: set cluster-secret on every node',
  'client-certificates':
    "a client's certificate may let it join the cluster and read all keys without logging in: " +
    'set cluster-secret or tls-cluster-ca-cert-file on every node',
};

export class BusAccess {
  private readonly server: Server;
  /** It may be `masterauth`, whose later changes do not concern the bus. */
  private readonly firstSecret: string;
  private readonly hasOwnAuthority: boolean;
  private readonly isTls: boolean;
  private checks: Timer | undefined = undefined;
  private logged: BusExposure = 'none';

  constructor(server: Server) {
    const { config } = server;
    this.server = server;
    this.isTls = isBusTls(config);
    this.firstSecret = secretOf(config);
    this.hasOwnAuthority = this.isTls && config.get('tls-cluster-ca-cert-file') !== '';
    const wasGiven = config.given('cluster-secret') !== '';
    config.onChange('cluster-secret', () => {
      if (wasGiven && config.given('cluster-secret') === '') throw new OptionError('removing it needs a restart');
    });
  }

  /** Returns the secrets with which a new connection may be authenticated. */
  secrets(): Secrets {
    const { config } = this.server;
    return config.withPrevious('cluster-secret', config.get('cluster-secret') || this.firstSecret);
  }

  /** Returns why this peer may not connect, or undefined if it may. */
  refusalOf({ isSameMachine, hasClientCertificate }: Applicant): Refusal | undefined {
    const { config, users } = this.server;
    if (this.isAuthenticated || isSameMachine) return undefined;
    if (this.isLoneMachine) {
      if (this.restrictsUsers || this.requiresCertificates) return NOT_FOR_A_CLUSTER;
      if (users.isTentative) return USERS_UNKNOWN;
    }
    return hasClientCertificate && config.get('tls-client-cert-file') === '' ? CLIENT_CERTIFICATE : undefined;
  }

  exposure(): BusExposure {
    const { config } = this.server;
    if (this.isAuthenticated || this.isLoneMachine) return 'none';
    if (!this.isTls) return this.restrictsUsers || this.requiresCertificates ? 'local-processes' : 'none';
    const clientsHaveCertificates = config.get('tls-port') !== 0 && config.get('tls-auth-clients') !== 'no';
    return this.restrictsUsers && clientsHaveCertificates ? 'client-certificates' : 'none';
  }

  /** Logs a warning whenever the bus becomes exposed. */
  start(): void {
    if (this.isAuthenticated) return;
    this.check();
    this.checks = this.server.env.jobs.every({ name: 'bus-access', intervalMs: CHECK_MS }, () => this.check());
  }

  close(): void {
    this.checks?.cancel();
  }

  private check(): void {
    const exposure = this.exposure();
    if (exposure !== this.logged && exposure !== 'none') this.server.env.log.warn(WARNINGS[exposure]);
    this.logged = exposure;
  }

  /** Whether peers have a secret, or a certificate of an authority, that clients lack. */
  private get isAuthenticated(): boolean {
    return this.hasOwnAuthority || this.secrets()[0] !== '';
  }

  /** Other machines may have joined before there was a password. They must still be able to connect. */
  private get isLoneMachine(): boolean {
    const { machine, cluster } = this.server;
    return machine.shard?.machineSecret !== undefined && byMachine(cluster?.topology?.members ?? []).size <= 1;
  }

  /** Whether a client that has not logged in lacks any permission. */
  private get restrictsUsers(): boolean {
    const user = this.server.users.find(DEFAULT_USER);
    return user === undefined || !user.isOn || !user.isOpen || !user.isEverything;
  }

  private get requiresCertificates(): boolean {
    const { config } = this.server;
    return config.get('port') === 0 && config.get('tls-auth-clients') === 'yes';
  }
}
