/**
 * JSON that keeps 64-bit ids. A whole number beyond the safe range is a `bigint`, even if a `number` could hold it, so
 * that `BigInt(id)` is right for every id.
 */

/** TypeScript's library lacks the access to JSON's source, which all supported runtimes have. */
const json = JSON as unknown as {
  parse(text: string, reviver: typeof reviveId): unknown
  rawJSON(text: string): unknown
}

/** V8 skips through a text five times as fast for this as for `\d{16}`. */
const manyDigits = new RegExp('\\d'.repeat(16))
const longNumber = /(?:^|[\s:,[])-?\d{16}/
const wholeNumber = /^(-?\d{16,20})(?:\.0+)?$/

/** A reviver makes parsing several times slower, so only a text with a long number gets one. */
export function parseJson(text: string): unknown {
  return manyDigits.test(text) && longNumber.test(text) ? json.parse(text, reviveId) : JSON.parse(text)
}

/** Undefined for a value that JSON cannot express, such as a function. */
export function jsonText(value: unknown): string | undefined {
  try {
    return JSON.stringify(value)
  } catch {
    // A replacer is slow too. If the cause was no bigint, this throws the same error.
    return JSON.stringify(value, (_, one) => (typeof one === 'bigint' ? json.rawJSON(String(one)) : one))
  }
}

function reviveId(_: string, value: unknown, context: { readonly source: string }): unknown {
  if (typeof value !== 'number' || Math.abs(value) <= Number.MAX_SAFE_INTEGER) return value
  const digits = wholeNumber.exec(context.source)?.[1]
  if (digits === undefined) return value
  const id = BigInt(digits)
  return id >= -(2n ** 63n) && id < 2n ** 64n ? id : value
}
