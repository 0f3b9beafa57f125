/**
 * Makes the Kafka client library compile each JSON schema on first use. Import this file before the library. Otherwise
 * the library compiles forty schemas at load time, which is half the CPU time of a short command, although a command
 * uses only three.
 *
 * This patches the library's own validator (Ajv). If the library switches to another validator, everything still works,
 * only more slowly.
 */
import { createRequire } from 'node:module'

interface Validator {
  (value: unknown, ...rest: readonly unknown[]): unknown
  errors?: unknown
}
type Compile = (this: unknown, schema: unknown, ...rest: readonly unknown[]) => Validator

function compileLate(compile: Compile): Compile {
  return function compileWhenUsed(schema, ...rest) {
    let compiled: Validator | null = null
    const validate: Validator = (...values) => {
      compiled ??= compile.call(this, schema, ...rest)
      const outcome = compiled(...values)
      validate.errors = compiled.errors
      return outcome
    }
    return validate
  }
}

try {
  const { Ajv2020 } = createRequire(import.meta.resolve('@platformatic/kafka'))('ajv/dist/2020.js')
  Ajv2020.prototype.compile = compileLate(Ajv2020.prototype.compile)
} catch {
  // The client library no longer uses this validator.
}
