/** Checks records against a JSON Schema. ajv generates code from the schema, so only the command line asks for this. */
import { Ajv } from 'ajv'
import { Ajv2019 } from 'ajv/dist/2019.js'
import { Ajv2020 } from 'ajv/dist/2020.js'
import type { SchemaSource } from '../../../io/schemas.ts'
import { Misfit, parseInput } from '../json-input.ts'
import { compactJson, readJson } from '../json-text.ts'
import { draftOf } from './drafts.ts'

export function jsonEncoder({ text, imports }: SchemaSource): (json: string) => Buffer {
  const schemaOf = (saved: string) => JSON.parse(readJson(saved).text)
  const schema = schemaOf(text)
  const Validator = { 4: Ajv, 7: Ajv, 2019: Ajv2019, 2020: Ajv2020 }[draftOf(schema)]
  const options = {
    strict: false,
    validateFormats: false,
    validateSchema: false,
    multipleOfPrecision: 8,
    ownProperties: true,
  }
  // ajv refuses the `id` of draft 4.
  const ajv = new Validator(options).removeKeyword('id')
  for (const each of imports) ajv.addSchema(schemaOf(each.text), each.name)
  const validate = ajv.compile(typeof schema === 'object' ? { ...schema, $async: false } : schema)
  return json => {
    if (validate(parseInput(json, false))) return Buffer.from(compactJson(json))
    const { instancePath, message = '', params } = validate.errors!.at(-1)!
    const extra = params['additionalProperty']
    const path = instancePath.replaceAll('/', '.')
    throw extra === undefined ? new Misfit(path, message) : new Misfit(`${path}.${extra}`, 'is not in the schema')
  }
}

/** Encodes as `jsonEncoder` does, but takes any JSON. */
export function unvalidatedJson(json: string): Buffer {
  parseInput(json, false)
  return Buffer.from(compactJson(json))
}
