/**
 * The JSON that the console's page and a node exchange. The page in `web/` shares these types, so this file imports
 * nothing. Bytes travel as latin1 strings, with one character for each byte.
 *
 * | POST | request | response |
 * |---|---|---|
 * | `/api/login` | `Credentials` | `Login` |
 * | `/api/logout` | `{}` | `{}` |
 * | `/api/user` | `{}` | `User` |
 * | `/api/status` | `{}` | `Status` |
 * | `/api/run` | `Batch` | a `Value` for each command |
 * | `/api/command` | `TypedCommand` | a list of one `Value` |
 *
 * A request without `Authorization: Bearer <token>` has the rights of a client that has not sent AUTH. A response with
 * a status other than 200 is a `Failure`.
 */

/** A reply has at most this many bytes of any one string. */
export const PAGE_BYTES = 64 * 1024;

export const MAX_COMMANDS = 500;

/** The name of the console's clients in CLIENT LIST and SLOWLOG. */
export const CLIENT_NAME = 'console';

export type Words = readonly string[];

/** A reply as in RESP2: a map is a flat array, a double is a string, and a boolean is 0 or 1. */
export type Value = string | number | null | Part | Failure | readonly Value[];

/** One page of a string that is longer than `PAGE_BYTES`. */
export interface Part {
  readonly part: string;
  /** The length of the whole string. */
  readonly bytes: number;
}

export interface Failure {
  /** Begins with an error code, as in Redis. */
  readonly error: string;
}

export interface Credentials {
  readonly user: string;
  readonly password: string;
}

export interface Login {
  readonly token: string;
}

export interface User {
  readonly user: string;
}

export interface Batch {
  readonly commands: readonly Words[];
  /** The number of the member that runs the commands. By default, the node that serves the console runs them. */
  readonly member?: number;
  readonly database?: number;
  /** Where the page of each long string begins. */
  readonly offset?: number;
  readonly guard?: Guard;
}

/** What the user has typed into the command line. */
export interface TypedCommand {
  readonly command: Words;
  readonly database?: number;
}

/** Makes a batch a transaction that runs only if a read of `key` still has the reply that the user has seen. */
export interface Guard {
  readonly key: string;
  readonly command: Words;
  readonly reply: Value;
}

export interface Status {
  /** The fields of CLUSTER INFO. There are none on a standalone server. */
  readonly cluster: Fields;
  readonly nodes: readonly NodeStatus[];
  /** Which failures the cluster survives, in the words of `kvorum status`. */
  readonly survival: readonly string[];
  /** What `kvorum status` would report. */
  readonly findings: readonly { readonly isProblem: boolean; readonly what: string; readonly remedy: string }[];
}

export type Fields = Readonly<Record<string, string>>;

export interface NodeStatus {
  /** The fields of KV.MEMBERS. There are none on a standalone server. */
  readonly member: Fields;
  readonly address: string;
  readonly info: Fields;
  /** The reply of LATENCY HISTOGRAM. */
  readonly latency: Value;
  /** Why the node has not reported its state. */
  readonly failure?: string | undefined;
}
