/** The table of all bus methods, gathered from the modules. docs/design/messages.md is generated from it. */

import { BUS_METHODS } from '../cluster/bus-messages.ts';
import type { AnyMethod } from '../cluster/rpc.ts';
import type { Module } from '../kernel/module.ts';
import { assert } from '../util/assert.ts';

/** Returns the methods in the order of their numbers. Throws if a receiver could not tell two of them apart. */
export function methodTable(modules: readonly Module[]): AnyMethod[] {
  const methods = [...BUS_METHODS, ...modules.flatMap((module) => module.methods)];
  for (const one of methods) {
    const first = methods.find(
      ({ kind, number, tag }) => kind === one.kind && number === one.number && tag === one.tag,
    );
    assert(first === one, `${one.name} has another number or tag than ${first?.name}`);
  }
  return methods.sort((a, b) => a.number - b.number || (a.tag ?? -1) - (b.tag ?? -1));
}
