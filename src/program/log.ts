/**
 * The log of a node: pino behind `Log`. Readable text on a terminal (pino-pretty), otherwise JSON lines, or what
 * `log-format` says.
 *
 * `loglevel` has Redis's names: `debug` shows everything; `verbose` and `notice` omit what only helps to debug
 * Kvorum; `warning` shows warnings and errors.
 */

import { pino, type Level, type Logger } from 'pino';
import type { LogLevel } from '../config/option-table.ts';
import type { Log, LogFields } from '../env/env.ts';
import { LogFile } from '../env/log.ts';
import { formatLine, type LogFormat } from './log-format.ts';

const LEVELS: Readonly<Record<LogLevel, Level>> = { debug: 'debug', verbose: 'info', notice: 'info', warning: 'warn' };

export interface NodeLog extends Log {
  setLevel(level: LogLevel): void;
  /** After the file was renamed. */
  reopen(): void;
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
  const log = new PinoLog(pino({ name: options.name, level: LEVELS[options.level] }, { write }), file);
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
