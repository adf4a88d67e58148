/** The budget of a request (util/budget.ts), under the names that the code for rows uses. */

export { budget as heapGuard, mebibytes, OutOfMemory, usableHeapBytes } from '../../util/budget.ts';
