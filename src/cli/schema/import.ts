/**
 * `schema import`: copies another registry with its ids. Each version is one change, and one that is already here is
 * skipped, so the command keeps no state and can be repeated.
 */
import { exitCodes } from '../../base/errors.ts'
import type { Address } from '../../platform/sockets/address.ts'
import { RegistryError } from '../../services/registry/errors.ts'
import { hasContent, schemaIn } from '../../services/registry/request.ts'
import { withCluster } from '../client/connection.ts'
import { askRegistry } from '../client/registry.ts'
import { CliError } from '../terminal/failure.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { counted, note, printable, show } from '../terminal/output.ts'
import { requireCapacity } from './capacity.ts'
import { readText } from './files.ts'
import { levelNameOf, nameOf, readContents, type SourceContents, type SourceVersion } from './source-contents.ts'
import { SourceRegistry } from './source-registry.ts'

interface ImportFlags extends BrokerFlags, OutputFlags {
  readonly from: string
  readonly fromCredentials?: string
  readonly reuseDeletedIds?: boolean
}

export async function importSchemas(flags: ImportFlags): Promise<void> {
  const source = new SourceRegistry(flags.from, flags.fromCredentials && (await readText(flags.fromCredentials)).trim())
  await withCluster(flags.brokers, async ({ addresses }) => {
    const contents = await readContents(source)
    const { versions, levels, gaps } = contents
    await requireCapacity(addresses, versions)
    await askRegistry(addresses, 'reserve', { highestId: versions.reduce((max, { id }) => Math.max(max, id), 0) })
    /** The number that each version of the source has here. */
    const numbers = new Map<string, number>()
    const added: SourceVersion[] = []
    const refused = new Set<string>()
    let unchanged = 0
    const refuse = (what: string, why: string) => {
      refused.add(what)
      note(printable(`${what} was not imported: ${why}`))
    }
    for (const [what, why] of gaps) refuse(what, why)
    /** A refusal concerns one item. Any other failure would meet the rest too, and ends the command. */
    const attempt = (what: string, copy: () => Promise<unknown>) =>
      copy().catch(error => {
        if (!(error instanceof RegistryError) && error.exitCode !== exitCodes.runtime) throw error
        refuse(what, error.message)
      })
    for (const one of referencesFirst(versions)) {
      const { subject, isDeleted, metadata, ...fields } = one
      const references = one.references?.map(to => ({ ...to, version: numbers.get(nameOf(to)) }))
      const body = { ...fields, references }
      await attempt(nameOf(one), async () => {
        // This registry may have another schema under that version, which would give this id another meaning.
        const missing = one.references?.map(nameOf).find(name => !numbers.has(name))
        if (missing !== undefined)
          throw new CliError(exitCodes.runtime, `It refers to ${missing}, which was not imported.`)
        schemaIn(body)
        const parameters = { subject, isDeleted, reusesId: flags.reuseDeletedIds }
        const { version, isNew, lacksGuid, problem } = await askRegistry<{
          version: number
          isNew: boolean
          lacksGuid?: boolean
          problem: string | null
        }>(addresses, 'import', parameters, body)
        numbers.set(nameOf(one), version)
        if (lacksGuid)
          note(printable(`${nameOf(one)} has another GUID here, so records with the source's GUID cannot be read`))
        if (!isNew) return unchanged++
        if (version !== one.version)
          note(printable(`${nameOf(one)} is version ${version} here, because its number was taken`))
        if (problem !== null) note(printable(`${nameOf(one)} was imported, but is not valid: ${problem}`))
        if (hasContent(metadata)) note(printable(`${nameOf(one)} was imported without its metadata`))
        return added.push(one)
      })
    }
    for (const subject of levels.keys())
      await attempt(levelNameOf(subject), () => copyLevel(addresses, subject, contents))
    const subjects = [...new Set(added.map(({ subject }) => subject))].sort()
    const schemas = new Set(added.map(({ id }) => id)).size
    const before = unchanged === 0 ? '' : `; ${counted(unchanged, 'version')} imported earlier`
    await show(flags.output, {
      data: { schemas, subjects: subjects.length, versions: added.length, unchanged, refused: [...refused] },
      names: () => subjects,
      table: () =>
        `${counted(schemas, 'schema')} in ${counted(subjects.length, 'subject')} imported with their ids${before}\n`,
    })
    if (refused.size === 0) return
    throw new CliError(
      exitCodes.runtime,
      `the import is incomplete, with ${counted(refused.size, 'refusal')}; keep clients on the other registry, and see 'Import another registry' in docs/schemas.md`,
    )
  })
}

async function copyLevel(addresses: readonly Address[], subject: string, { levels, isApicurio }: SourceContents) {
  const compatibility = levels.get(subject)
  const inherited = levels.get('')
  if (compatibility !== null)
    return askRegistry(
      addresses,
      subject === '' ? 'PUT /config' : 'PUT /config/:subject',
      { subject },
      { compatibility },
    )
  const parameters = { subject, defaultToGlobal: 'true' }
  const { compatibilityLevel: own } = await askRegistry<{ compatibilityLevel: string }>(
    addresses,
    'GET /config/:subject',
    parameters,
  )
  if (inherited === undefined || own === inherited) return
  // Imports of release 0.5.0 and earlier set this level. Any other may be an operator's choice.
  if (isApicurio && own === 'NONE') return askRegistry(addresses, 'DELETE /config/:subject', { subject })
  return note(printable(`${subject} keeps its level ${own} here, and has ${inherited} at the source`))
}

function referencesFirst(versions: readonly SourceVersion[]): SourceVersion[] {
  const left = new Map(versions.toSorted((a, b) => a.version - b.version).map(one => [nameOf(one), one]))
  const ordered: SourceVersion[] = []
  const add = (name: string) => {
    const one = left.get(name)
    if (one === undefined) return
    left.delete(name)
    for (const reference of one.references ?? []) add(nameOf(reference))
    ordered.push(one)
  }
  for (const name of left.keys()) add(name)
  return ordered
}
