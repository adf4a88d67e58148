/** What the caller of a handler does with a command that is too long for one tick. Each path of a write has its own. */

import type { Row } from '../rows/row.ts';
import type { Ranges } from '../rows/row-prefetch.ts';
import type { LongChange, Made, Slices } from './long-change.ts';

/** A command whose handler has thrown `LongChange`. */
export interface LongCall<View> {
  /** Its arguments, which outlast the tick. */
  readonly args: Ranges;
  /** Calls the handler again, on another view. */
  run(view: View): void;
}

/** `View` is always the class of that name, which refers to this type. */
export interface LongHost<View> {
  /** Returns what slices have prepared for the view's present command and this row. Throws what they have thrown. */
  madeFor(view: View, row: Row): Made | undefined;
  /** Returns if the command must do its work in this tick after all. Otherwise it ends the run, usually with a `Miss`. */
  take(view: View, change: LongChange, call: () => LongCall<View>): void;
  /** Like `take`, before a read inside a script or an EXEC that would run in these slices if it were alone. */
  takeRead?(view: View, slices: Slices<unknown>): void;
  /** Called before a command with very many arguments that has no slices. It may end the run like `take`. */
  takeUnsliced?(): void;
  /** Called now and then while a script runs. It may end the run like `take`. */
  checkTime?(nowUs: number): void;
}

/** Ends a run on a path that cannot make a long write. It is no error, so that a script cannot catch it. */
export class LeavesPath {
  readonly kind = 'leaves-path';
}

/** For a shortcut that leaves all long changes to the usual route. */
export const NEVER_LONG: LongHost<unknown> = {
  madeFor: () => undefined,
  take() {
    throw new LeavesPath();
  },
};
