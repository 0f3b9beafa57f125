/** The drafts of JSON Schema. ajv compiles only their meta-schemas, and a user's schema is data to it. */
import { Ajv, type SchemaObject, type ValidateFunction } from 'ajv'
import { Ajv2019 } from 'ajv/dist/2019.js'
import { Ajv2020 } from 'ajv/dist/2020.js'
import { member, sortedJson } from '../json-text.ts'

export type Draft = 4 | 7 | 2019 | 2020

/** Draft 7 only adds to draft 6. It also applies where `$schema` names no draft. */
export function draftOf(schema: unknown): Draft {
  const uri = member(schema, '$schema')
  const named = typeof uri === 'string' ? /draft[-/](04|2019|2020)/.exec(uri)?.[1] : undefined
  return Number(named ?? 7) as Draft
}

const validators = new Map<Draft, ValidateFunction>()

export function checkAgainstDraft(schema: unknown, draft: Draft): void {
  const validate = validators.get(draft) ?? validatorOf(draft)
  validators.set(draft, validate)
  // ajv knows no bigints.
  if (validate(JSON.parse(sortedJson(schema)))) return
  const { instancePath, message, params } = validate.errors![0]!
  const allowed = params['allowedValues'] ? `: ${params['allowedValues'].join(', ')}` : ''
  throw new Error(`the schema is not valid under draft ${draft}: #${instancePath} ${message}${allowed}`)
}

function validatorOf(draft: Draft): ValidateFunction {
  const options = { strict: false, validateFormats: false, validateSchema: false }
  if (draft === 2020) return new Ajv2020(options).getSchema('https://json-schema.org/draft/2020-12/schema')!
  if (draft === 2019) return new Ajv2019(options).getSchema('https://json-schema.org/draft/2019-09/schema')!
  const ajv = new Ajv(options)
  const seventh = ajv.schemas['http://json-schema.org/draft-07/schema']!.schema as SchemaObject
  const flag = { type: ['boolean', 'number'] }
  const properties = {
    ...seventh['properties'],
    // Generators use it without naming a draft.
    $defs: seventh['properties'].definitions,
    // The draft only recommends unique values, and checking that takes quadratic time.
    enum: { type: 'array' },
    ...(draft === 4 && { exclusiveMinimum: flag, exclusiveMaximum: flag }),
  }
  return ajv.compile({ ...seventh, $id: 'draft', properties })
}
