/** No virtual time passes within a tick, so a script that never ends would hang the simulator. */

import { ScriptWatch } from '../../../src/dispatch/scripts/lua-watch.ts';

/** Lua that loops where even a standalone node cannot pause it. */
export const ENDLESS = 'tostring(setmetatable({}, {__tostring = function() while true do end end}))';

/** A script that looks at its clock more often than this is taken for endless. */
const MAX_LOOKS = 50;

/** Makes the clock of an endless script gain a second at each look, in all nodes of this process. */
export function stopEndlessScripts(): void {
  const { prototype } = ScriptWatch;
  const { begin, nowUs } = Object.getOwnPropertyDescriptors(prototype);
  let looks = 0;
  prototype.begin = function (this: ScriptWatch, world): void {
    looks = 0;
    begin.value?.call(this, world);
  };
  prototype.nowUs = function (this: ScriptWatch): number {
    return (nowUs.value?.call(this) ?? 0) + Math.max(0, ++looks - MAX_LOOKS) * 1_000_000;
  };
}
