/** The bounds that all formats share. */

/** Levels of types within types. */
export const nestingMax = 100

/** A comparison reports at most this many conflicts. */
export const conflictsMax = 20

/** Levels of values within a record. A recursive type lets a record nest deeper than its schema. */
const recordNestingMax = 500

export function checkNesting(depth: number): void {
  if (depth > nestingMax) throw new Error(`the schema is nested deeper than ${nestingMax} levels`)
}

export function checkRecordNesting(depth: number): void {
  if (depth > recordNestingMax) throw new Error(`the record is nested deeper than ${recordNestingMax} levels`)
}
