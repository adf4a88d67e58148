/**
 * The TLS options, a part of the table in option-table.ts, with the names of Redis. They may all change while the node
 * runs: new connections of clients follow, those between nodes after a restart.
 */

import type { TlsVersion } from '../env/env.ts';
import { choice, integer, OptionError, text, words, yesNo } from './option.ts';

const INT_MAX = 2 ** 31 - 1;

/** In ascending order. */
const VERSIONS = ['TLSv1', 'TLSv1.1', 'TLSv1.2', 'TLSv1.3'] as const satisfies readonly TlsVersion[];

/** Node.js takes a lowest and a highest version, with nothing left out between them. */
function parseVersions(given: readonly string[]): readonly TlsVersion[] {
  const wanted = given.flatMap((word) => word.toLowerCase().split(/[\s,]+/)).filter((word) => word !== '');
  const found = VERSIONS.filter((version) => wanted.includes(version.toLowerCase()));
  if (wanted.some((word) => !VERSIONS.some((version) => version.toLowerCase() === word))) {
    throw new OptionError(`Invalid tls-protocols specified. Use a combination of ${VERSIONS.join(', ')}`);
  }
  const [first] = found;
  if (first !== undefined && VERSIONS.indexOf(first) + found.length - 1 !== VERSIONS.indexOf(found.at(-1) ?? first)) {
    throw new OptionError(`no version between ${first} and ${found.at(-1)} can be left out`);
  }
  return found;
}

export const tlsOptions = {
  'tls-port': integer({
    initial: 0,
    min: 0,
    max: 65_535,
    summary: 'port for TLS clients; 0: none. Set port to 0 to accept only TLS',
  }),
  'tls-auth-clients': choice({
    initial: 'yes',
    choices: ['no', 'yes', 'optional'],
    summary: 'whether clients must present a certificate signed by the CA',
  }),
  'tls-auth-clients-user': choice({
    initial: 'off',
    choices: ['CN', 'URI', 'off'],
    summary: 'log a client in as the user named by this field of its certificate, if that user exists',
  }),
  'tls-cluster': yesNo({
    initial: false,
    change: 'restart',
    summary: 'use TLS between nodes, with certificates signed by one CA',
  }),
  'tls-cluster-ca-cert-file': text({
    initial: '',
    change: 'start',
    summary: 'CA certificate that signs only the certificates of nodes, PEM; empty: the bus trusts the CA of clients',
  }),
  'tls-replication': yesNo({
    initial: false,
    change: 'restart',
    summary: 'use TLS for REPLICAOF and MIGRATE, and for the cluster bus if tls-cert-file is set',
  }),
  'tls-cert-file': text({ initial: '', summary: 'certificate of this node, PEM' }),
  'tls-key-file': text({ initial: '', summary: 'private key of tls-cert-file, PEM' }),
  'tls-key-file-pass': text({ initial: '', summary: 'passphrase of tls-key-file' }),
  'tls-client-cert-file': text({
    initial: '',
    summary: 'certificate presented to other nodes; empty: tls-cert-file',
  }),
  'tls-client-key-file': text({ initial: '', summary: 'private key of tls-client-cert-file, PEM' }),
  'tls-client-key-file-pass': text({ initial: '', summary: 'passphrase of tls-client-key-file' }),
  'tls-ca-cert-file': text({
    initial: '',
    summary: 'CA certificate that signs the certificates of clients and nodes, PEM',
  }),
  'tls-ca-cert-dir': text({ initial: '', summary: 'directory of CA certificates' }),
  'tls-dh-params-file': text({ initial: '', summary: 'Diffie-Hellman parameters for DHE ciphers, PEM' }),
  'tls-protocols': words<readonly TlsVersion[]>({
    initial: [],
    summary: 'allowed versions, from TLSv1 to TLSv1.3; empty: TLSv1.2 TLSv1.3',
    parse: parseVersions,
    format: (versions) => versions.join(' '),
    lines: (versions) => [[versions.join(' ')]],
  }),
  'tls-ciphers': text({
    initial: '',
    summary: 'ciphers for TLS 1.2 and older, in OpenSSL syntax; empty: secure defaults',
  }),
  'tls-ciphersuites': text({ initial: '', summary: 'cipher suites for TLS 1.3; empty: all' }),
  'tls-prefer-server-ciphers': yesNo({ initial: false, summary: "prefer the server's cipher order to the client's" }),
  'tls-session-caching': yesNo({ initial: true, summary: 'clients may resume a session, which is faster' }),
  'tls-session-cache-size': integer({
    initial: 20_480,
    min: 0,
    max: INT_MAX,
    instead: 'allow session resumption with tickets, which clients store',
    initialHolds: true,
    summary: 'accepted but ignored: sessions are stored by clients',
  }),
  'tls-session-cache-timeout': integer({
    initial: 300,
    min: 0,
    max: INT_MAX,
    summary: 'seconds after which a TLS session expires',
  }),
  'tls-auto-reload-interval': integer({
    initial: 0,
    min: 0,
    max: INT_MAX,
    summary: 'seconds between checks for changed certificate files; 0: 10',
  }),
};

export type TlsOptionName = keyof typeof tlsOptions;

export const tlsOptionNames = Object.keys(tlsOptions) as readonly TlsOptionName[];
