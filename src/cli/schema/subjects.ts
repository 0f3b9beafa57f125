/** `schema ls`, `get`, `add` and `check`. */
import { exitCodes } from '../../base/errors.ts'
import type { OperationKey } from '../../services/registry/operations.ts'
import type { SubjectSummary } from '../../services/registry/summary.ts'
import { withCluster } from '../client/connection.ts'
import { askRegistry } from '../client/registry.ts'
import { CliError } from '../terminal/failure.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { type Column, printable, show, tableOf } from '../terminal/output.ts'
import { type FileFlags, readSchema } from './files.ts'

type Flags = BrokerFlags & OutputFlags

const ask = <Result>({ brokers }: Flags, operation: OperationKey, parameters: object, body?: object) =>
  withCluster(brokers, ({ addresses }) => askRegistry<Result>(addresses, operation, parameters, body))

const columns: readonly Column<SubjectSummary>[] = [
  { title: 'subject', of: row => row.subject },
  { title: 'type', of: row => row.type },
  { title: 'version', of: row => row.version, right: true },
  { title: 'id', of: row => row.id, right: true },
  { title: 'compatibility', of: row => row.compatibility },
]

export async function listSubjects(subjectPrefix: string | undefined, flags: Flags): Promise<void> {
  const data: SubjectSummary[] = []
  for (const limit = 2000; ; ) {
    const after = data.at(-1)?.subject ?? ''
    const page = await ask<SubjectSummary[]>(flags, 'summaries', { subjectPrefix, after, limit })
    data.push(...page)
    if (page.length !== limit) break
  }
  await show(flags.output, { data, names: () => data.map(row => row.subject), table: () => tableOf(columns, data) })
}

export async function showSchema(
  subject: string | undefined,
  version: string | undefined,
  flags: Flags & { id?: number },
) {
  const { id } = flags
  if ((subject === undefined) === (id === undefined))
    throw new CliError(exitCodes.usage, 'give either a subject or --id')
  const operation = id === undefined ? 'GET /subjects/:subject/versions/:version' : 'GET /schemas/ids/:id'
  const data = {
    id,
    ...(await ask<{ schema: string }>(flags, operation, { id, subject, version: version ?? 'latest' })),
  }
  // A comment can have a terminal's escape sequences. A file gets the text as it is.
  const text = process.stdout.isTTY ? data.schema.replace(/[^\t\n]+/g, printable) : data.schema
  await show(flags.output, { data, names: () => [String(data.id)], table: () => `${text.trimEnd()}\n` })
}

export async function addSchema(subject: string, path: string, flags: Flags & FileFlags): Promise<void> {
  const { id, version } = await ask<{ id: number; version: number }>(
    flags,
    'add',
    { subject },
    await readSchema(path, flags),
  )
  const table = () => `${subject} has the schema as version ${version}, with id ${id}\n`
  await show(flags.output, { data: { subject, version, id }, names: () => [String(id)], table })
}

export async function checkSchema(subject: string, path: string, flags: Flags & FileFlags): Promise<void> {
  const body = await readSchema(path, flags)
  const { messages, isFirst } = await ask<{ messages: string[]; isFirst: boolean }>(flags, 'check', { subject }, body)
  const isCompatible = messages.length === 0
  // A misspelt subject is compatible with everything.
  const verdict = isFirst ? `is valid, and would be the first version of ${subject}` : `is compatible with ${subject}`
  const table = () => (isCompatible ? `${path} ${verdict}\n` : messages.map(one => `${printable(one)}\n`).join(''))
  await show(flags.output, {
    data: { subject, isCompatible, messages },
    names: () => (isCompatible ? [subject] : []),
    table,
  })
  if (!isCompatible) throw new CliError(exitCodes.runtime, `${path} is not compatible with ${subject}`)
}
