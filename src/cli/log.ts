/**
 * The log of a node: pino behind `Log`. Readable text on a terminal (pino-pretty), otherwise JSON lines, or what
 * `log-format` says.
 *
 * `loglevel` has Redis's names: `debug` shows everything; `verbose` and `notice` omit what only helps to debug
 * Kvorum; `warning` shows warnings and errors.
 */

import { isatty } from 'node:tty';
import { pino, type Level, type Logger } from 'pino';
import type { Config } from '../config/config.ts';
import type { LogLevel } from '../config/option-table.ts';
import type { Log, LogFields } from '../env/env.ts';
import { LogFile } from '../env/log.ts';
import { Syslog } from '../env/service.ts';
import { formatLine, type LogFormat, syslogEntry } from './log-format.ts';

const LEVELS: Readonly<Record<LogLevel, Level>> = { debug: 'debug', verbose: 'info', notice: 'info', warning: 'warn' };

/** First code of syslog's facilities local0 to local7; user is 1. */
const LOCAL_0 = 16;

export interface NodeLog extends Log {
  setLevel(level: LogLevel): void;
  /** After the file was renamed. */
  reopen(): void;
}

/**
 * Opens the configured log, which then follows `loglevel` and the signals that reopen it, and records an uncaught error.
 * Each line gets `fields`. Rejects if the file cannot be opened.
 */
export async function openProcessLog(config: Config, fields: LogFields = {}): Promise<NodeLog> {
  const log = await openLog(config, fields);
  config.onChange('loglevel', (level) => log.setLevel(level));
  for (const signal of ['SIGHUP', 'SIGUSR1'] as const) {
    process.on(signal, () => {
      log.reopen();
      log.info(`${signal}: reopened the log file`);
    });
  }
  process.on('uncaughtException', (error) => {
    log.error('exiting because of an internal error; acknowledged writes are in the WAL', { stack: error.stack });
    process.exit(1);
  });
  return log;
}

async function openLog(config: Config, fields: LogFields): Promise<NodeLog> {
  const facility = config.get('syslog-facility');
  const code = facility === 'user' ? 1 : LOCAL_0 + Number(facility.slice('local'.length));
  const syslog = new Syslog(config.get('syslog-ident'), (reason) => {
    log.warn('cannot log to syslog: this needs the logger program from util-linux', { reason });
  });
  const copy = (json: string): void => {
    const { severity, text } = syslogEntry(json);
    syslog.write(code * 8 + severity, text);
  };
  const log = await createLog({
    level: config.get('loglevel'),
    format: config.get('log-format'),
    file: config.get('logfile'),
    isTerminal: isatty(1),
    name: 'kvorum',
    fields,
    ...(config.get('syslog-enabled') ? { copy } : {}),
  });
  return log;
}

/**
 * `file`: path, or empty for standard output; rejects if it cannot be opened. Lines are written synchronously: the last
 * ones before a crash matter most. `copy` gets each line as JSON.
 */
export async function createLog(options: {
  level: LogLevel;
  format: LogFormat;
  file: string;
  isTerminal: boolean;
  name: string;
  fields?: LogFields;
  copy?: ((json: string) => void) | undefined;
}): Promise<NodeLog> {
  const { format, copy } = options;
  const file = new LogFile(options.file, ({ lines, reason }) => {
    log.warn('earlier log lines were dropped because the log could not be written', { lines, reason });
  });
  const isForPeople = format === 'auto' && options.file === '' && options.isTerminal;
  const toText = isForPeople
    ? await prettyLine()
    : (json: string) => formatLine(json, format === 'auto' ? 'json' : format);
  const write = (json: string): void => {
    copy?.(json);
    file.write(toText(json));
  };
  const logger = pino({ name: options.name, level: LEVELS[options.level] }, { write });
  const log = new PinoLog(logger.child(options.fields ?? {}), file);
  return log;
}

async function prettyLine(): Promise<(json: string) => string> {
  const { default: pretty } = await import('pino-pretty');
  return pretty.prettyFactory({
    colorize: true,
    translateTime: 'SYS:yyyy-mm-dd HH:MM:ss.l',
    ignore: 'pid,hostname,name',
  });
}

class PinoLog implements NodeLog {
  readonly #logger: Logger;
  readonly #file: LogFile;

  constructor(logger: Logger, file: LogFile) {
    this.#logger = logger;
    this.#file = file;
  }

  setLevel(level: LogLevel): void {
    this.#logger.level = LEVELS[level];
  }

  reopen(): void {
    this.#file.reopen();
  }

  debug(message: string, fields?: LogFields): void {
    this.#logger.debug(fields ?? {}, message);
  }

  info(message: string, fields?: LogFields): void {
    this.#logger.info(fields ?? {}, message);
  }

  warn(message: string, fields?: LogFields): void {
    this.#logger.warn(fields ?? {}, message);
  }

  error(message: string, fields?: LogFields): void {
    this.#logger.error(fields ?? {}, message);
  }
}
