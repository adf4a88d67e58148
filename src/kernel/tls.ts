/**
 * Reads the configured certificate files. These functions throw, with a message for the operator, if a file is missing
 * or incomplete.
 */

import { join, resolve } from 'node:path';
import type { Config } from '../config/config.ts';
import { readText } from '../config/config-file.ts';
import { readPem } from '../config/pem.ts';
import type { Disk, Env, Timer, TlsServerIdentity, TlsIdentity } from '../env/env.ts';

/** How often the files are read if `tls-auto-reload-interval` is not set. */
const RELOAD_SECONDS = 10;

/**
 * Reads the certificates periodically, and calls `use` when they have changed. A failure is logged once and the
 * previous certificates are kept, because the files may be complete at the next attempt.
 */
export function followCertificates<T>(
  { config, env }: { readonly config: Config; readonly env: Env },
  inUse: T,
  read: () => T,
  use: (fresh: T) => void,
): Timer {
  let known = JSON.stringify(inUse);
  let failure = '';
  const look = (): void => {
    try {
      const fresh = read();
      const text = JSON.stringify(fresh);
      if (text !== known) {
        use(fresh);
        known = text;
        env.log.info('reloaded the certificates; new connections use them');
      }
      failure = '';
    } catch (error) {
      if (String(error) === failure) return;
      failure = String(error);
      env.log.warn('failed to reload the certificates; keeping the previous ones', { error: failure });
    }
  };
  return env.jobs.every(
    { name: 'certificates', intervalMs: (config.get('tls-auto-reload-interval') || RELOAD_SECONDS) * 1000 },
    look,
  );
}

/**
 * Whether the bus uses TLS. `tls-replication` implies it, because the bus carries replication. On a node without a
 * certificate, that option applies only to the connections that the node opens to other servers.
 */
export function isBusTls(config: Config): boolean {
  return config.get('tls-cluster') || (config.get('tls-replication') && config.get('tls-cert-file') !== '');
}

/** Certificates for the bus, if it uses TLS. */
export function busTls(config: Config, disk: Disk): { readonly tls?: TlsIdentity } {
  if (!isBusTls(config)) return {};
  const needer = config.get('tls-cluster') ? 'tls-cluster' : 'tls-replication';
  const own = ownTls(config, disk, needer);
  const ca =
    config.get('tls-cluster-ca-cert-file') === ''
      ? authorities(config, disk, needer)
      : fileOf(config, disk, 'tls-cluster-ca-cert-file', needer);
  return { tls: { ...own, ca, ...clientCertificate(config, disk, needer) } };
}

/**
 * Returns the TLS settings for REPLICAOF and MIGRATE, or undefined if they do not use TLS. Every file is optional,
 * because managed services need no client certificate and have theirs from a public authority.
 */
export function outgoingTls(config: Config, disk: Disk): TlsIdentity | undefined {
  return config.get('tls-cluster') || config.get('tls-replication') ? callerTls(config, disk) : undefined;
}

/** Like `outgoingTls`, for connections to linked centres. */
export function linkTls(config: Config, disk: Disk): TlsIdentity | undefined {
  return config.get('link-tls') ? callerTls(config, disk) : undefined;
}

export function callerTls(config: Config, disk: Disk): TlsIdentity {
  const needer = 'an outgoing TLS connection';
  const hasAuthorities = config.get('tls-ca-cert-file') !== '' || config.get('tls-ca-cert-dir') !== '';
  return {
    ...(config.get('tls-cert-file') === ''
      ? { cert: '', key: '', ...protocolOf(config) }
      : ownTls(config, disk, needer)),
    ca: hasAuthorities ? authorities(config, disk, needer) : '',
    ...clientCertificate(config, disk, needer),
  };
}

function clientCertificate(config: Config, disk: Disk, needer: string): Pick<TlsIdentity, 'outgoing'> {
  if (config.get('tls-client-cert-file') === '') return {};
  const outgoing = {
    cert: fileOf(config, disk, 'tls-client-cert-file', needer),
    key: fileOf(config, disk, 'tls-client-key-file', 'tls-client-cert-file'),
    ...passphraseOf(config, 'tls-client-key-file-pass'),
  };
  return { outgoing };
}

/** Certificates for `tls-port`. */
export function clientTls(config: Config, disk: Disk): TlsServerIdentity {
  const wish = config.get('tls-auth-clients');
  const asks = wish === 'yes' ? 'always' : wish === 'no' ? 'never' : 'if-shown';
  const ca = asks === 'never' ? '' : authorities(config, disk, `tls-port with tls-auth-clients ${wish}`);
  return { ...ownTls(config, disk, 'tls-port'), ca, asks };
}

function protocolOf(config: Config): Pick<TlsIdentity, 'versions' | 'ciphers'> {
  const versions = config.get('tls-protocols');
  const [min] = versions;
  const max = versions.at(-1);
  const suites = [config.get('tls-ciphersuites'), config.get('tls-ciphers')].filter((each) => each !== '');
  return {
    ...(min === undefined || max === undefined ? {} : { versions: { min, max } }),
    ...(suites.length === 0 ? {} : { ciphers: ciphersOf(config) }),
  };
}

function ownTls(config: Config, disk: Disk, needer: string): Omit<TlsIdentity, 'ca'> {
  return {
    cert: fileOf(config, disk, 'tls-cert-file', needer),
    key: fileOf(config, disk, 'tls-key-file', needer),
    ...passphraseOf(config, 'tls-key-file-pass'),
    ...protocolOf(config),
    prefersOwnCiphers: config.get('tls-prefer-server-ciphers'),
    ...(config.get('tls-dh-params-file') === ''
      ? {}
      : { dhParameters: fileOf(config, disk, 'tls-dh-params-file', needer) }),
    sessionSeconds: config.get('tls-session-caching') ? config.get('tls-session-cache-timeout') : 0,
  };
}

/**
 * The default TLS 1.3 cipher suites. Configuring the ciphers of older versions leaves these enabled, and vice versa.
 */
const SUITES_1_3 = 'TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256:TLS_AES_128_GCM_SHA256';

function ciphersOf(config: Config): string {
  return `${config.get('tls-ciphersuites') || SUITES_1_3}:${config.get('tls-ciphers') || 'DEFAULT'}`;
}

function passphraseOf(
  config: Config,
  name: 'tls-key-file-pass' | 'tls-client-key-file-pass',
): { readonly passphrase?: string } {
  const passphrase = config.get(name);
  return passphrase === '' ? {} : { passphrase };
}

/** The certificates of `tls-ca-cert-file` and of all files in `tls-ca-cert-dir`. */
function authorities(config: Config, disk: Disk, needer: string): string {
  const directory = config.get('tls-ca-cert-dir');
  if (directory === '') return fileOf(config, disk, 'tls-ca-cert-file', needer);
  const texts = disk.list(resolve(directory)).map((name) => readText(disk, join(directory, name), 'tls-ca-cert-dir'));
  const found = texts.filter((text) => text.includes('BEGIN CERTIFICATE'));
  if (config.get('tls-ca-cert-file') !== '') found.push(fileOf(config, disk, 'tls-ca-cert-file', needer));
  if (found.length === 0) throw new Error(`${needer} needs a certificate in tls-ca-cert-dir ${directory}`);
  return found.join('\n');
}

const KINDS = {
  'tls-cert-file': 'CERTIFICATE',
  'tls-key-file': 'PRIVATE KEY',
  'tls-ca-cert-file': 'CERTIFICATE',
  'tls-cluster-ca-cert-file': 'CERTIFICATE',
  'tls-client-cert-file': 'CERTIFICATE',
  'tls-client-key-file': 'PRIVATE KEY',
  'tls-dh-params-file': 'PARAMETERS',
} as const;

function fileOf(config: Config, disk: Disk, name: keyof typeof KINDS, needer: string): string {
  const path = config.get(name);
  if (path === '') throw new Error(`${needer} needs ${name}`);
  return readPem(disk, resolve(path), name, KINDS[name]);
}
