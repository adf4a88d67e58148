/**
 * Compiles a chunk: source ─▶ tree (parser.ts) ─▶ JavaScript (emit-*.ts) ─▶ V8.
 *
 * The plain form is compiled at once. The pausable form is four times the work for V8, and most scripts never need it.
 */

import { compileFunction } from 'node:vm';
import type { ChunkText } from './emit-expression.ts';
import { functionText } from './emit-statement.ts';
import { findNumbers } from './numbers-known.ts';
import { parse } from './parser.ts';
import { RUNTIME } from './runtime.ts';
import { SHOWN_IN_SYNTAX, shownName, Sites } from './sites.ts';
import { LuaFunction, type LuaTable, type LuaValue, type Pausable, type Plain } from './values.ts';

export interface ChunkOptions {
  /** `@user_script`, `=name`, or the source itself. */
  readonly name: string;
  readonly globals: LuaTable;
  readonly isLibrary?: boolean;
}

type Factory = (
  runtime: typeof RUNTIME,
  constants: readonly LuaValue[],
  sites: Sites,
) => readonly [Plain, Pausable | undefined];

const HEADER = `"use strict";const{${Object.keys(RUNTIME).join()}}=runtime;`;

/** A compiled chunk. */
export class Chunk {
  private readonly source: string;
  private readonly options: ChunkOptions;
  private plain: LuaFunction | undefined = undefined;
  private pausable: LuaFunction | undefined = undefined;
  /** Whether it has run. Other code may reset this. */
  wasRun = false;

  /** Throws `LuaSyntaxError`. */
  constructor(source: string, options: ChunkOptions) {
    this.source = source;
    this.options = options;
    this.plain = this.compile(false);
  }

  /** The chunk as a function, with functions that can pause or without. */
  main(canPause: boolean): LuaFunction {
    this.wasRun = true;
    if (canPause) return (this.pausable ??= this.compile(true));
    return (this.plain ??= this.compile(false));
  }

  get isCompiled(): boolean {
    return this.plain !== undefined || this.pausable !== undefined;
  }

  /** Forgets the compiled forms. They are made again when they are needed. */
  forget(): void {
    this.plain = this.pausable = undefined;
  }

  private compile(canPause: boolean): LuaFunction {
    const { name, globals, isLibrary = false } = this.options;
    const shown = shownName(name);
    const { functions, variables } = parse(this.source, shownName(name, SHOWN_IN_SYNTAX));
    findNumbers(variables);
    const sites = new Sites(shown, name);
    const chunk: ChunkText = { sites, constants: [], globals, isLibrary, canPause };
    let text = '';
    // From the innermost function outwards: whether one is brief decides how others call it.
    for (const body of functions.toReversed()) {
      text += functionText(chunk, body, false);
      if (canPause) text += functionText(chunk, body, true);
    }
    sites.keep();
    const constants = chunk.constants.map((_, i) => `k${i}`).join();
    // `sites` must live as long as the code does: V8 keeps what some function refers to.
    const code =
      `${HEADER}const[${constants}]=constants;function keep(){return sites}\n${text}` +
      `return[f0(),${canPause ? 'g0()' : 'undefined'}]`;
    // Not `vm.Script`, of which V8 keeps a kilobyte for ever.
    const factory = compileFunction(code, ['runtime', 'constants', 'sites'], { filename: 'script.lua' }) as Factory;
    const made = factory(RUNTIME, chunk.constants, sites);
    return new LuaFunction(made[0], made[1]);
  }
}
