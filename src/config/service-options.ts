/** How the process runs: a part of the option table (`option-table.ts`), with the names of Redis and Valkey. */

import { choice, integer, text, words, yesNo } from './option.ts';

export const serviceOptions = {
  loglevel: choice({
    initial: 'notice',
    choices: ['debug', 'verbose', 'notice', 'warning'],
    summary: 'debug, verbose, notice or warning',
  }),
  'log-format': choice({
    initial: 'auto',
    choices: ['auto', 'json', 'legacy', 'logfmt'],
    change: 'start',
    summary: 'log format: json, legacy (as in Redis) or logfmt (key=value); auto: JSON, but text on a terminal',
  }),
  logfile: text({ initial: '', change: 'start', summary: 'log file; empty: standard output' }),
  'syslog-enabled': yesNo({ initial: false, change: 'start', summary: 'also send the log to syslog' }),
  'syslog-ident': text({ initial: 'redis', change: 'start', summary: 'name of this server in syslog' }),
  'syslog-facility': choice({
    initial: 'local0',
    choices: ['user', 'local0', 'local1', 'local2', 'local3', 'local4', 'local5', 'local6', 'local7'],
    change: 'start',
    summary: 'syslog facility: user, or local0 to local7',
  }),
  'shutdown-delay': integer({
    initial: 0,
    min: 0,
    max: 3_600_000,
    change: 'start',
    summary: 'milliseconds for which the server fails /ready and goes on serving after SIGTERM or SIGINT',
  }),
  'metrics-port': integer({
    initial: 0,
    min: 0,
    max: 65_535,
    change: 'start',
    summary: 'HTTP port that serves /metrics for Prometheus, and the health checks /live and /ready; 0: none',
  }),
  'metrics-bind': text({
    initial: '127.0.0.1',
    change: 'start',
    summary: 'address for metrics-port, which has no authentication',
  }),
  'console-port': integer({
    initial: 0,
    min: 0,
    max: 65_535,
    change: 'start',
    summary: 'port of the web console, which uses HTTPS if tls-port is set; 0: none',
  }),
  'console-bind': text({
    initial: '127.0.0.1',
    change: 'start',
    summary: 'address for console-port; 0.0.0.0 or :: for all',
  }),
  'console-hosts': words<readonly string[]>({
    initial: [],
    summary: 'host names by which browsers may reach the console, besides localhost and IP addresses',
    parse: (given) => given.flatMap((word) => word.toLowerCase().split(' ')).filter((name) => name !== ''),
    format: (names) => names.join(' '),
  }),
  pidfile: text({ initial: '', change: 'start', summary: 'file that holds the process id while the server runs' }),
  daemonize: yesNo({ initial: false, change: 'start', summary: 'run in the background' }),
  supervised: choice({
    initial: 'no',
    choices: ['upstart', 'systemd', 'auto', 'no'],
    change: 'start',
    summary: 'notify systemd or upstart when the server is ready; auto: detect which one started it',
  }),
} as const;

export const serviceOptionNames = Object.keys(serviceOptions) as readonly (keyof typeof serviceOptions)[];
