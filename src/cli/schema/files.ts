/** Reads the files of `tidelog schema`, however an editor or a shell has saved them. */
import { readFile } from 'node:fs/promises'
import { extname } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { exitCodes } from '../../base/errors.ts'
import { decodeText, splitLines, unreadable } from '../../base/text-file.ts'
import { schemaIn } from '../../services/registry/request.ts'
import { CliError } from '../terminal/failure.ts'
import { readFailure } from '../terminal/lines.ts'

export interface FileFlags {
  readonly type?: string
  readonly reference?: readonly object[]
}

/** `-` is standard input. */
export async function readText(path: string): Promise<string> {
  const bytes = await (path === '-' ? buffer(process.stdin) : readFile(path)).catch(error => {
    throw readFailure(error, path)
  })
  const text = splitLines(decodeText(bytes, path)).join('\n')
  if (text.includes(unreadable)) throw new CliError(exitCodes.usage, `${path} is not UTF-8 text; save it as UTF-8`)
  if (text.trim() === '') throw new CliError(exitCodes.usage, `${path} is empty`)
  return text
}

/** The body of a request for the schema in a file. */
export async function readSchema(path: string, { type, reference: references }: FileFlags): Promise<object> {
  const schema = await readText(path)
  // That would be a valid JSON Schema, which allows everything.
  if (/^\s*\{[^{]*"schema"\s*:\s*"/.test(schema))
    throw new CliError(
      exitCodes.usage,
      `${path} is a request or response of the REST API; give the content of its field 'schema'`,
    )
  // Avro schemas are often saved as .json too. No JSON Schema has one of these types.
  const isAvro = /"type"\s*:\s*"(?:record|enum|fixed)"/.test(schema)
  const endings: Record<string, string> = { '.avsc': 'avro', '.proto': 'protobuf', '.json': isAvro ? 'avro' : 'json' }
  const schemaType = type ?? endings[extname(path).toLowerCase()]
  if (schemaType === undefined)
    throw new CliError(exitCodes.usage, `the name ${path} does not tell its format; add --type`)
  const body = { schema, schemaType, references }
  try {
    // The broker closes the connection on a request that is far too large.
    schemaIn(body)
  } catch (error) {
    throw new CliError(exitCodes.usage, `${path}: ${(error as Error).message}`)
  }
  return body
}
